package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
)

// ErrBroken means that a guarantee doesn't hold.
var ErrBroken = errors.New("broken")

// Contents has a node's counters and events at one applied index.
type Contents struct {
	Node  string
	Stats oncelog.Stats
	// Entries are in the order in which the node returned them.
	Entries []Entry
}

// Entry is an event in the log, without its content.
type Entry struct {
	ID uint64
	oncelog.Key
}

// Check reads [Cluster.Contents] and checks them with [CheckExactlyOnce], [CheckAgreement] and
// [CheckCounters]. Don't publish events while it runs.
func (c *Cluster) Check(ctx context.Context) error {
	contents, err := c.Contents(ctx)
	if err != nil {
		return err
	}
	return errors.Join(CheckExactlyOnce(contents), CheckAgreement(contents), CheckCounters(contents))
}

// Contents waits until all live nodes have the same applied index, and reads all their events. This
// takes about 100 bytes of memory per event and node.
func (c *Cluster) Contents(ctx context.Context) ([]Contents, error) {
	stats, err := c.WaitCaughtUp(ctx)
	if err != nil {
		return nil, err
	}
	var contents []Contents
	for i, n := range c.Alive() {
		if i == len(stats) || n.Name() != stats[i].Node {
			return nil, fmt.Errorf("%s started or ended meanwhile", n)
		}
		held := Contents{Node: n.Name(), Stats: stats[i]}
		for r, err := range n.client.Events(ctx, oncelog.Query{}, oncelog.Stale) {
			if err != nil {
				return nil, fmt.Errorf("%s: read back: %w", n, err)
			}
			held.Entries = append(held.Entries, Entry{ID: r.ID, Key: r.Key()})
		}
		contents = append(contents, held)
	}
	return contents, nil
}

// violations collects the violations of a guarantee. It describes the first ten and counts the
// others.
type violations struct {
	promise string
	count   int
	errs    []error
}

func (f *violations) add(format string, args ...any) {
	const few = 10
	f.count++
	if f.count <= few {
		f.errs = append(f.errs, fmt.Errorf("%s %w: %w", f.promise, ErrBroken, fmt.Errorf(format, args...)))
	}
}

func (f *violations) err() error {
	if f.count > len(f.errs) {
		f.errs = append(f.errs, fmt.Errorf("%s %w: %d times in all", f.promise, ErrBroken, f.count))
	}
	return errors.Join(f.errs...)
}

// CheckExactlyOnce checks that each event is stored once: across all nodes, each key has one id and
// each id has one key.
func CheckExactlyOnce(nodes []Contents) error {
	f := violations{promise: "exactly-once storage"}
	type place struct {
		node string
		Entry
	}
	byKey := make(map[oncelog.Key]place)
	byID := make(map[uint64]place)
	for _, n := range nodes {
		seen := make(map[oncelog.Key]bool, len(n.Entries))
		for _, e := range n.Entries {
			if seen[e.Key] {
				f.add("%s holds %s/%s more than once, now at id %d", n.Node, e.Topic, e.EventID, e.ID)
			}
			seen[e.Key] = true
			here := place{n.Node, e}
			if there, ok := byKey[e.Key]; !ok {
				byKey[e.Key] = here
			} else if there.ID != e.ID {
				f.add("%s/%s is id %d on %s and id %d on %s", e.Topic, e.EventID, there.ID, there.node, e.ID, n.Node)
			}
			if there, ok := byID[e.ID]; !ok {
				byID[e.ID] = here
			} else if there.Key != e.Key {
				f.add("id %d is %s/%s on %s and %s/%s on %s",
					e.ID, there.Topic, there.EventID, there.node, e.Topic, e.EventID, n.Node)
			}
		}
	}
	return f.err()
}

// CheckAgreement checks that the nodes agree. On each node, the ids must be 1, 2, 3 and so on, up
// to the number of unique events; if retention has removed events, they only need to ascend. Nodes
// with the same applied index must have the same digest.
func CheckAgreement(nodes []Contents) error {
	f := violations{promise: "agreement"}
	digests := make(map[uint64]oncelog.Stats)
	for _, n := range nodes {
		for i, e := range n.Entries {
			if want := uint64(i) + 1; e.ID != want && n.Stats.Retained == n.Stats.Unique {
				f.add("%s has id %d where %d should be", n.Node, e.ID, want)
				break
			}
			if i > 0 && e.ID <= n.Entries[i-1].ID {
				f.add("%s has id %d after %d", n.Node, e.ID, n.Entries[i-1].ID)
				break
			}
		}
		if uint64(len(n.Entries)) != n.Stats.Retained {
			f.add("%s holds %d events and counts %d", n.Node, len(n.Entries), n.Stats.Retained)
		}
		other, ok := digests[n.Stats.AppliedIndex]
		if ok && other.Digest != n.Stats.Digest {
			f.add("at index %d, %s has the digest %s and %s %s",
				n.Stats.AppliedIndex, other.Node, other.Digest, n.Node, n.Stats.Digest)
		}
		digests[n.Stats.AppliedIndex] = n.Stats
	}
	return f.err()
}

// CheckCounters checks the counters of nodes with the same applied index. On each node, received
// must be the sum of unique and duplicates, and all nodes must have the same counters.
func CheckCounters(nodes []Contents) error {
	f := violations{promise: "counting"}
	for _, n := range nodes {
		s, first := n.Stats, nodes[0].Stats
		if s.Received != s.Unique+s.Duplicates {
			f.add("%s received %d, which is not %d unique and %d duplicates",
				n.Node, s.Received, s.Unique, s.Duplicates)
		}
		sameCounts := s.Received == first.Received && s.Unique == first.Unique &&
			s.Duplicates == first.Duplicates && s.Conflicts == first.Conflicts
		if !sameCounts {
			f.add("%s counts %d received, %d unique, %d duplicates, %d conflicts, and %s %d, %d, %d, %d",
				n.Node, s.Received, s.Unique, s.Duplicates, s.Conflicts,
				nodes[0].Node, first.Received, first.Unique, first.Duplicates, first.Conflicts)
		}
	}
	return f.err()
}
