package lineage

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/node/datadir"
)

// Report describes a node's log to a node of another log.
type Report struct {
	// Log is uuid.Nil on a new node. ClusterName is the cluster's human-readable name.
	Log         uuid.UUID `json:"log"`
	ClusterName string    `json:"cluster_name,omitempty"`
	// Node is the node that sends the report. URL and GossipAddr are its other addresses.
	Node       datadir.Founder `json:"node"`
	URL        string          `json:"url"`
	GossipAddr string          `json:"gossip_addr"`
	// Origins are the logs that this one continues, oldest first. A node that is still copying may
	// know neither them nor the Members.
	Origins []datadir.Origin  `json:"origins,omitempty"`
	Members []datadir.Founder `json:"members"`
	// Events is the position of the last event. It may be too low, unless the report is Current.
	Events uint64 `json:"events"`
	// Led means that the log has a leader. Current means that the node is that leader, and has
	// applied all entries of earlier terms. Earlier versions omit Current and Fences.
	Led     bool `json:"led"`
	Current bool `json:"current,omitempty"`
	// Open is how long the log has accepted events, or 0. Only earlier versions compare durations.
	Open time.Duration `json:"open"`
	// YieldsTo is the log that this one is fenced for, or uuid.Nil.
	YieldsTo uuid.UUID       `json:"yields_to"`
	Fences   []datadir.Fence `json:"fences,omitempty"`
	// Changes are the last manual changes of the log and its origins. Earlier versions omit them.
	Changes []datadir.Change `json:"changes,omitempty"`
	// KnowsUndos means that the node reads [datadir.Origin.LeftOut], unlike versions up to 0.8.0.
	KnowsUndos bool `json:"knows_undos,omitempty"`
	// Joins are the other logs that the node was told to join. Earlier versions omit them.
	Joins []uuid.UUID `json:"joins,omitempty"`
	// Age is the age of a report that another node forwards.
	Age time.Duration `json:"age,omitempty"`
}

// verdict is the effect of another log on a node's own log.
type verdict string

const (
	unrelated verdict = "unrelated"
	// continues means that the other log doesn't keep this one from accepting events.
	continues verdict = "continues"
	// waits means that this log doesn't open yet: the other one is about to yield, or a fact is
	// missing.
	waits verdict = "waits"
	// yields means that this log must be fenced.
	yields verdict = "yields"
	// rivals means that both logs accept events.
	rivals verdict = "rivals"
)

// The first of these rules that applies decides. Their numbers are those in docs/recovery.md, and
// are stored in fences.
const (
	// A fenced log stays fenced. If a person lifts a fence, this rule fences the other log.
	ruleFenced = 1 + iota
	// A log that was founded on an empty disk yields to a log that has its node as a member.
	ruleEmptyDisk
	// A restored log that has stored nothing since the two parted yields to a log that has. Events
	// that an undo has left out don't count.
	ruleUnused
	// A log that starts yields to a log that is accepting events.
	ruleStartsLater
	// If both start together, a restored or recovered log that has stored events continues.
	ruleTogether
	// If both were accepting events before they met, both continue and report it.
	ruleRivals
	// This is ruleTogether or ruleUnused for a log that is only known from the backups, see [State.Supersede].
	ruleBackups
)

// meeting is the complete input for decide.
type meeting struct {
	own, other Report
	// joins means that this node was told to join the other log's node. joined means that a node of the other log
	// was told to join this one.
	joins, joined bool
	// writing means that a command is on its way into this log, so own.Events may be about to grow.
	writing bool
	// overruled means that a person has let this log continue instead of the other one.
	overruled bool
	// wereRivals means that this node has seen both logs accept events.
	wereRivals bool
}

// decide returns the effect of the other log on this one, and the rule that applies.
func (m meeting) decide() (verdict, int) {
	own, other := m.own, m.other
	ours, theirs, related := branches(own, other)
	switch {
	case !canMeet(own, other):
		return unrelated, 0
	case !related && len(other.Members) == 0 && len(other.Origins) == 0:
		return m.undecided(), 0 // its node is still copying, and may not know its origins
	case !related && !own.replaces(other, m.joins):
		return m.apart()
	case own.YieldsTo != uuid.Nil:
		return yields, ruleFenced
	case m.overruled:
		return m.regardless(), ruleFenced
	case other.YieldsTo != uuid.Nil && other.Open > 0 && own.Open == 0:
		return waits, ruleFenced // it hasn't heard of its fence yet, and may drop it (see State.Step)
	case other.YieldsTo != uuid.Nil:
		return m.regardless(), ruleFenced
	case !related:
		return yields, ruleEmptyDisk
	}

	// Only a leader can know that its log has stored nothing. Any node can know the opposite.
	common := min(ours.fork, theirs.fork)
	unused := ours.isUnusedCopy() && other.Events > max(common, own.leftOutOf(other))
	switch {
	case unused && own.Current && !m.writing:
		return yields, ruleUnused
	case unused && own.Open > 0, theirs.isUnusedCopy() && own.Events > max(common, other.leftOutOf(own)):
		return m.undecided(), ruleUnused
	case own.Open > 0 || m.wereRivals: // a long election doesn't turn a rival into a log that starts
		return m.regardless(), ruleRivals
	case other.Open > 0 && theirs.isUnusedCopy() && !own.Current:
		return waits, ruleUnused // this log may have events that this node hasn't applied yet
	case other.Open > 0:
		return yields, ruleStartsLater
	case theirs.hasDiverged() && ours.isTrunk():
		return yields, ruleTogether
	case own.Current && other.Current && theirs.compare(ours) > 0:
		// Neither log is open, so neither can grow, and both leaders compare the same numbers.
		return yields, ruleTogether
	}
	return waits, ruleTogether
}

// apart returns the verdict for logs that were founded separately. Neither may stop the other, because a wrong join
// address would then stop a cluster. But if such an address links them, they were probably meant to be one.
func (m meeting) apart() (verdict, int) {
	if (m.joins || m.joined) && m.regardless() == rivals {
		return rivals, ruleRivals
	}
	return unrelated, 0
}

// undecided returns the verdict until the other log has yielded, or more is known about it.
func (m meeting) undecided() verdict {
	if m.own.Open > 0 {
		return continues
	}
	return waits
}

// regardless returns the verdict for a log that continues whatever the other one does.
func (m meeting) regardless() verdict {
	if m.own.Open > 0 && m.other.Open > 0 {
		return rivals
	}
	return continues
}

// canMeet reports whether two reports are about different logs with the same cluster name.
func canMeet(a, b Report) bool {
	return a.Log != uuid.Nil && b.Log != uuid.Nil && a.Log != b.Log && a.ClusterName == b.ClusterName
}

// replaces reports whether this node seems to be a lost member of another log. It must be alone in
// a log that it founded on an empty disk, and it must have a member's address or have been told to
// join the other log. If its own log has events, it must also have the member's name, because
// addresses get reused.
func (r Report) replaces(other Report, joins bool) bool {
	return r.isAlone() && len(r.Origins) == 0 && slices.ContainsFunc(other.Members, func(m datadir.Founder) bool {
		home := m.Addr == r.Node.Addr || joins
		return m.ID != r.Node.ID && home && (m.Name == r.Node.Name || r.Events == 0)
	})
}

// isAlone reports whether the node is its log's only member. A node that is still copying may have
// applied a configuration with one member, too, but that member is another node.
func (r Report) isAlone() bool { return len(r.Members) == 1 && r.Members[0].ID == r.Node.ID }

// base returns the position of the last event that the log got from its origins.
func (r Report) base() (last uint64) {
	for _, o := range r.Origins {
		last = max(last, o.Last)
	}
	return last
}

// leftOutOf returns the position through which this log's undo has left out another log's events, or 0.
func (r Report) leftOutOf(old Report) uint64 {
	at := indexOf(r.Origins, old.Log)
	// An earlier version would wait for this log to yield, and then open next to it.
	if at < 0 || !old.KnowsUndos {
		return 0
	}
	return r.Origins[at].LeftOut
}

// branch is one of two related logs, seen from the last log that both descend from.
type branch struct {
	log    uuid.UUID
	events uint64
	// fork is the position of the last event that it got from that log, or trunk if it is that log.
	fork uint64
}

const trunk = math.MaxUint64

// branches returns two logs as branches, or false if they aren't related.
func branches(a, b Report) (ofA, ofB branch, related bool) {
	path := func(r Report) []datadir.Origin {
		return append(slices.Clone(r.Origins), datadir.Origin{Log: r.Log, Last: trunk})
	}
	others := path(b)
	for _, o := range slices.Backward(path(a)) {
		if at := indexOf(others, o.Log); at >= 0 {
			return branch{a.Log, a.Events, o.Last}, branch{b.Log, b.Events, others[at].Last}, true
		}
	}
	return branch{}, branch{}, false
}

// shared returns the position of the last event that two logs have in common.
func shared(a, b Report) uint64 {
	ofA, ofB, _ := branches(a, b)
	return min(ofA.fork, ofB.fork)
}

func (b branch) isTrunk() bool { return b.fork == trunk }

// hasDiverged reports whether the log has stored events since it was restored or recovered.
func (b branch) hasDiverged() bool { return b.events > b.fork }

// isRecovered reports whether survivors have continued the log without a majority. The id of such a
// log is a hash (raftfsm.Successor), while all other ids are random.
func (b branch) isRecovered() bool { return !b.isTrunk() && b.log.Version() == hashedUUID }

const hashedUUID = 5

// isUnusedCopy reports whether the log was restored from a backup, and has stored nothing since.
func (b branch) isUnusedCopy() bool { return !b.isTrunk() && !b.isRecovered() && !b.hasDiverged() }

// compare orders two logs that start together. The greater one continues.
func (b branch) compare(other branch) int {
	rank := map[bool]int{true: 1}
	return cmp.Or(
		cmp.Compare(rank[b.hasDiverged()], rank[other.hasDiverged()]),
		// The nodes that a recovery has excluded stop permanently, so their log can't continue.
		cmp.Compare(rank[b.isRecovered()], rank[other.isRecovered()]),
		cmp.Compare(b.events, other.events),
		cmp.Compare(rank[b.isTrunk()], rank[other.isTrunk()]),
		bytes.Compare(b.log[:], other.log[:]),
	)
}
