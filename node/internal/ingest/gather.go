package ingest

import "time"

const (
	// crowdEvents is how many events a commit must carry to count as crowded, and crowdBytes is the size above
	// which the events cost more than their commit.
	crowdEvents = 8
	crowdBytes  = 64 << 10
	// gatherPercent is the share of a crowd that the next entry waits for. The last few would take too long.
	gatherPercent = 70
	// maxGather limits that wait. In an idle process, the timer can be a few milliseconds late.
	maxGather = 2 * time.Millisecond
)

// gathering lets an entry wait for more events while commits are crowded.
//
// Publishers that wait for their receipts send the next events right after a commit. By then, the next entry
// has left with the events that were queued. So the publishers split into groups that take turns, and each group
// pays for a commit, which costs as much as dozens of events. A short wait joins the groups. For example, if a
// commit returns 10 KB of events while 10 KB are queued, the next entry waits until it has 14 KB.
//
// The zero value waits for nothing.
type gathering struct {
	// The next entry waits until it has this many bytes, or until the deadline.
	bytes    int
	deadline time.Time
}

// lastCommit describes a commit that has just returned.
type lastCommit struct {
	events int
	took   time.Duration
	// commands and bytes include what was queued during the commit.
	commands, bytes int
	// hasHolds means that one of these commands has holds or settlements.
	hasHolds bool
}

// gatherAfter returns what the entry after a commit waits for.
func gatherAfter(c lastCommit, now time.Time) gathering {
	// A single command may be the batch of a lone publisher, whose next one has no others to join.
	if c.events < crowdEvents || c.commands == 1 || c.bytes > crowdBytes {
		return gathering{}
	}
	// A client's holds and its settlements are faster in turns: it then works on one while the other is committed.
	if c.commands == 2 && c.hasHolds {
		return gathering{}
	}
	// A longer wait than a commit would cost more time than it saves.
	return gathering{bytes: c.bytes * gatherPercent / 100, deadline: now.Add(min(c.took, maxGather))}
}

// wait returns how much longer an entry of some size must wait, or 0.
func (g gathering) wait(bytes int) time.Duration {
	if bytes >= g.bytes {
		return 0
	}
	return max(time.Until(g.deadline), 0)
}
