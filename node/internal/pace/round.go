package pace

import (
	"cmp"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
)

// Scale has the durations that depend on the Raft profile.
type Scale struct {
	// Round is the time between two comparisons.
	Round time.Duration
	// Floor is the longest commit that is never slow.
	Floor time.Duration
}

// ScaleOf returns the scale for a heartbeat timeout. By default, a round takes 1 s, and the floor is 25 ms.
func ScaleOf(heartbeat time.Duration) Scale {
	return Scale{Round: 2 * heartbeat, Floor: heartbeat / 20}
}

// isLost reports whether a round trip lasts as long as the heartbeat timeout.
func (s Scale) isLost(trip time.Duration) bool { return trip >= s.Round/2 }

// Report is what a voter has measured. It must fit into a small packet, because a broken link may carry no others.
type Report struct {
	// Disk is how long the latest writes to the log took, or 0 before the first one. DiskAge is the time since then.
	Disk    time.Duration `json:"disk"`
	DiskAge time.Duration `json:"disk_age"`
	Tally   Tally         `json:"tally"`
	// Stall is how late the node's timers fire, because it has to wait for a CPU.
	Stall time.Duration `json:"stall"`
	// Links has an entry for each other voter.
	Links map[uuid.UUID]Link `json:"links"`
	// MayLead is false if the node has another problem, such as a full disk.
	MayLead bool `json:"may_lead"`
	// Rest is how much longer the other nodes must wait before they hand over, because this one has done so.
	Rest time.Duration `json:"rest,omitempty"`
	// Wait is set if the node leads, and should hand over, but doesn't.
	Wait *oncelog.HandoverWait `json:"wait,omitempty"`
}

// Link describes the latest probes of another voter.
type Link struct {
	// Trip is their mean duration, as in [Reading], and Least is the shortest.
	Trip  time.Duration `json:"trip"`
	Least time.Duration `json:"least"`
	// Heard means that the voter has responded to the last request for its report, so small packets get through.
	Heard bool `json:"heard"`
}

// round has the reports that a node has collected at one moment. It lacks the voters that didn't respond.
type round struct {
	Scale
	voters  []uuid.UUID
	reports map[uuid.UUID]Report
}

func (r round) has(id uuid.UUID) bool {
	_, ok := r.reports[id]
	return ok
}

// link returns the worse of what both ends have measured, because a fault may affect only one direction.
func (r round) link(a, b uuid.UUID) Link {
	there, back := r.reports[a].Links[b], r.reports[b].Links[a]
	return Link{Trip: max(there.Trip, back.Trip), Least: max(there.Least, back.Least)}
}

// reaches reports whether two nodes are known to exchange full packets.
func (r round) reaches(a, b uuid.UUID) bool {
	return a == b || (r.has(a) || r.has(b)) && !r.isLost(r.link(a, b).Trip)
}

// wroteWithin reports whether a voter has written to its log in the last rounds.
func (r round) wroteWithin(id uuid.UUID, rounds int) bool {
	report := r.reports[id]
	return report.Disk > 0 && report.DiskAge < time.Duration(rounds)*r.Round
}

// disks returns how long a voter's write takes.
type disks func(uuid.UUID) time.Duration

// noDisks leaves out the disks, so that only the links count.
func noDisks(uuid.UUID) time.Duration { return 0 }

// currentDisk leaves out earlier writes. In a quiet cluster, one slow write would otherwise count in every round.
func (r round) currentDisk(id uuid.UUID) time.Duration {
	if !r.wroteWithin(id, 1) {
		return 0
	}
	return r.reports[id].Disk
}

// lastDisk includes writes of any age.
func (r round) lastDisk(id uuid.UUID) time.Duration { return r.reports[id].Disk }

// estimate describes a voter as the leader, in one round.
type estimate struct {
	// commit is how long a commit would take.
	commit time.Duration
	// disk and stall are the voter's own. trip and least belong to the link to the follower that completes a majority.
	disk, stall, trip, least time.Duration
}

func (r round) estimate(leader uuid.UUID, disk disks) estimate {
	own := estimate{disk: disk(leader), stall: r.reports[leader].Stall}
	// Each of these assumes that one follower completes the majority.
	through := make([]estimate, 0, len(r.voters))
	for _, id := range r.voters {
		if id == leader {
			continue
		}
		e, link := own, r.link(leader, id)
		e.trip, e.least = link.Trip, link.Least
		e.commit = link.Trip + disk(id)
		through = append(through, e)
	}
	slices.SortFunc(through, func(a, b estimate) int { return cmp.Compare(a.commit, b.commit) })
	e := through[len(r.voters)/2-1]
	e.commit = max(e.commit, own.disk) // the leader's own disk is part of every majority (see raftlog.Async)
	return e
}

// estimatePair returns estimates that can be compared. If the rival hasn't written lately, its disk isn't known to be
// fast, so only the links count. The rival's estimate includes all outliers, so noise never causes a handover.
func (r round) estimatePair(id, rival uuid.UUID, faulty disks) (own, other estimate) {
	// While the leader's disk stalls, the followers get nothing to write. So their earlier writes count.
	wasFaster := r.wroteWithin(rival, keptRounds) && r.currentDisk(id) > factor*r.lastDisk(rival)
	if !r.wroteWithin(rival, 1) && !wasFaster {
		return r.estimate(id, noDisks), r.estimate(rival, noDisks)
	}
	own, other = r.estimate(id, faulty), r.estimate(rival, r.currentDisk)
	other.disk = r.lastDisk(rival)
	return own, other
}
