package read

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// TestTopicScanStopsAtItsBounds checks that reading a page of a topic doesn't read all of the
// topic's blocks.
func TestTopicScanStopsAtItsBounds(t *testing.T) {
	t.Parallel()
	s, l := openLog(t)
	for i := range 50 {
		s.AddBlock(event("a", fmt.Sprint(i), `{}`))
	}
	for _, descending := range []bool{false, true} {
		scan, blocks := newBlockScan(20, 24, descending), 0
		scan.index = topicIndex{[]uint32{0}, layout.Always, s.Horizon()}.find
		require.NoError(t, readBlocks(newReader(t, l), scan, func(layout.Block) bool { blocks++; return false }))
		require.Equal(t, 5, blocks, "descending: %v", descending)
	}
}

// TestTopicScanBeginsInsideABlock begins to read in the middle of a block, after many blocks that
// each have the last event of one of the topics until then.
func TestTopicScanBeginsInsideABlock(t *testing.T) {
	t.Parallel()
	s, l := openLog(t)
	var topics []string
	for i := range 4 * FewBlocks {
		topics = append(topics, fmt.Sprint(i))
		s.AddBlock(event(topics[i], "1", `{}`))
	}
	s.AddBlock(event("0", "2", `{}`), event("1", "2", `{}`), event("2", "2", `{}`))
	last := s.LastID()
	require.Equal(t, []uint64{last - 1, last}, collect(t, l, oncelog.Query{Topics: topics, After: last - 2}))
}

// TestTimeFilterSkipsBlocks checks that queries with since and until, sorted by id, only read
// blocks with events in that span.
func TestTimeFilterSkipsBlocks(t *testing.T) {
	t.Parallel()
	s, l := openLog(t)
	const blocks = 300
	const plain = FirstStride / blockEntries // how many blocks are read without the index
	at := func(i int) time.Time { return time.Unix(int64(i), 0) }
	for i := range blocks {
		one, two, late := event("a", fmt.Sprint(i), `{}`), event("a", fmt.Sprint(i, "b"), `{}`), event("b", fmt.Sprint(i), `{}`)
		one.Timestamp, two.Timestamp, late.Timestamp = at(i), at(i).Add(900*time.Millisecond), at(i-100)
		s.AddBlock(one, two, late)
	}
	for _, order := range []oncelog.Order{oncelog.ByID, oncelog.ByIDDescending} {
		for _, c := range []struct {
			topics                []string
			events, blocks, plain int
		}{{nil, 15, 10, plain}, {[]string{"a"}, 10, 5, 0}, {[]string{"b"}, 5, 5, 0}} {
			w, err := l.planQuery(oncelog.Query{Topics: c.topics, Order: order, Since: at(150), Until: at(155)}, nil)
			require.NoError(t, err)
			read, found := 0, 0
			require.NoError(t, readBlocks(newReader(t, l), w.scan, func(b layout.Block) bool {
				read++
				for range w.matches(b) {
					found++
				}
				return false
			}))
			require.Equal(t, c.events, found)
			require.Equal(t, c.blocks+c.plain, read, "blocks")
		}
	}
}

// A rewrite moves a block's entry to a part of the time index that the list has already read.
func TestAListNoticesARewriteBetweenTwoStrides(t *testing.T) {
	t.Parallel()
	s, l := openLog(t)
	const from, last, moved = 1000, 1000 + 4*FirstStride, 1000 + 3*FirstStride
	timeOf := func(id int) time.Time { return time.UnixMilli(int64(10 * id)) }
	for id := 1; id <= last; id++ {
		e := event("a", fmt.Sprint(id), `{}`)
		e.Timestamp = timeOf(id)
		s.AddBlock(e)
	}
	p, err := l.planQuery(oncelog.Query{Since: timeOf(from)}, nil)
	require.NoError(t, err)
	r := newReader(t, l)
	require.NoError(t, readBlocks(r, p.scan, func(layout.Block) bool { return r.Visits > FirstStride }))

	resume, err := s.Rewrites().Begin(t.Context())
	require.NoError(t, err)
	at := layout.InstantOf(timeOf(from))
	s.AddTimeEntry(layout.TimeEntry{Span: layout.Span{Least: at, Greatest: at}, First: moved})
	require.NoError(t, s.Pebble.Delete(layout.TimeKey(0, layout.InstantOf(timeOf(moved)), moved), pebble.NoSync))
	resume()

	isFound := false
	require.NoError(t, readBlocks(newReader(t, l), p.scan, func(b layout.Block) bool {
		isFound = b.Has(moved)
		return isFound
	}))
	require.True(t, isFound)
}

// blocksRead returns how many blocks a query by position reads.
func blocksRead(t *testing.T, l *Log, q oncelog.Query) (n int) {
	w, err := l.planQuery(q, nil)
	require.NoError(t, err)
	require.NoError(t, readBlocks(newReader(t, l), w.scan, func(layout.Block) bool { n++; return false }))
	return n
}

func TestTheIndexSkipsTheBlocksOfOtherCustomers(t *testing.T) {
	t.Parallel()
	s, l := openLog(t, "customer")
	var events []*oncelog.Event
	for id := 1; id <= 1000; id++ {
		events = append(events, event("call", fmt.Sprint(id), fmt.Sprintf(`{"customer":%d}`, id%100)))
	}
	for block := range slices.Chunk(events, 50) {
		s.AddBlock(block...)
	}
	require.NoError(t, l.indexer.Live().Update(t.Context(), view.Unpaced))
	for _, order := range []oncelog.Order{oncelog.ByID, oncelog.ByIDDescending} {
		require.Equal(t, 10, blocksRead(t, l, oncelog.Query{Where: []string{"customer=7"}, Order: order}))
		require.Zero(t, blocksRead(t, l, oncelog.Query{Where: []string{"customer=nobody"}, Order: order}))
	}
}
