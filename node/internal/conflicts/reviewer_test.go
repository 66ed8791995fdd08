package conflicts

import (
	"context"
	"iter"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// payloads is a store that has the payloads of the events 1, 2, 3 and so on.
type payloads []string

func (p *payloads) LastID() uint64 { return uint64(len(*p)) }

func (p *payloads) Events(_ context.Context, q oncelog.Query) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		if q.After < p.LastID() {
			yield(oncelog.Record{Event: oncelog.Event{Payload: []byte((*p)[q.After])}}, nil)
		}
	}
}

func TestANodeThatIsBehindCatchesUpBeforeItCompares(t *testing.T) {
	t.Parallel()
	records := store.AppendRecord(nil, &oncelog.Event{Topic: "t", EventID: "a", Source: "s", Payload: []byte(`{"n":1.0}`)})
	outcomes := []store.Outcome{{ID: 1, Duplicate: true, Conflict: true}}
	log := new(payloads)
	r := &Reviewer{Store: log, CatchUp: func(context.Context) error { return oncelog.ErrUnavailable }}
	require.ErrorIs(t, r.Review(t.Context(), records, outcomes), oncelog.ErrUnavailable)

	r.CatchUp = func(context.Context) error {
		*log = payloads{`{"n":1}`}
		return nil
	}
	require.NoError(t, r.Review(t.Context(), records, outcomes))
	require.Equal(t, []store.Outcome{{ID: 1, Duplicate: true}}, outcomes)
}

func TestTheLatestTopicsAreListedForADay(t *testing.T) {
	t.Parallel()
	var r recent
	begin := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	for i := range 2 * maxTopics {
		r.add("busy", 1, begin)
		r.add(strconv.Itoa(i), 2, begin)
	}
	later := begin.Add(time.Hour)
	r.add("busy", 3, later)
	require.Len(t, r.status(later).Topics, maxTopics)
	want := []oncelog.TopicConflicts{{Topic: "busy", Count: 2*maxTopics + 1, At: later, Position: 3}}
	require.Equal(t, want, r.status(begin.Add(24*time.Hour)).Topics)
	require.Nil(t, r.status(later.Add(24*time.Hour)))
}
