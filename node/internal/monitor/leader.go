package monitor

import (
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/membership"
)

const (
	// electionTime is how long the leader can be missing before a frame reports that. Most
	// elections take 20 ms, and are reported as a change afterwards.
	electionTime = 300 * time.Millisecond
	// gapTime limits how long a change of leader is held back while events are still waiting for
	// the new leader.
	gapTime = 3 * time.Second
)

// leaderWatch detects changes of leader.
type leaderWatch struct {
	// name and term describe the last leader. lost is when the leader was first missing, or zero.
	name string
	term uint64
	lost time.Time
	// pending is a change that hasn't been reported yet, because its gap or its reason is unknown.
	pending *oncelog.Change
}

// electing returns how much longer the current election may take before the leader is reported as
// missing, or 0.
func (w *leaderWatch) electing(at time.Time, leader string) time.Duration {
	if leader != "" || w.name == "" {
		w.lost = time.Time{}
		return 0
	}
	if w.lost.IsZero() || at.Before(w.lost) { // someone may set the clock back
		w.lost = at
	}
	return max(0, electionTime-at.Sub(w.lost))
}

// look returns the changes that can be reported now.
func (w *leaderWatch) look(
	at time.Time, cluster *oncelog.Cluster, answers map[uuid.UUID]membership.Status,
) (changes []oncelog.Change) {
	if leader := cluster.Leader; leader != "" && (leader != w.name || cluster.Term != w.term) {
		if w.pending != nil {
			changes = append(changes, *w.pending)
		}
		w.pending = nil
		if w.name != "" {
			w.pending = &oncelog.Change{
				At: at, What: oncelog.LeaderChanged, From: w.name,
				To: leader, Why: oncelog.LeaderNext, Term: cluster.Term,
			}
		}
		w.name, w.term = leader, cluster.Term
	}
	isReady := func(c *oncelog.Change) bool {
		return complete(c, cluster, answers) || at.Sub(c.At) >= gapTime
	}
	if w.pending != nil && isReady(w.pending) {
		changes = append(changes, *w.pending)
		w.pending = nil
	}
	return changes
}

// complete adds the nodes' information to a change of leader: the new leader knows why it stood for
// election, and each node knows how long its clients have waited. complete reports whether all of
// this information is available.
func complete(c *oncelog.Change, cluster *oncelog.Cluster, answers map[uuid.UUID]membership.Status) bool {
	leader := answers[leaderID(cluster)]
	if leader.Candidacy.Term == c.Term {
		c.Why = leader.Candidacy.Why
	}
	waiting := false
	for id, a := range answers {
		// A node that hasn't heard of the election doesn't know yet that its clients are waiting for it.
		isEarly := a.Cluster == leader.Cluster && a.Voting != 0 && a.Voting < c.Term
		waiting = waiting || a.Publishing.Waiting || isEarly
		if a.Publishing.GapTerm == c.Term && a.Publishing.Gap > c.Gap {
			c.Gap = a.Publishing.Gap
			c.Name = nameOf(cluster, id)
		}
	}
	return leader.Cluster != uuid.Nil && !waiting
}

// nameOf returns the name of a node, or its id if the cluster doesn't list it.
func nameOf(cluster *oncelog.Cluster, id uuid.UUID) string {
	for i := range cluster.Nodes {
		if cluster.Nodes[i].ID == id.String() {
			return cluster.Nodes[i].Name
		}
	}
	return id.String()
}
