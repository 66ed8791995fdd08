package store

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// watchedFold counts its batches, and can pretend that it's always full.
type watchedFold struct {
	*eval.Fold
	isFull  bool
	batches int
}

func (f *watchedFold) Full() bool { return f.isFull }

func (f *watchedFold) AddBatch(b *eval.Batch) error {
	f.batches++
	return f.Fold.AddBatch(b)
}

// aggregated is everything that a total says, and how it was read.
type aggregated struct {
	text    string
	batches int
	parsed  uint64
	missing []string
}

func aggregate(t anyT, s *Store, a oncelog.Aggregation, mergesOften bool) aggregated {
	result, err := eval.NewResult(a)
	require.NoError(t, err)
	var scan *ParallelScan
	if fields, ok := result.Fields(); ok {
		scan, err = s.NewColumnScan(t.Context(), a.Query, fields, view.Unpaced)
	} else {
		scan, err = s.NewParallelScan(t.Context(), a.Query, view.Unpaced)
	}
	require.NoError(t, err)
	fold := &watchedFold{Fold: result.NewFold(), isFull: mergesOften}
	defer fold.Close()
	worker := scan.NewWorker(fold)
	worker.UseColumns(fold)
	defer worker.Close()
	for more := true; more; {
		more, err = worker.Step()
		require.NoError(t, err)
		if mergesOften || !more {
			result.Merge(fold.Fold)
		}
	}
	lacks, err := scan.MayLackRemoved()
	require.NoError(t, err)
	var text strings.Builder
	fmt.Fprintln(&text, result.Finish(), "removed", scan.Removed, lacks, "erased", scan.Erased())
	for row := range result.Rows() {
		fmt.Fprintln(&text, row)
	}
	return aggregated{text.String(), fold.batches, scan.Parsed(), scan.MissingColumns()}
}

const usageFileIDs = 1000

var usageByCustomer = oncelog.Aggregation{By: []string{"customer"}, Functions: []oncelog.Function{oncelog.Sum.Of("usd")}}

// openUsage returns a store with columns, which have ranges of usageFileIDs.
func openUsage(t *testing.T, fs vfs.FS, index ...string) *Store {
	t.Helper()
	return openWithFiles(t, fs, usageFileIDs, Options{Columns: []string{"customer", "usd"}, Index: index})
}

// addUsage stores events whose timestamp is their position in seconds. customer gets their position.
func addUsage(t *testing.T, s *Store, events int, customer func(id int) string) {
	t.Helper()
	var entries []entry
	for i := range events {
		if i%100 == 0 {
			entries = append(entries, entry{})
		}
		id := int(s.LastID()) + 1 + i
		e := event("usage", fmt.Sprint(id), fmt.Sprintf(`{"customer":%q,"model":"m","usd":"0.%02d"}`, customer(id), id%100))
		e.Timestamp = time.Unix(int64(id), 0)
		entries[i/100].records = AppendRecord(entries[i/100].records, e)
	}
	apply(t, s, s.Applied().Index+1, entries...)
}

func oneOfTen(id int) string { return fmt.Sprint("customer-", id%10) }

func TestATotalWithColumnsParsesNoEvent(t *testing.T) {
	t.Parallel()
	s := openUsage(t, vfs.NewMem())
	addUsage(t, s, 2500, oneOfTen)
	want := aggregate(t, s, usageByCustomer, false)
	require.Zero(t, want.batches)
	updateIndex(t, s)
	got := aggregate(t, s, usageByCustomer, false)
	require.Equal(t, aggregated{text: want.text, batches: 3}, got)

	addUsage(t, s, 400, oneOfTen)
	require.EqualValues(t, 400, aggregate(t, s, usageByCustomer, false).parsed, "only the newest events are scanned")
	updateIndex(t, s)
	require.Zero(t, aggregate(t, s, usageByCustomer, false).parsed)
}

func TestAScanNamesTheColumnsThatItLacks(t *testing.T) {
	t.Parallel()
	with, without := openUsage(t, vfs.NewMem()), openIndexed(t, vfs.NewMem(), 0)
	addUsage(t, with, 100, oneOfTen)
	addUsage(t, without, 100, oneOfTen)
	for _, c := range []struct {
		a             oncelog.Aggregation
		with, without []string
	}{
		{usageByCustomer, nil, []string{"customer", "usd"}},
		{oncelog.Aggregation{Window: "day"}, nil, []string{"topic"}},
		{
			oncelog.Aggregation{By: []string{"source", "payload.customer", "payload.topic", "a=b", "/payload/items/0"}},
			[]string{"payload.topic", `"a=b"`, "/payload/items/0"},
			[]string{"customer", "payload.topic", `"a=b"`, "/payload/items/0"},
		},
		{oncelog.Aggregation{By: []string{"model", "event_id"}}, nil, nil},
		{oncelog.Aggregation{Query: oncelog.Query{Search: []string{"acme"}}, By: []string{"model"}}, nil, nil},
	} {
		require.Equal(t, c.with, aggregate(t, with, c.a, false).missing, "%+v", c.a)
		require.Equal(t, c.without, aggregate(t, without, c.a, false).missing, "%+v", c.a)
	}
}

func indexFilesWith(s *Store, text string) (paths []string) {
	for _, path := range indexPaths(s) {
		if bytes.Contains(contentOf(s.fs, path), []byte(text)) {
			paths = append(paths, path)
		}
	}
	return paths
}

func TestAnErasedValueLeavesTheColumns(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := openUsage(t, fs)
	addUsage(t, s, 2500, func(id int) string { return map[int]string{7: "alice", 2400: "alice", 1500: "bob"}[id] })
	updateIndex(t, s)
	require.Len(t, indexFilesWith(s, "alice"), 2)
	awaitPurged(t, s, erase(t, s, false, 7, 2400))
	require.Empty(t, indexFilesWith(s, "alice"))
	updateIndex(t, s)
	require.Empty(t, indexFilesWith(s, "alice"))
	require.Contains(t, aggregate(t, s, usageByCustomer, false).text, "erased 2")

	require.Len(t, indexFilesWith(s, "bob"), 1)
	require.NoError(t, s.Close())
	require.Empty(t, indexPaths(openIndexed(t, fs, usageFileIDs)), "without the setting, nothing would purge the files")
}

func TestTheNewestColumnsAreBuiltFirst(t *testing.T) {
	t.Parallel()
	s := openUsage(t, vfs.NewMem())
	addUsage(t, s, 20_500, oneOfTen)
	require.Equal(t, Coverage{Uncovered: 20_500, Since: 20_501}, s.Coverage())
	var since []uint64
	watching := func(_ context.Context, step func() error) error {
		if now := s.Coverage().Since; len(since) == 0 || since[len(since)-1] != now {
			since = append(since, now)
		}
		if len(since) == 3 && s.LastID() == 20_500 {
			addUsage(t, s, 1500, oneOfTen)
		}
		return step()
	}
	require.NoError(t, s.indexer.Live().Update(t.Context(), watching))
	require.Equal(t, []uint64{20_501, 20_001, 19_001}, since[:3])
	require.Contains(t, since, uint64(21_001), "new events don't wait for all old ones")
	c := s.Coverage()
	require.Equal(t, Coverage{Covered: 22_000, Since: 1, Bytes: c.Bytes}, c)
}

func TestARangeWithFewEventsLeftGetsNoColumns(t *testing.T) {
	t.Parallel()
	s := openUsage(t, vfs.NewMem())
	apply(t, s, 1, entry{records: AppendRecord(nil, event("kept", "1", `{"customer":"acme"}`))})
	addUsage(t, s, 1999, oneOfTen)
	trims, err := s.PlanTrims(t.Context(), 10, func(topic string) Keep { return map[string]Keep{"usage": {From: 1001}}[topic] })
	require.NoError(t, err)
	apply(t, s, s.Applied().Index+1, entry{trims: trims})
	updateIndex(t, s)
	require.Empty(t, indexFilesWith(s, "acme"))
	got := aggregate(t, s, usageByCustomer, false)
	require.Contains(t, got.text, "acme")
	require.Equal(t, 1, got.batches)
}

func TestLongValuesMakeBatchesShort(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := openUsage(t, vfs.NewMem())
	addUsage(t, s, 100, func(int) string { return strings.Repeat("x", eval.FoldBytes/32) })
	updateIndex(t, s)
	require.Equal(t, 4, aggregate(t, s, usageByCustomer, false).batches)
}
