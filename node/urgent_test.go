package node

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/internal/ingest"
)

// The node has no room for bulk, so a call that counts as bulk, or waits behind it in the client, takes at least a second.
func TestJoinedCallsDoNotBecomeBulk(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, log := embed(t, testNode(t, "alone"))
		ctx, limits := t.Context(), oncelog.Limits{"calls": "10000"}
		_, err := log.CreateMeter(ctx, oncelog.Meter{Name: "calls", Topics: []string{"usage"}})
		require.NoError(t, err)
		awaitMeter(t, n, "calls")
		usage := func(id string, size int) oncelog.Event {
			payload := fmt.Appendf(nil, `{"note":%q}`, strings.Repeat("x", size))
			return oncelog.Event{Topic: "usage", EventID: id, Source: "api", Timestamp: time.Now(), Payload: payload}
		}

		var backlog [][]*ingest.Piece
		for _, size := range []int{1 << 20, 9000} {
			for {
				pieces := ingest.Split([]oncelog.Event{usage("backlog", size)}, time.Now().Add(time.Hour))
				if n.proposer.Reserve(pieces) != nil {
					break
				}
				backlog = append(backlog, pieces)
			}
		}
		loading, stop := context.WithCancel(ctx)
		var bulk sync.WaitGroup
		defer func() {
			stop()
			bulk.Wait()
			for _, pieces := range backlog {
				_, _ = n.proposer.Send(loading, pieces) // only frees its room
			}
		}()
		for i := range 5 {
			bulk.Go(func() { _, _ = log.Publish(loading, usage(fmt.Sprint("bulk", i), 10_000)) })
		}
		synctest.Wait()

		const callers = 300
		together := func(what string, call func(id string) error) {
			var calls errgroup.Group
			begun := time.Now()
			for i := range callers {
				calls.Go(func() error { return call(fmt.Sprint(i)) })
			}
			require.NoError(t, calls.Wait(), what)
			require.Less(t, time.Since(begun), time.Second, what)
		}
		together("holds", func(id string) error {
			_, err := log.Hold(ctx, oncelog.NewHold(usage(id, 2000), limits))
			return err
		})
		together("settlements", func(id string) error {
			_, err := log.Publish(ctx, usage(id, 2000))
			return err
		})
		together("checks", func(id string) error {
			e := usage("check"+id, 2000)
			e.Limits = limits
			_, err := log.Publish(ctx, e)
			return err
		})
		require.EqualValues(t, 2*callers, n.group.Store.LastID(), "bulk is still waiting")
	})
}
