package store

import (
	"fmt"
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
			return db.Set(removedTimesKey(0), removedTimes{1, layout.Never}.encode(), pebble.NoSync)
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
