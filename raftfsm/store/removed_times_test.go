package store

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

func monthOf(m int) time.Time { return time.Date(2026, time.Month(m), 1, 0, 0, 0, 0, time.UTC) }

// inMonths returns an entry for each event, which happened in one of the months and arrived in August.
func inMonths(topic string, months ...int) (entries []entry) {
	for i, m := range months {
		e := event(topic, fmt.Sprint(i), `{}`)
		e.Timestamp = monthOf(m)
		entries = append(entries, entry{records: records(e), processedAt: monthOf(8).UnixNano()})
	}
	return entries
}

// lackingMonths returns the months whose totals may lack removed events.
func lackingMonths(t *testing.T, s *Store, q oncelog.Query) (months []int) {
	t.Helper()
	for m := 1; m <= 12; m++ {
		q.Since, q.Until = monthOf(m), monthOf(m+1)
		lacks, err := newScan(t, s, q).MayLackRemoved()
		require.NoError(t, err)
		if lacks {
			months = append(months, m)
		}
	}
	return months
}

func TestOnlyTimesOfRemovedEventsMayLackThem(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	entries := append(inMonths("usage", 3, 4, 2, 5, 6), inMonths("other", 1, 12)...)
	apply(t, s, 1, entries...)
	require.Empty(t, lackingMonths(t, s, oncelog.Query{}))

	first := trim(t, s, "usage", Keep{Events: 4})
	require.Equal(t, []int{3}, lackingMonths(t, s, oncelog.Query{}))
	second := trim(t, s, "usage", Keep{Events: 2}) // includes the late event of February
	require.Equal(t, []int{2, 3, 4}, lackingMonths(t, s, oncelog.Query{}))
	require.Empty(t, lackingMonths(t, s, oncelog.Query{Topics: []string{"other"}}))
	require.Empty(t, lackingMonths(t, s, oncelog.Query{After: second.Last}))

	// A node that catches up applies everything in one transaction.
	behind := openStore(t, vfs.NewMem())
	apply(t, behind, 1, append(entries, entry{trims: []Trim{first}}, entry{trims: []Trim{second}})...)
	require.Equal(t, []int{2, 3, 4}, lackingMonths(t, behind, oncelog.Query{}))
}

func TestEventsThatAnEarlierVersionRemovedHappenedBeforeTheyArrived(t *testing.T) {
	t.Parallel()
	for name, forget := range map[string]func(db *pebble.DB) error{
		"upgrade": func(db *pebble.DB) error { return db.Delete(removedTimesKey(0), pebble.NoSync) },
		"rollback": func(db *pebble.DB) error {
			return db.Set(removedTimesKey(0), encodeRemoved(1, layout.Never.Least, layout.Never.Greatest), pebble.NoSync)
		},
	} {
		s := openStore(t, vfs.NewMem())
		apply(t, s, 1, inMonths("usage", 3, 4, 9, 10)...)
		trim(t, s, "usage", Keep{Events: 2})
		require.NoError(t, forget(s.gen.db.DB))
		require.Equal(t, []int{1, 2, 3, 4, 5, 6, 7, 8}, lackingMonths(t, s, oncelog.Query{}), name)
		trim(t, s, "usage", Keep{Events: 1})
		require.Equal(t, []int{1, 2, 3, 4, 5, 6, 7, 8, 9}, lackingMonths(t, s, oncelog.Query{}), name)
	}
}

// arrivingIn returns an entry with one event, which arrives on the tenth of a month.
func arrivingIn(month int, topic string, timestamp time.Time) entry {
	e := event(topic, fmt.Sprint(month), `{}`)
	e.Timestamp = timestamp
	return entry{records: records(e), processedAt: monthOf(month).AddDate(0, 0, 9).UnixNano()}
}

// failingMonths returns the months whose reads fail because of removed events.
func failingMonths(t *testing.T, s *Store, q oncelog.Query) (months []int) {
	t.Helper()
	for m := 1; m <= 12; m++ {
		q.Since, q.Until = monthOf(m), monthOf(m+1)
		err := s.CheckRemoved(q, monthOf(13))
		if errors.Is(err, oncelog.ErrTrimmed) {
			months = append(months, m)
			continue
		}
		require.NoError(t, err)
	}
	return months
}

// quietTopic has a wrong date in February. April's event arrives a month late.
func quietTopic() []entry {
	return []entry{
		arrivingIn(1, "quiet", monthOf(1)), arrivingIn(2, "quiet", monthOf(1).AddDate(73, 0, 0)),
		arrivingIn(5, "quiet", monthOf(4)), arrivingIn(9, "quiet", monthOf(9)), arrivingIn(11, "quiet", monthOf(11)),
	}
}

// throughSnapshot returns a new store that has received a snapshot of s.
func throughSnapshot(t *testing.T, s *Store) *Store {
	t.Helper()
	_, err := s.Flush()
	require.NoError(t, err)
	checkpoint, err := s.Checkpoint()
	require.NoError(t, err)
	stream := checkpoint.Reader()
	received := openStore(t, vfs.NewMem())
	incoming, err := received.Receive(t.Context(), stream)
	require.NoError(t, errors.Join(err, stream.Close(), checkpoint.Close()))
	require.NoError(t, received.Swap(incoming))
	return received
}

func TestAWrongDateOnlyFailsTheMonthsUntilItArrived(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := openStore(t, fs)
	apply(t, s, 1, quietTopic()...)
	first := trim(t, s, "quiet", Keep{Events: 3})
	require.Equal(t, []int{1, 2}, failingMonths(t, s, oncelog.Query{}))
	second := trim(t, s, "quiet", Keep{Events: 2})
	require.Equal(t, []int{1, 2, 3, 4}, failingMonths(t, s, oncelog.Query{}))
	require.Len(t, lackingMonths(t, s, oncelog.Query{}), 12, "the warning believes the date")

	// A node that catches up applies everything in one transaction.
	behind := openStore(t, vfs.NewMem())
	apply(t, behind, 1, append(quietTopic(), entry{trims: []Trim{first}}, entry{trims: []Trim{second}})...)
	require.Equal(t, []int{1, 2, 3, 4}, failingMonths(t, behind, oncelog.Query{}))

	// An estimate would include May, so these stores have the record.
	require.Equal(t, []int{1, 2, 3, 4}, failingMonths(t, throughSnapshot(t, s), oncelog.Query{}))
	require.NoError(t, s.Close())
	require.Equal(t, []int{1, 2, 3, 4}, failingMonths(t, openStore(t, fs), oncelog.Query{}))
}

func TestWithoutACurrentEndRemovedEventsEndAtTheirArrival(t *testing.T) {
	t.Parallel()
	for name, forget := range map[string]func(db *pebble.DB) error{
		"upgrade": func(db *pebble.DB) error { return db.Delete(removedEndKey(0), pebble.NoSync) },
		"rollback": func(db *pebble.DB) error {
			return db.Set(removedEndKey(0), encodeRemoved(1, layout.InstantOf(monthOf(1))), pebble.NoSync)
		},
	} {
		s := openStore(t, vfs.NewMem())
		apply(t, s, 1, quietTopic()...)
		trim(t, s, "quiet", Keep{Events: 2})
		require.NoError(t, forget(s.gen.db.DB))
		require.Equal(t, []int{1, 2, 3, 4, 5}, failingMonths(t, s, oncelog.Query{}), name)
		trim(t, s, "quiet", Keep{Events: 1})
		require.Equal(t, []int{1, 2, 3, 4, 5, 6, 7, 8, 9}, failingMonths(t, s, oncelog.Query{}), name)
	}
}

func TestOnlyTheSelectedTopicsFailARange(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	apply(t, s, 1, slices.Concat(inMonths("usage", 3, 4), inMonths("audit", 2, 7), inMonths("logs", 2, 3, 4))...)
	trim(t, s, "audit", Keep{Events: 1})
	trim(t, s, "logs", Keep{Events: 1})
	for where, want := range map[string][]int{
		"topic=usage": nil, "topic~us": nil, "topic!=logs": {2}, "topic=usage topic=logs": {2, 3},
		"topic=usage level=error": nil, "payload.topic=usage": {2, 3}, "level=error": {2, 3},
	} {
		q := oncelog.Query{Where: strings.Fields(where)}
		require.Equal(t, want, failingMonths(t, s, q), where)
		require.Equal(t, want, lackingMonths(t, s, q), where)
	}
	require.Zero(t, newScan(t, s, oncelog.Query{Where: []string{"topic=usage"}}).Removed)
	require.Empty(t, failingMonths(t, s, oncelog.Query{Topics: []string{"logs"}, EventID: "2"}), "this event is left")
	require.Equal(t, []int{2, 3}, failingMonths(t, s, oncelog.Query{Topics: []string{"logs"}, EventID: "1"}))

	midFebruary := monthOf(2).AddDate(0, 0, 14)
	require.NoError(t, s.CheckRemoved(oncelog.Query{Since: midFebruary, Until: midFebruary}, monthOf(13)), "an empty range")
	err := s.CheckRemoved(oncelog.Query{Since: monthOf(1)}, monthOf(13))
	require.ErrorContains(t, err, `the topic "logs" is only complete from 2026-03-01T00:00:01Z on`)
	require.ErrorContains(t, err, "partial=true")
	require.NoError(t, s.CheckRemoved(oncelog.Query{Since: monthOf(3).Add(time.Second)}, monthOf(13)))
}
