package client_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// whileCounting rejects the events with limits, as a node does until their meter is ready.
func whileCounting(events []oncelog.Event) error {
	var early oncelog.MeterNotReadyError
	for i, e := range events {
		if len(e.Limits) > 0 {
			early.Fields = append(early.Fields, oncelog.FieldError{Pointer: fmt.Sprintf("/%d/limits/m", i)})
		}
	}
	if early.Fields == nil {
		return nil
	}
	return &early
}

func TestAMeterThatIsNotReadyDelaysNoOtherCaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var isReady atomic.Bool
		open := make(gate)
		l := &memoryLog{before: func(r *http.Request, events []oncelog.Event) error {
			if err := open.pass(r, events); isReady.Load() {
				return err
			}
			return whileCounting(events)
		}}
		c, start := l.client(t, []string{"x"}), time.Now()
		limit := func(_ int, e *oncelog.Event) { e.Topic, e.Limits = "usage", oncelog.Limits{"m": "1"} }
		alone := publish(t.Context(), c, 1, limit)
		synctest.Wait()
		joined, others := publish(t.Context(), c, 20, limit), publish(t.Context(), c, 20, nil)
		synctest.Wait()
		close(open)
		require.Equal(t, 20, others.wait(t, l))
		require.Zero(t, time.Since(start))

		for range 20 { // while the others keep retrying
			time.Sleep(100 * time.Millisecond)
			start = time.Now()
			require.Equal(t, 5, publish(t.Context(), c, 5, nil).wait(t, l))
			require.Zero(t, time.Since(start))
		}
		isReady.Store(true)
		require.Equal(t, 1, alone.wait(t, l))
		require.Equal(t, 20, joined.wait(t, l))
	})
}
