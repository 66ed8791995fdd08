package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// limits makes a consumer record how many events each claim requests.
func limits(t *testing.T, m *memoryConsumer) *[]int {
	t.Helper()
	var limits []int
	m.after = func(r *http.Request, body, answer string) error {
		if strings.HasSuffix(r.URL.Path, "/claim") && strings.Contains(answer, `"events":[{`) {
			request, err := wire.DecodeRequest[wire.ClaimRequest](new(wire.Decoder), []byte(body))
			if err != nil {
				return err
			}
			limits = append(limits, request.Limit)
		}
		return nil
	}
	return &limits
}

// idsOf returns the ids of the events of a claim.
func idsOf(c *client.Claim) (ids []uint64) {
	for _, e := range c.Events {
		ids = append(ids, e.ID)
	}
	return ids
}

// Quick batches are claimed together. A slow batch ends its claim, and the next claim has only one
// batch.
func TestQuickBatchesAreClaimedTogether(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit, events int
		slow          uint64 // the first event of a slow batch
		want          []int
	}{
		"quick":                {2, 2 + 4 + 8 + 16 + 16 + 1, 0, []int{2, 4, 8, 16, 16, 16}},
		"slow":                 {2, 2 + 4 + 2 + 2 + 4, 7, []int{2, 4, 8, 2, 4}},
		"the default":          {0, 100 + 200 + 400 + 800 + 1, 0, []int{100, 200, 400, 800, 800}},
		"large":                {300, 300 + 600 + 900 + 1, 0, []int{300, 600, 900, 900}},
		"too large to combine": {600, 1201, 0, []int{600, 600, 600}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m := newMemoryConsumer(make([]int, c.events)...)
				asked := limits(t, m)
				next := uint64(1)
				for claim, err := range m.consumer(t).Claims(t.Context(), c.limit) {
					require.NoError(t, err)
					require.Equal(t, next, claim.Events[0].ID)
					if c.limit > 0 {
						require.LessOrEqual(t, len(claim.Events), c.limit)
					}
					next += uint64(len(claim.Events))
					time.Sleep(20 * time.Millisecond)
					if claim.Events[0].ID == c.slow {
						time.Sleep(10 * time.Millisecond)
					}
					claim.Done()
					if next > uint64(c.events) {
						break
					}
				}
				require.Equal(t, c.want, *asked)
				require.Empty(t, m.open())
			})
		})
	}
}

// A batch in the middle of a claim can end in any way. The cluster learns exactly which events are
// done.
func TestABatchEndsInTheMiddleOfAClaim(t *testing.T) {
	t.Parallel()
	type end struct {
		work func(m *memoryConsumer, c *client.Claim, cancel context.CancelFunc) (more bool)
		// open has the events that aren't settled when the loop has ended. next has the events of
		// the next batch, if there is one.
		open, next []uint64
		// pause is how long the loop waits for the next batch.
		pause time.Duration
	}
	// The claim has the events 10 to 21, and the batch has 13 to 15. Event 13 precedes 14 and 16 in
	// its lane.
	later := []uint64{16, 17, 18, 19, 20, 21}
	all := append([]uint64{13, 14, 15}, later...)
	for name, c := range map[string]end{
		"done": {func(_ *memoryConsumer, c *client.Claim, _ context.CancelFunc) bool {
			c.Done()
			return true
		}, later, []uint64{16, 17, 18}, 0},
		"done and left": {func(_ *memoryConsumer, c *client.Claim, _ context.CancelFunc) bool {
			c.Done()
			return false
		}, later, nil, 0},
		"done and the context ends": {func(_ *memoryConsumer, c *client.Claim, cancel context.CancelFunc) bool {
			c.Done()
			cancel()
			return true
		}, later, nil, 0},
		"slow": {func(_ *memoryConsumer, c *client.Claim, _ context.CancelFunc) bool {
			time.Sleep(time.Second)
			c.Done()
			return true
		}, later, []uint64{16, 17, 18}, 0},
		"failed": {func(_ *memoryConsumer, c *client.Claim, _ context.CancelFunc) bool {
			c.Fail(13, errors.New("busy"))
			c.Done()
			return true
		}, append([]uint64{13, 14}, later...), []uint64{13, 14, 16}, 0},
		"failed and left": {func(_ *memoryConsumer, c *client.Claim, _ context.CancelFunc) bool {
			c.Fail(14, errors.New("busy"))
			c.Done()
			return false
		}, append([]uint64{14}, later...), nil, 0},
		"not tried": {func(_ *memoryConsumer, c *client.Claim, _ context.CancelFunc) bool {
			c.Fail(13, oncelog.NotTried(errors.New("the database is down"), time.Minute))
			c.Done()
			return true
		}, append([]uint64{13, 14}, later...), []uint64{13, 14, 16}, time.Minute},
		"released": {func(_ *memoryConsumer, c *client.Claim, _ context.CancelFunc) bool {
			c.Release()
			return true
		}, all, []uint64{13, 14, 15}, time.Second},
		"neither": {func(*memoryConsumer, *client.Claim, context.CancelFunc) bool { return true }, all, []uint64{13, 14, 15}, time.Second},
		"left":    {func(*memoryConsumer, *client.Claim, context.CancelFunc) bool { return false }, all, nil, 0},
		"the context ends": {func(_ *memoryConsumer, _ *client.Claim, cancel context.CancelFunc) bool {
			cancel()
			return true
		}, all, nil, 0},
		"panic": {func(*memoryConsumer, *client.Claim, context.CancelFunc) bool { panic("a bug") }, all, nil, 0},
		"renewed": {func(m *memoryConsumer, c *client.Claim, _ context.CancelFunc) bool {
			time.Sleep(oncelog.DefaultLease)
			if !slices.Equal(all, m.open()) {
				panic(fmt.Sprint("the renewals have settled others than the earlier batches: ", m.open()))
			}
			c.Done()
			return false
		}, later, nil, 0},
		"lost": {func(m *memoryConsumer, c *client.Claim, _ context.CancelFunc) bool {
			m.takeOver()
			<-c.Context().Done()
			c.Done()
			return true
		}, append([]uint64{10, 11, 12}, all...), []uint64{10, 11, 12}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				lanes := make([]int, 21)
				for i := range lanes {
					lanes[i] = i % 5
				}
				lanes[13-1], lanes[14-1], lanes[16-1] = 1, 1, 1
				m := newMemoryConsumer(lanes...)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				consumer := m.consumer(t)
				consumer.Warn = func(err error) { require.ErrorIs(t, err, oncelog.ErrClaimLost) }
				var next []uint64
				var ended time.Time
				loop := func() {
					for claim, err := range consumer.Claims(ctx, 3) {
						require.NoError(t, err)
						switch {
						case !ended.IsZero():
							next = idsOf(claim)
							require.Equal(t, c.pause, time.Since(ended))
							return
						case claim.Events[0].ID < 13:
							claim.Done()
						default:
							require.Equal(t, []uint64{13, 14, 15}, idsOf(claim))
							require.Equal(t, uint64(3), claim.Number)
							more := c.work(m, claim, cancel)
							ended = time.Now()
							if !more {
								return
							}
						}
					}
				}
				if name == "panic" {
					require.PanicsWithValue(t, "a bug", loop)
					require.False(t, m.acks[len(m.acks)-1].Release, "the attempt counts")
				} else {
					loop()
					require.True(t, m.acks[len(m.acks)-1].Release, "other workers get the rest of the claim")
				}
				require.Equal(t, c.open, m.open())
				require.Equal(t, c.next, next)
			})
		})
	}
}

// Whatever happens to batches, an event that is done isn't redelivered, and no other event is
// acknowledged.
func TestRandomBatches(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	for seed := range uint64(200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { workAtRandom(t, rand.New(rand.NewPCG(seed, 0))) }) //nolint:gosec // It is to be repeatable.
		})
	}
}

// workAtRandom loops over claims until all events are done, and ends the batches in random ways.
func workAtRandom(t *testing.T, random *rand.Rand) {
	t.Helper()
	lanes := make([]int, 100+random.IntN(200))
	for i := range lanes {
		lanes[i] = random.IntN(5)
	}
	m := newMemoryConsumer(lanes...)
	consumer := m.consumer(t)
	consumer.Warn = func(err error) { require.ErrorIs(t, err, oncelog.ErrClaimLost) }
	// done has the claim in which each event was done.
	done := make(map[uint64]uint64)
	check := func() {
		open := m.open()
		for id := range uint64(len(lanes)) {
			require.True(t, done[id+1] > 0 || slices.Contains(open, id+1), "event %d is acknowledged, but not done", id+1)
		}
	}
	// finish completes a batch, except for an event that may fail and the later ones in its lane.
	finish := func(c *client.Claim, failed uint64) {
		stopped := -1
		for _, e := range c.Events {
			if e.ID == failed {
				c.Fail(e.ID, errors.New("busy"))
				stopped = e.Lane
			}
			if e.Lane != stopped {
				require.Zero(t, done[e.ID], "event %d is repeated", e.ID)
				done[e.ID] = c.Number
			}
		}
		c.Done()
	}
	loop := func() {
		defer func() {
			if bug := recover(); bug != nil && bug != "a bug" {
				panic(bug)
			}
		}()
		// The timeout ends the loop if all events are acknowledged, but some aren't done.
		ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
		defer cancel()
		for claim, err := range consumer.Claims(ctx, 1+random.IntN(5)) {
			require.NoError(t, err)
			require.True(t, slices.IsSorted(idsOf(claim)))
			check()
			time.Sleep([]time.Duration{0, 0, 0, 0, 0, 0, 10 * time.Millisecond, 30 * time.Millisecond, time.Minute}[random.IntN(9)])
			switch random.IntN(30) {
			case 0:
				claim.Release()
			case 1: // neither
			case 2:
				return
			case 3:
				panic("a bug")
			case 4:
				cancel()
			case 5:
				finish(claim, 0)
				cancel()
			case 6:
				finish(claim, 0)
				return
			case 7, 8:
				finish(claim, claim.Events[random.IntN(len(claim.Events))].ID)
			case 9:
				m.takeOver()
				<-claim.Context().Done()
				// The cluster doesn't know yet that some events of this claim are done, so it
				// redelivers them.
				for id, number := range done {
					if number == claim.Number && slices.Contains(m.open(), id) {
						delete(done, id)
					}
				}
			default:
				finish(claim, 0)
			}
			if len(done) == len(lanes) {
				return
			}
		}
	}
	for len(m.open()) > 0 {
		loop()
		check()
	}
	require.Len(t, done, len(lanes))
}
