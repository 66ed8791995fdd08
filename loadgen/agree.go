package loadgen

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/oncelog/oncelog"
)

// Agree checks that all nodes of a cluster have the same events. It waits until they have applied
// the same index, for at most patience. Then it compares their digests and counters, and reads the
// events of all nodes side by side, in limited memory. Don't publish events while it runs.
func Agree(ctx context.Context, nodes []Node, patience time.Duration) Verdict {
	v := Verdict{OK: true}
	settled := waitForNodes(ctx, nodes, patience)
	checkNodes(&v, settled)
	var readable []nodeState
	for _, s := range settled {
		if s.err != nil {
			v.add(s.Name+" readable", false, "%v", s.err)
			continue
		}
		st := s.stats
		v.add(s.Name+" counters", st.Received == st.Unique+st.Duplicates && st.Conflicts <= st.Duplicates,
			"received %d = unique %d + duplicates %d, with %d conflicts",
			st.Received, st.Unique, st.Duplicates, st.Conflicts)
		readable = append(readable, s)
	}
	if len(readable) > 0 {
		compareEvents(ctx, &v, readable)
	}
	return v
}

// compareEvents compares the events that all nodes should have.
func compareEvents(ctx context.Context, v *Verdict, nodes []nodeState) {
	common, kept := nodes[0].stats.Unique, nodes[0].stats.Retained
	for _, s := range nodes {
		common = min(common, s.stats.Unique)
		kept = min(kept, s.stats.Retained)
	}
	streams := make([]func() (oncelog.Record, error, bool), len(nodes))
	for i, s := range nodes {
		next, stop := iter.Pull2(s.Reader.Events(ctx, oncelog.Query{Before: common + 1}, oncelog.Stale))
		defer stop()
		streams[i] = next
	}
	last := uint64(0)
	for range kept {
		id := last + 1
		if kept < common {
			id = 0 // retention leaves gaps, at the same ids on all nodes
		}
		found, fault := compareNext(nodes, streams, id)
		if fault == "" && found <= last {
			fault = fmt.Sprintf("it comes after event %d", last)
		}
		if fault != "" {
			v.add("events", false, "event %d: %s", max(found, last+1), fault)
			return
		}
		last = found
	}
	for i, next := range streams {
		if r, err, more := next(); more {
			v.add("events", false, "%s has a further event %d, which its statistics do not count: %v",
				nodes[i].Name, r.ID, err)
			return
		}
	}
	if kept < common {
		v.add("events", true, "%d of %d, the others removed by retention, equal on %d nodes", kept, common, len(nodes))
		return
	}
	v.add("events", true, "%d, ids without gaps, equal on %d nodes", common, len(nodes))
}

// compareNext reads the next event of each node. The events must have the given id, or the same id
// on all nodes if it's 0. compareNext returns their id, and a description of the first difference,
// or "".
func compareNext(nodes []nodeState, streams []func() (oncelog.Record, error, bool), id uint64) (uint64, string) {
	var first oncelog.Record
	for i, next := range streams {
		r, err, ok := next()
		if id == 0 {
			id = r.ID
		}
		switch {
		case !ok:
			return id, nodes[i].Name + " does not have it"
		case err != nil:
			return id, fmt.Sprintf("%s: %v", nodes[i].Name, err)
		case r.ID != id:
			return id, fmt.Sprintf("%s has event %d instead", nodes[i].Name, r.ID)
		case i == 0:
			first = r
			first.Payload = bytes.Clone(r.Payload)
		case !sameEvent(first.Event, r.Event) || !first.ProcessedAt.Equal(r.ProcessedAt):
			return id, fmt.Sprintf("%s and %s differ", nodes[0].Name, nodes[i].Name)
		}
	}
	return id, ""
}
