package loadgen

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
)

// Check is one condition of a verification, and what the verification found.
type Check struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail"`
}

// Verdict is the result of a verification. It's OK if every check is OK.
type Verdict struct {
	OK     bool    `json:"ok"`
	Checks []Check `json:"checks"`
	// Lost and StoredTwice count the load's events that a node lost or stored twice. Each is the
	// highest count of any node.
	Lost        int64 `json:"lost"`
	StoredTwice int64 `json:"stored_twice"`
}

func (v *Verdict) add(name string, ok bool, format string, args ...any) {
	v.Checks = append(v.Checks, Check{Name: name, OK: ok, Detail: fmt.Sprintf(format, args...)})
	v.OK = v.OK && ok
}

// errNotKept means that Config.Verify was not set.
var errNotKept = errors.New("loadgen: nothing to verify against: Config.Verify was not set")

// Baseline returns the log's statistics before a run, from the first node that responds. If the nodes
// are only late, for example because they are still starting, it asks them a few more times.
func Baseline(ctx context.Context, nodes []Node) (oncelog.Stats, error) {
	const rounds = 5
	for round := 1; ; round++ {
		var failures error
		for _, n := range nodes {
			stats, err := n.stats(ctx, oncelog.Linearizable)
			if err == nil {
				return stats, nil
			}
			failures = errors.Join(failures, fmt.Errorf("%s: %w", n.Name, err))
		}
		if round == rounds || ctx.Err() != nil || !errors.Is(failures, context.DeadlineExceeded) {
			return oncelog.Stats{}, fmt.Errorf("loadgen: no baseline: %w", failures)
		}
	}
}

// stats returns a node's statistics. The timeout is short, because the node may be down.
func (n Node) stats(ctx context.Context, c oncelog.Consistency) (oncelog.Stats, error) {
	const patience = 3 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return n.Reader.Stats(ctx, c)
}

// Verify reads all events back from every node and compares them with the receipts of a finished
// run. If it can't read a node, that node's checks fail. ctx limits the time for reading.
//
// Other publishers may be active. Verify recognizes their events by the event ids. It then can't
// check the upper limit of received events.
func (l *Load) Verify(ctx context.Context, nodes []Node, baseline oncelog.Stats, r Report) (Verdict, error) {
	if l.ledger == nil {
		return Verdict{}, errNotKept
	}
	l.ledger.mu.Lock()
	defer l.ledger.mu.Unlock()
	v := Verdict{OK: true}
	l.checkReceipts(&v, baseline, r)
	settled := waitForNodes(ctx, nodes, l.cfg.Settle)
	checkNodes(&v, settled)
	for _, s := range settled {
		l.checkNode(ctx, &v, s, baseline, r)
	}
	return v, nil
}

// checkReceipts checks that the receipts don't contradict each other.
func (l *Load) checkReceipts(v *Verdict, baseline oncelog.Stats, r Report) {
	acked := r.Stored + r.Duplicates
	v.add("every event acknowledged", r.Unacked == 0 || r.Ended == Canceled,
		"%d of %d sent; run %s", acked, r.Sent, r.Ended)
	v.add("no conflict", r.Conflicts == 0, "%d duplicates have another payload than the stored event", r.Conflicts)

	var keys, twice, never, otherID int64
	var examples examples
	for index, e := range l.ledger.entries {
		if e.id == 0 {
			continue
		}
		keys++
		switch {
		case e.stored > 1:
			twice++
			examples.add("%s stored %d times", l.catalogue.eventID(int64(index)), e.stored)
		case e.stored == 0 && e.id > baseline.Unique:
			never++
		case e.stored == 1 && e.id <= baseline.Unique:
			otherID++
			examples.add("%s stored at the old id %d", l.catalogue.eventID(int64(index)), e.id)
		}
		if e.otherID {
			otherID++
			examples.add("%s has several ids", l.catalogue.eventID(int64(index)))
		}
	}
	// If a new key has no receipt with the status "stored", that receipt was lost. That can only
	// happen to events that were retried or not acknowledged.
	mayBeLost := r.ResentEvents + r.Unacked
	v.add("each key stored once, under one id", twice == 0 && otherID == 0 && never <= mayBeLost,
		"%d keys; %d stored twice, %d with a wrong id, %d with a lost answer (at most %d)%s",
		keys, twice, otherID, never, mayBeLost, examples)
}

// nodeState is a node with its statistics, or the error from reading them.
type nodeState struct {
	Node
	stats oncelog.Stats
	err   error
}

// waitForNodes waits until all nodes have applied the same index, for at most patience. It returns
// their last statistics.
func waitForNodes(ctx context.Context, nodes []Node, patience time.Duration) []nodeState {
	const interval = 50 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	settled := make([]nodeState, len(nodes))
	for i, n := range nodes {
		settled[i] = nodeState{Node: n, err: context.DeadlineExceeded}
	}
	// Nodes that are all behind can also agree with each other. A linearizable read brings one of
	// them up to date.
	reading, stop := context.WithTimeout(ctx, patience/2)
	defer stop()
	for _, n := range nodes {
		if _, err := n.stats(reading, oncelog.Linearizable); err == nil {
			break
		}
	}
	for {
		for i, n := range nodes {
			stats, err := n.stats(ctx, oncelog.Stale)
			if err == nil {
				settled[i].stats, settled[i].err = stats, nil
			} else if ctx.Err() == nil {
				settled[i].err = err
			}
		}
		if sameIndex(settled) {
			return settled
		}
		if !sleep.For(ctx, interval) {
			return settled
		}
	}
}

// sameIndex reports whether all nodes respond and have applied the same index.
func sameIndex(nodes []nodeState) bool {
	return !slices.ContainsFunc(nodes, func(s nodeState) bool {
		return s.err != nil || s.stats.AppliedIndex != nodes[0].stats.AppliedIndex
	})
}

// checkNodes compares the nodes' indexes and digests.
func checkNodes(v *Verdict, nodes []nodeState) {
	var indexes []string
	digests := make(map[uint64]string)
	agree := true
	for _, s := range nodes {
		if s.err != nil {
			indexes = append(indexes, fmt.Sprintf("%s: %v", s.Name, s.err))
			continue
		}
		indexes = append(indexes, fmt.Sprintf("%s at %d", s.Name, s.stats.AppliedIndex))
		if d, ok := digests[s.stats.AppliedIndex]; ok && d != s.stats.Digest {
			agree = false
		}
		digests[s.stats.AppliedIndex] = s.stats.Digest
	}
	v.add("nodes at the same index", len(nodes) > 0 && sameIndex(nodes), "%s", strings.Join(indexes, ", "))
	detail := "differ at an equal index"
	if agree {
		detail = "equal at an equal index"
	}
	v.add("digests", agree, "%s", detail)
}

// checkNode compares one node's statistics and events with the receipts.
func (l *Load) checkNode(ctx context.Context, v *Verdict, s nodeState, baseline oncelog.Stats, r Report) {
	if s.err != nil {
		v.add(s.Name+" readable", false, "%v", s.err)
		return
	}
	a := l.newAudit(baseline, s.stats)
	if err := a.read(ctx, s.Reader); err != nil {
		v.add(s.Name+" readable", false, "%v", err)
		return
	}
	a.finish()
	v.Lost = max(v.Lost, a.lost)
	v.StoredTwice = max(v.StoredTwice, a.twice)
	removed := ""
	if a.removed > 0 {
		removed = fmt.Sprintf(", %d removed by retention", a.removed)
	}
	v.add(s.Name+" events", a.faults == 0, "%d found%s, %d lost, %d found twice, %d with a wrong id, %d altered%s",
		a.found, removed, a.lost, a.twice, a.wrongID, a.altered, a.examples)
	if s.stats.Retained == s.stats.Unique { // retention leaves gaps
		v.add(s.Name+" ids without gaps", a.gaps == 0 && a.last == s.stats.Unique,
			"%d to %d in %d records, %d gaps; unique is %d%s",
			a.first, a.last, a.records, a.gaps, s.stats.Unique, a.gapExamples)
	}
	l.checkCounters(v, s, a, baseline, r)
}

// checkCounters compares one node's counters with the number of events sent.
func (l *Load) checkCounters(v *Verdict, s nodeState, a *audit, baseline oncelog.Stats, r Report) {
	st := s.stats
	v.add(s.Name+" counters", st.Received == st.Unique+st.Duplicates, "received %d = unique %d + duplicates %d",
		st.Received, st.Unique, st.Duplicates)

	// If a counter has decreased, the unsigned difference is huge, so the check fails.
	received := st.Received - baseline.Received
	least, most := uint64(r.Stored+r.Duplicates), uint64(r.Sent+r.ResentEvents)
	bound := fmt.Sprintf("at most %d", most)
	if a.others > 0 {
		bound = fmt.Sprintf("with %d of other publishers", a.others)
		most = st.Received
	}
	v.add(s.Name+" received", st.Received >= baseline.Received && received >= least && received <= most,
		"%d since the baseline; at least the %d acknowledged, %s", received, least, bound)
	news := st.Unique - baseline.Unique
	all := news == a.fresh+a.others || st.Retained < st.Unique && news > a.fresh+a.others
	v.add(s.Name+" unique", st.Unique >= baseline.Unique && all,
		"%d since the baseline; %d of the load, %d of others", news, a.fresh, a.others)
}
