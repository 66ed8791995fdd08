package eval_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// users returns events of 30,000 users. Their names have up to 12 bytes, and many only differ in the last of them.
func users(events int) []oncelog.Record {
	records := make([]oncelog.Record, events)
	for i := range records {
		user := i * 7919 % 30_000
		name := fmt.Sprintf(`"%0*d"`, 5+user/10%8, user)
		if user < 4 {
			name = []string{`null`, `""`, `"\u0000"`, `"\u0000\u0000"`}[user]
		}
		payload := fmt.Appendf(nil, `{"g":%s,"n":%d}`, name, i%1000)
		records[i] = oncelog.Record{ID: uint64(i + 1), Event: oncelog.Event{Topic: "a", Payload: payload}}
	}
	return records
}

func TestShortKeysChangeNoTotal(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := sumByGroup
	a.Top = 1000
	short := users(50_000)
	long := []oncelog.Record{{Event: oncelog.Event{Payload: fmt.Appendf(nil, `{"g":%q,"n":5000}`, strings.Repeat("0", 13))}}}
	for _, c := range []struct {
		name             string
		records          []oncelog.Record
		wasUsed, isInUse bool
	}{
		{"only short keys", short, true, true},
		{"a long key first", slices.Concat(long, short), false, false},
		{"a long key later", slices.Concat(short[:27_000], long, short[27_000:], long), true, false},
	} {
		result := must(eval.NewResult(a))
		wasUsed := false
		for part := range slices.Chunk(c.records, 2100) {
			// Both folds are prepared before either has added the new rows.
			folds := []*eval.Fold{result.NewFold(), result.NewFold()}
			for _, fold := range folds {
				addAll(fold, part)
				result.Prepare(fold)
			}
			for _, fold := range folds {
				result.Merge(fold)
			}
			wasUsed = wasUsed || result.ShortKeyBytes() > 0
			require.GreaterOrEqual(t, result.FinishBytes(result.NewFold()), 4*result.Len(), "the top needs that much")
		}
		require.Equal(t, c.wasUsed, wasUsed, c.name)
		require.Equal(t, c.isInUse, result.ShortKeyBytes() > 0, c.name)
		requireSameTotals(t, aggregate(t, a, slices.Concat(c.records, c.records)), finish(result))
	}
}
