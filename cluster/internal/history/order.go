package history

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
)

// These checks look at the log as a whole, while those in keys.go look at one key.
// They don't search for an order. Instead, they compare each response with the responses that came
// before its request.

// sweep visits all requests and responses in the order of their times. If a request and a response
// have the same time, the request comes first, because the two operations overlapped.
func sweep(ops []Operation, request, answered func(i int)) {
	calls, backs := make([]int, len(ops)), make([]int, len(ops))
	for i := range ops {
		calls[i], backs[i] = i, i
	}
	slices.SortStableFunc(calls, func(a, b int) int { return cmp.Compare(ops[a].Call, ops[b].Call) })
	slices.SortStableFunc(backs, func(a, b int) int { return cmp.Compare(ops[a].Back, ops[b].Back) })
	for _, i := range calls {
		for len(backs) > 0 && ops[backs[0]].Back < ops[i].Call {
			answered(backs[0])
			backs = backs[1:]
		}
		request(i)
	}
	for _, i := range backs {
		answered(i)
	}
}

// mark is the highest number that a response has shown so far, and the index of that operation.
type mark struct {
	most uint64
	by   int
}

func (m *mark) raise(most uint64, by int) {
	if most > m.most {
		*m = mark{most, by}
	}
}

// checkOrder checks that the history fits a single order of all events: a new id must be greater
// than every id that was known when its request was sent, and a linearizable count must include all
// ids that were known.
func checkOrder(ops []Operation) (broken *Violation) {
	var known mark
	before := make([]mark, len(ops))
	sweep(ops, func(i int) { before[i] = known }, func(i int) {
		o, b := ops[i], before[i]
		switch {
		case o.Outcome == Stored && o.ID <= b.most:
			broken = firstOf(broken, "an id is not greater than one known before", ops[b.by], o)
		case o.Outcome == Counted && o.Consistency == oncelog.Linearizable && o.Stats.Unique < b.most:
			broken = firstOf(broken, "a count leaves out an id known before", ops[b.by], o)
		}
		switch o.Outcome {
		case Stored, Duplicate, Found, Paid:
			known.raise(o.ID, i)
		case Counted:
			known.raise(o.Stats.Unique, i)
		case Absent, Unknown, NotApplied, NoAnswer, Refused, Totaled,
			Granted, NoRoom, Taken, Released:
		}
	})
	return broken
}

func firstOf(first *Violation, says string, ops ...Operation) *Violation {
	if first != nil {
		return first
	}
	return &Violation{says: says, ops: ops}
}

// checkCounts checks the counters. They must include every event that was acknowledged before they
// were requested, and no event that was sent after the response. All nodes must have the same
// counters at the same applied index, and a node's applied index must never decrease during one
// run.
func checkCounts(ops []Operation) *Violation {
	for _, check := range []func([]Operation) *Violation{checkReceived, checkMoments, checkStaleReads} {
		if broken := check(ops); broken != nil {
			return broken
		}
	}
	return nil
}

func checkReceived(ops []Operation) (broken *Violation) {
	var begun, acked uint64
	atLeast := make([]uint64, len(ops))
	request := func(i int) {
		if o := ops[i]; o.Request == AskPublish && o.Outcome != NotApplied && o.Outcome != Refused {
			begun++
		}
		atLeast[i] = acked
	}
	answered := func(i int) {
		switch o := ops[i]; {
		case o.Outcome == Stored || o.Outcome == Duplicate:
			acked++
		case o.Outcome != Counted:
		case o.Stats.Received > begun:
			broken = firstOf(broken, fmt.Sprintf("%d received of %d sent", o.Stats.Received, begun), o)
		case o.Consistency == oncelog.Linearizable && o.Stats.Received < atLeast[i]:
			broken = firstOf(broken, fmt.Sprintf("%d received after %d were acknowledged", o.Stats.Received, atLeast[i]), o)
		}
	}
	sweep(ops, request, answered)
	return broken
}

// checkMoments compares the counters that have the same applied index.
func checkMoments(ops []Operation) *Violation {
	moments := make(map[uint64]Operation)
	for _, o := range ops {
		if o.Outcome != Counted {
			continue
		}
		s := o.Stats
		if s.Received != s.Unique+s.Duplicates {
			return &Violation{says: fmt.Sprintf("received is not unique and %d duplicates", s.Duplicates), ops: []Operation{o}}
		}
		first, ok := moments[s.AppliedIndex]
		if !ok {
			moments[s.AppliedIndex] = o
			continue
		}
		if f := first.Stats; f.Digest != s.Digest || f.Received != s.Received || f.Unique != s.Unique || f.Conflicts != s.Conflicts {
			return &Violation{says: fmt.Sprintf("one index, and the digests %s and %s", f.Digest, s.Digest), ops: []Operation{first, o}}
		}
	}
	return nil
}

// checkStaleReads checks that a node's applied index never decreases during one run.
func checkStaleReads(ops []Operation) (broken *Violation) {
	type run struct {
		node string
		run  int
	}
	known := make(map[run]mark)
	before := make([]mark, len(ops))
	of := func(i int) run { return run{ops[i].Node, ops[i].Run} }
	sweep(ops, func(i int) { before[i] = known[of(i)] }, func(i int) {
		o, b := ops[i], before[i]
		if o.Outcome != Counted {
			return
		}
		if o.Stats.AppliedIndex < b.most {
			broken = firstOf(broken, "a node steps back", ops[b.by], o)
		}
		m := known[of(i)]
		m.raise(o.Stats.AppliedIndex, i)
		known[of(i)] = m
	})
	return broken
}
