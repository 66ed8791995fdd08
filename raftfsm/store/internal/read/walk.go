package read

import (
	"bytes"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

const (
	// A seek costs as much as seekCost entries.
	seekCost = 64
	// FirstStride is how many entries a walk reads first.
	FirstStride = 1 << 8
)

// indexWalk finds all blocks with events in a span of time, in the topic index or the time index. Nothing tells
// in advance how many entries that takes. So a walk advances in strides, and its caller can try another way
// between them.
type indexWalk struct {
	kind  byte
	times layout.Span
	// left contains the ranges of keys that remain to be read, in ascending order.
	left []pebble.KeyRange
	// stride is how many entries the next advance reads, and entries how many have been read.
	stride  int
	entries uint64
	// within is nil, or has the blocks that the time index has found. A walk of topics jumps over the others.
	within *blockSet
}

// newTimeWalk returns a walk that finds blocks in no particular order, and some of them more than once.
func newTimeWalk(times layout.Span) *indexWalk {
	x := &indexWalk{kind: layout.KindTime, times: times, stride: FirstStride}
	// An entry that begins before the span can reach into it, so each range starts earlier by the width of
	// its class.
	for class := range uint8(layout.MaxClass + 1) {
		x.left = append(x.left, pebble.KeyRange{
			Start: layout.OpenAt(class, times.Least), End: layout.TimeKey(class, times.Greatest, math.MaxUint64),
		})
	}
	return x
}

// newTopicWalk returns a walk of some topics within a plan. They must be sorted.
func newTopicWalk(p *plan, topics []uint32) *indexWalk {
	x := &indexWalk{kind: layout.KindTopic, times: p.times, stride: FirstStride}
	for _, topic := range topics {
		// The block with lo may begin earlier.
		from := max(p.lo-min(p.lo, layout.MaxBlockEvents), p.horizon.LastRemoved(topic)+1)
		x.left = append(x.left, pebble.KeyRange{Start: layout.TopicKey(topic, from), End: layout.TopicKey(topic, p.hi+1)})
	}
	return x
}

func (x *indexWalk) isDone() bool { return len(x.left) == 0 }

// advance reads one stride, and calls found with the first id of each block that it finds.
func (x *indexWalk) advance(r *view.Reader, found func(first uint64)) error {
	it, err := r.Over(x.kind)
	if err != nil {
		return err
	}
	end := r.Visits + x.stride
	x.stride = min(2*x.stride, view.StepEntries)
	for !x.isDone() && r.Visits < end {
		r.Visits++
		keys := &x.left[0]
		for ok := it.SeekGE(keys.Start); ok && bytes.Compare(it.Key(), keys.End) < 0; {
			if r.Visits >= end {
				// The next stride may have a new iterator, and this one's key doesn't outlive it.
				keys.Start = slices.Clone(it.Key())
				return nil
			}
			r.Visits++
			x.entries++
			ok, err = x.visit(it, found)
			if err != nil {
				return err
			}
		}
		if err := it.Error(); err != nil {
			return err
		}
		// The iterator may have passed further ranges. That saves a seek for each empty class.
		for !x.isDone() && (!it.Valid() || bytes.Compare(it.Key(), x.left[0].End) >= 0) {
			x.left = x.left[1:]
		}
	}
	return nil
}

// visit examines the iterator's entry, and moves on. It reports whether there is another entry.
func (x *indexWalk) visit(it *pebble.Iterator, found func(first uint64)) (ok bool, err error) {
	if x.kind == layout.KindTopic {
		return x.visitTopic(it, found)
	}
	e, err := layout.CurrentTimeEntry(it)
	if err != nil {
		return false, err
	}
	if e.Overlaps(x.times) {
		found(e.First)
	}
	return it.Next(), nil
}

func (x *indexWalk) visitTopic(it *pebble.Iterator, found func(first uint64)) (ok bool, err error) {
	topic, first, err := layout.ParseTopicKey(it.Key())
	if err != nil {
		return false, err
	}
	e, err := layout.CurrentTopicEntry(it)
	if err != nil {
		return false, err
	}
	if e.Overlaps(x.times) {
		found(first)
		return it.Next(), nil
	}
	// The set has no bits for the blocks that begin below its range.
	if x.within == nil || first < x.within.lo {
		return it.Next(), nil
	}
	if next := x.within.next(first, x.within.hi); next > first+seekCost {
		return it.SeekGE(layout.TopicKey(topic, next)), nil
	}
	return it.Next(), nil
}
