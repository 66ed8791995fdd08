package conflicts

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// payloads is a store that has the payloads of the events 1, 2, 3 and so on.
type payloads []string

func (p *payloads) LastID() uint64 { return uint64(len(*p)) }

func (p *payloads) EventsAt(_ context.Context, ids []uint64) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		for _, id := range ids {
			if id > p.LastID() || !yield(oncelog.Record{ID: id, Event: oncelog.Event{Payload: []byte((*p)[id-1])}}, nil) {
				return
			}
		}
	}
}

func TestANodeThatIsBehindCatchesUpBeforeItCompares(t *testing.T) {
	t.Parallel()
	records := store.AppendRecord(nil, &oncelog.Event{Topic: "t", EventID: "a", Source: "s", Payload: []byte(`{"n":1.0}`)})
	outcomes := []store.Outcome{{ID: 1, Duplicate: true, Conflict: true}}
	log := new(payloads)
	r := &Rechecker{Store: log, CatchUp: func(context.Context) error { return oncelog.ErrUnavailable }}
	require.ErrorIs(t, r.Recheck(t.Context(), records, outcomes), oncelog.ErrUnavailable)

	r.CatchUp = func(context.Context) error {
		*log = payloads{`{"n":1}`}
		return nil
	}
	require.NoError(t, r.Recheck(t.Context(), records, outcomes))
	require.Equal(t, []store.Outcome{{ID: 1, Duplicate: true}}, outcomes)
}

// Each read of a block allocates, so the allocations show the work. The test can't run in parallel.
func TestManyConflictsCostLittleMoreThanTheirComparisons(t *testing.T) {
	const events = 2000
	appendEvent := func(records []byte, id int, payload string) []byte {
		return store.AppendRecord(records, &oncelog.Event{Topic: "t", EventID: strconv.Itoa(id), Source: "s", Payload: []byte(payload)})
	}
	s, err := store.Open("data", store.Options{FS: vfs.NewMem(), FilterBytes: 64 << 10})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	step := store.Step{ProcessedAt: 1, IDs: new(store.Range), Outcomes: new([]store.Outcome)}
	for id := 1; id <= events; id++ {
		step.Records = appendEvent(step.Records, id, fmt.Sprintf(`{"n":%d}`, id))
	}
	require.NoError(t, s.Write(store.RaftPosition{Index: 1, Term: 1}, []store.Step{step}, func() map[string][]byte { return nil }))

	var retries []byte
	var want []store.Outcome
	random := rand.New(rand.NewPCG(1, 1))
	for range events {
		id, change := 1+random.IntN(events), random.IntN(2)
		retries = appendEvent(retries, id, fmt.Sprintf(`{"n": %d}`, id+change))
		want = append(want, store.Outcome{ID: uint64(id), Conflict: change > 0})
	}
	r, got := &Rechecker{Store: s}, make([]store.Outcome, events)
	rechecking := testing.AllocsPerRun(1, func() {
		for i := range got {
			got[i] = store.Outcome{ID: want[i].ID, Conflict: true}
		}
		require.NoError(t, r.Recheck(t.Context(), retries, got))
	})
	require.Equal(t, want, got)
	a, b := []byte(`{"n":1234}`), []byte(`{"n": 1234}`)
	comparing := testing.AllocsPerRun(events, func() { sameValue(a, b) })
	require.Less(t, rechecking/events-comparing, 4.0)
}
