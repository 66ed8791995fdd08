package pace

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
)

const (
	// restTime is how long the other nodes wait after one has handed over. If the leader's own work is what makes it
	// slow, they would otherwise pass leadership around.
	restTime = 10 * time.Minute
	// provingRounds is how long a new leader must do well to show that its own work doesn't slow it down.
	provingRounds = 20
	// stuckRounds limits the pause between the attempts of a leader that commits nothing, so has no writes to pause.
	stuckRounds = 30
)

// observation is what a node knows at the end of a round.
type observation struct {
	at    time.Time
	round round
	leads bool
	// commit and last are the commit index and the index of the log's last entry.
	commit, last uint64
	// copied grows while a follower's copy of the store advances.
	copied float64
	// named is set if a person has just chosen this node as the leader. It describes the node's disk at that moment.
	named *Reading
}

// decision is what a leader should do. The zero value means that it has no reason to hand over.
type decision struct {
	// successors are the voters to hand over to, the best one first.
	successors []uuid.UUID
	// isStuck means that any other leader would be better, because this one commits nothing.
	isStuck bool
	// wait is set instead of successors if the leader should hand over, but can't yet.
	wait *oncelog.HandoverWait
}

// judge decides whether one node hands over leadership.
type judge struct {
	self     uuid.UUID
	disabled bool

	history history
	// previous is the last observation.
	previous observation
	// stalled counts how many rounds in a row this leader has failed to commit its work.
	stalled int
	// copyUntil is when the last progress of a copy stops counting.
	copyUntil time.Time
	// restUntil is when the rest after another node's handover ends.
	restUntil time.Time
	// triedAt is when this node last tried to hand over, and backoff is the pause before its next attempt.
	triedAt time.Time
	backoff time.Duration
	// choice is nil unless a person has named this node as the leader.
	choice *choice
	// tenure is empty unless this node leads.
	tenure tenure
	// ledAt is when this node last led. distance is from its last rounds as a follower, because a link that the
	// leader's work has clogged looks like a long one.
	ledAt    time.Time
	distance time.Duration
}

// tenure describes the time since a node became the leader.
type tenure struct {
	rounds int
	// beganBadly is set if another voter was much better in one of the first provingRounds.
	beganBadly bool
	// clogged counts how many of those rounds had round trips that took much longer than its distance explains.
	clogged int
}

// choice describes a node at the time when a person named it as the leader.
type choice struct {
	commit time.Duration
	// lacksDisk is set while commit leaves out the disk, because the node hasn't written since its start.
	lacksDisk bool
	missed    []uuid.UUID
	// rounds counts the rounds since then.
	rounds int
	// until is when the choice ends, unless the node leads then.
	until time.Time
}

// step adds a round, and returns what to do. If the decision has successors, step assumes that the caller tries them.
func (j *judge) step(o observation) decision {
	j.observe(o)
	if !o.leads {
		return decision{}
	}
	better := j.betterLeaders()
	if len(better) == 0 {
		return decision{}
	}
	if j.tenure.rounds <= provingRounds {
		j.tenure.beganBadly = true
	}
	// A voter that hasn't reported in this round may be gone.
	d := decision{successors: slices.DeleteFunc(better, func(id uuid.UUID) bool { return !o.round.reports[id].MayLead })}
	d.isStuck = j.stalled >= badRounds && slices.ContainsFunc(d.successors, func(id uuid.UUID) bool {
		return o.round.hasMajorityWithout(id, j.self)
	})
	if !d.isStuck {
		// The clients of a voter that only this node reaches would lose more than the others gain.
		d.successors = slices.DeleteFunc(d.successors, func(id uuid.UUID) bool {
			return len(j.history.missed(id)) > len(j.history.missed(j.self))
		})
	}
	if wait := j.reasonToWait(o.at, d); wait != nil {
		return decision{wait: wait}
	}
	j.noteAttempt(o)
	return d
}

func (j *judge) observe(o observation) {
	j.history = j.history.with(o.round)
	// If the link drops full packets, the followers' requests may not even reach the leader.
	hasWork := o.last > o.commit || o.round.reached(j.self) <= len(o.round.voters)/2
	j.stalled++
	if !o.leads || !hasWork || o.commit != j.previous.commit {
		j.stalled = 0
	}
	if o.copied > j.previous.copied {
		j.copyUntil = o.at.Add(keptRounds * o.round.Round)
	}
	for id, report := range o.round.reports {
		// This node keeps the time itself, because the node that has handed over may stop responding.
		if until := o.at.Add(report.Rest); id != j.self && until.After(j.restUntil) {
			j.restUntil = until
		}
	}
	j.observeChoice(o)
	j.observeTenure(o)
	j.previous = o
}

func (j *judge) observeTenure(o observation) {
	// After a brief loss of its lease, a leader's history still has its own clogged links.
	if j.distance == 0 || o.at.Sub(j.ledAt) > keptRounds*o.round.Round {
		j.distance = j.history.distance(j.self)
	}
	if !o.leads {
		j.tenure = tenure{}
		return
	}
	j.ledAt = o.at
	j.tenure.rounds++
	if j.tenure.rounds <= provingRounds && o.round.estimate(j.self, noDisks).trip > j.distance+o.round.Floor {
		j.tenure.clogged++
	}
}

func (j *judge) observeChoice(o observation) {
	// A person names a node just before it leads, so the choice must outlast the election.
	until := o.at.Add(keptRounds * o.round.Round)
	if o.named != nil {
		// A fault that has just ended must not excuse the next one, so only the latest rounds count. The disk may have
		// become slow since the choice, and the person has only accepted it as it was then.
		recent := j.history.last(badRounds).withDisk(j.self, o.named.Mean)
		j.choice = &choice{
			commit: median(recent.estimates(j.self)).commit, missed: j.history.missed(j.self), until: until,
			lacksDisk: o.named.Mean == 0,
		}
	}
	if j.choice == nil {
		return
	}
	j.choice.rounds++
	if disk := o.round.lastDisk(j.self); j.choice.lacksDisk && disk > 0 {
		j.choice.commit = max(j.choice.commit, disk)
		j.choice.lacksDisk = false
	}
	switch {
	case o.leads:
		j.choice.until = until
	case o.at.After(j.choice.until):
		j.choice = nil
	}
}

// withDisk returns a copy of the history in which all writes of a voter took the same time.
func (h history) withDisk(id uuid.UUID, took time.Duration) history {
	h = slices.Clone(h)
	for i := range h {
		if report, ok := h[i].reports[id]; ok {
			report.Disk = took
			h[i].reports = maps.Clone(h[i].reports)
			h[i].reports[id] = report
		}
	}
	return h
}

// betterLeaders returns the voters that are much faster than this one, or reach more nodes. The best one comes first.
func (j *judge) betterLeaders() []uuid.UUID {
	h := j.history
	better := slices.DeleteFunc(slices.Clone(h.latest().voters), func(id uuid.UUID) bool {
		return !h.isSlower(j.self, id) && !h.reachesMore(id, j.self)
	})
	return h.bestFirst(better)
}

// bestFirst sorts voters by how many others they reach, and then by the time for a commit.
func (h history) bestFirst(voters []uuid.UUID) []uuid.UUID {
	slices.SortStableFunc(voters, func(a, b uuid.UUID) int {
		return cmp.Or(cmp.Compare(h.latest().reached(b), h.latest().reached(a)), cmp.Compare(h.ownCommit(a), h.ownCommit(b)))
	})
	return voters
}

// reasonToWait returns why this node doesn't hand over now, or nil if it does.
func (j *judge) reasonToWait(now time.Time, d decision) *oncelog.HandoverWait {
	until := func(reason oncelog.WaitReason, end time.Time) *oncelog.HandoverWait {
		return &oncelog.HandoverWait{Reason: reason, SecondsLeft: math.Ceil(end.Sub(now).Seconds())}
	}
	// The clients of a voter that the leader doesn't reach can't write at all.
	writesFail := d.isStuck || len(j.history.missed(j.self)) > 0
	retryAt := j.triedAt.Add(j.backoff)
	if d.isStuck {
		retryAt = j.triedAt.Add(min(j.backoff, stuckRounds*j.history.latest().Round))
	}
	switch {
	case j.disabled:
		return &oncelog.HandoverWait{Reason: oncelog.WaitDisabled}
	case len(d.successors) == 0:
		return &oncelog.HandoverWait{Reason: oncelog.WaitNoSuccessor}
	case j.isAsChosen() && !d.isStuck:
		return &oncelog.HandoverWait{Reason: oncelog.WaitNamed}
	case now.Before(j.restUntil) && !d.isStuck && !j.hasNewFault(d.successors[0]) && !j.isDistant(d.successors[0]):
		return until(oncelog.WaitRecent, j.restUntil)
	case now.Before(j.copyUntil) && !writesFail:
		return &oncelog.HandoverWait{Reason: oncelog.WaitCopy}
	case now.Before(retryAt):
		return until(oncelog.WaitRetry, retryAt)
	}
	return nil
}

// hasNewFault reports whether this node has led well, but now misses a voter, or is slow in every round.
func (j *judge) hasNewFault(successor uuid.UUID) bool {
	// If all links are narrow, no voter may have seemed much better, although the leader's work was already filling them.
	// That only excuses slow links.
	if j.tenure.beganBadly || j.tenure.clogged >= badRounds && j.hasSlowLinks() {
		return false
	}
	slow := j.history.last(mostRounds).slowRounds(j.self, successor)
	return len(slow.own) == mostRounds || len(j.history.missed(j.self)) > 0
}

// hasSlowLinks reports whether this node's round trips take longer than its distance explains, and neither its disk
// nor its CPU is the larger problem.
func (j *judge) hasSlowLinks() bool {
	all := j.history.estimates(j.self)
	// Queues come and go, so a few bad rounds are enough for the links.
	trip, usual := nthWorst(all, badRounds).trip, median(all)
	// A wait for a CPU delays the round trips too. As in slowness, it's the cause if it explains a third of them.
	return trip > max(j.distance+j.history.latest().Floor, usual.disk, factor*usual.stall)
}

// isDistant reports whether distance alone makes this node much slower than its successor.
func (j *judge) isDistant(successor uuid.UUID) bool {
	return j.distance > max(j.history.latest().Floor, factor*j.history.distance(successor))
}

// isAsChosen reports whether a person has named this node as the leader, and it hasn't become much worse since then.
func (j *judge) isAsChosen() bool {
	if j.choice == nil {
		return false
	}
	since := j.history.last(j.choice.rounds)
	worse := 0
	for _, r := range since {
		if r.has(j.self) && r.estimate(j.self, since.faultyDisks(r)).commit > max(r.Floor, factor*j.choice.commit) {
			worse++
		}
	}
	if worse >= badRounds {
		return false
	}
	return !slices.ContainsFunc(j.history.missed(j.self), func(id uuid.UUID) bool {
		return !slices.Contains(j.choice.missed, id)
	})
}

// noteAttempt doubles the backoff, whether or not the attempt succeeds. It may take effect after a timeout, and
// after a success, this node may be elected again.
func (j *judge) noteAttempt(o observation) {
	if o.at.Sub(j.triedAt) > j.backoff+restTime {
		j.backoff = o.round.Round
	}
	j.backoff = min(2*j.backoff, restTime)
	j.triedAt = o.at
}
