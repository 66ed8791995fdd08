package lineage

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
)

const (
	// OpenDelay is how long a starting log accepts no events. A related log that knows this node's
	// address must call within that time.
	OpenDelay = time.Second
	// Patience is how long a log with a leader waits for a related log to yield. The other log may
	// have no leader, or run an earlier version.
	Patience = 10 * time.Second
	// leaderless is how long a log can be without a leader and still count as accepting events.
	// After that, someone may have replaced it, so it starts again.
	leaderless = 5 * time.Second
	// validity is how long a report can make a log wait or yield.
	validity = 5 * time.Second
	// memory is how long a node keeps calling a log that has fallen silent, and warns of it.
	memory = 15 * time.Second
	// callTimeout is how long a node waits for a report from a log that calls it, before it warns.
	callTimeout = 3 * time.Second
)

// Input is what a node sees of itself.
type Input struct {
	// Self is the node's report, as far as its store and Raft know it: without Open, YieldsTo and
	// Fences.
	Self Report
	// Stored contains the facts on the node's disk.
	Stored datadir.Lineage
	// Recovered contains the logs that this node has recovered. Partial means that Self.Origins
	// may be incomplete, because the store doesn't belong to Self.Log yet.
	Recovered []uuid.UUID
	Partial   bool
	// Leader is uuid.Nil if no leader is known.
	Leader uuid.UUID
	Voters []uuid.UUID
	// Looked means that the node has called every address where a related log could be, and that a leader has
	// looked at the backups.
	Looked bool
	// Temporary means that the node has a new directory and a new address, so no log has a reason to call it.
	Temporary bool
	// Caller is a log that has recently called one of its members at this node's address.
	Caller uuid.UUID
	// Writing means that a command is on its way into the log.
	Writing bool
}

// Peer is what another node of the same log reports.
type Peer struct {
	ID uuid.UUID
	// Facts is nil if the node has an earlier version.
	Facts  *datadir.Lineage
	Events uint64
	// Open is how long the log has accepted events, or 0.
	Open time.Duration
	// Related contains the peer's last reports of related logs.
	Related []Report
}

// State is one node's part in the decision. The zero State is a node that has just started. Meet,
// Hear and Lift take effect with the next Step. A State isn't safe for concurrent use.
type State struct {
	// Facts must be on disk before the node sends a report, or acts on the result of a Step.
	Facts datadir.Lineage
	// Blocked explains why another log keeps this one from accepting events, or is "". Warning
	// explains that another log accepts events, too, or is "".
	Blocked, Warning string

	in Input
	// events is the highest position that a node of this log has reported.
	events    uint64
	peers     map[uuid.UUID]heardPeer
	others    map[uuid.UUID]*sighting
	successor Successor
	// started is when the node began to listen for other logs, and stepped is the last Step.
	started, stepped time.Time
	// led is when the log last had a leader. elected is when this node learned of its current one.
	led, elected time.Time
	// opened is when the log began to accept events, or zero while it doesn't.
	opened time.Time
}

// heardPeer is the last response of a node of the same log.
type heardPeer struct {
	at time.Time
	// opened is when the peer's log began to accept events. Step uses it once.
	opened time.Time
}

// IsOpen reports whether the log accepts events.
func (s *State) IsOpen() bool { return !s.opened.IsZero() }

// Opened returns when the log began to accept events, or zero. It's the time of a Step if that Step has opened the log.
func (s *State) Opened() time.Time { return s.opened }

// IsFenced reports whether the log has yielded to another one.
func (s *State) IsFenced() bool { return s.fence().YieldsTo != uuid.Nil }

func (s *State) fence() datadir.Fence {
	return fenceOf(s.Facts.Fences, s.in.Self.Log, s.in.Self.ClusterName)
}

// Report returns what this node tells other logs.
func (s *State) Report(now time.Time) Report {
	r := s.in.Self
	r.KnowsUndos = true
	r.Origins = slices.Clone(s.Facts.Origins)
	r.Events = max(r.Events, s.events)
	// After a crash, the store may lack the log's own events. The log must not look unused then.
	if r.Log != uuid.Nil && s.Facts.Diverged == r.Log {
		r.Events = max(r.Events, r.base()+1)
	}
	for _, id := range s.in.Recovered {
		if s.in.Partial && indexOf(r.Origins, id) < 0 { // the first leader hasn't written this origin yet
			r.Origins = append(r.Origins, datadir.Origin{Log: id, Last: r.Events})
		}
	}
	if s.IsOpen() {
		r.Open = max(now.Sub(s.opened), 1) // 0 would mean that the log isn't open
	}
	r.YieldsTo = s.fence().YieldsTo
	r.Fences = s.Facts.Fences
	for _, id := range sortedIDs(s.others) {
		if s.others[id].joins {
			r.Joins = append(r.Joins, id)
		}
	}
	return r
}

// Related returns the last reports of the related logs.
func (s *State) Related(now time.Time) (logs []Report) {
	for _, other := range s.others {
		if v, _ := s.meeting(now, other).decide(); v != unrelated {
			r := other.Report
			r.Age = now.Sub(other.last)
			r.Changes = nil // the peers get the lost changes with the facts
			logs = append(logs, r)
		}
	}
	return logs
}

// Meet records a report of another log. joins means that this node was told to join its sender.
func (s *State) Meet(now time.Time, other Report, joins bool) {
	if other.Log == uuid.Nil || other.Log == s.in.Self.Log {
		return
	}
	if s.others == nil {
		s.others = make(map[uuid.UUID]*sighting)
	}
	seen := cmp.Or(s.others[other.Log], new(sighting))
	at := now.Add(-other.Age)
	seen.add(other, at, joins)
	if slices.Contains(other.Joins, s.in.Self.Log) && at.After(seen.joined) {
		seen.joined = at
	}
	s.others[other.Log] = seen
	if own := s.Report(now); canMeet(own, other) {
		_, _, related := branches(own, seen.Report)
		// Only a relative's fences count. Any other log could otherwise stop this one.
		if related {
			s.Facts.Fences = mergeFences(own.Log, s.Facts.Fences, other.Fences)
		}
		// A log that was founded on an empty disk yields without being related.
		if related || other.YieldsTo == own.Log {
			other.Origins = seen.Origins // this report's node may still be copying
			s.compareChanges(own, other)
		}
	}
}

// Hear records what another node of this node's log reports. asked is when the request was sent. If
// the time of the response counted, two nodes could keep an old report alive by passing it back and
// forth.
func (s *State) Hear(asked time.Time, log uuid.UUID, p Peer) {
	for _, other := range p.Related {
		s.Meet(asked, other, false)
	}
	heard := heardPeer{at: asked}
	if p.Open > 0 {
		heard.opened = asked.Add(-p.Open)
	}
	if s.peers == nil {
		s.peers = make(map[uuid.UUID]heardPeer)
	}
	if !asked.Before(s.peers[p.ID].at) { // responses can overtake each other
		s.peers[p.ID] = heard
	}
	s.events = max(s.events, p.Events)
	if p.Facts != nil {
		s.Facts = merge(log, s.Facts, *p.Facts)
	}
}

// Step decides whether the log accepts events. Call it at least once a second.
func (s *State) Step(now time.Time, in Input) {
	s.follow(now, in)
	s.learn()

	// A node that was cut off can fence a log that the majority has kept open. So can a leader that
	// was paused before the first event. Stopping that log would help nobody, so the fence goes.
	f := s.fence()
	isLiftable := f.Rule != ruleEmptyDisk && (f.Rule != ruleUnused || s.Facts.Diverged == f.Log)
	if s.IsFenced() && s.IsOpen() && isLiftable {
		s.setFence(now, datadir.Fence{Log: f.Log})
	}

	waiting := s.meetAll(now)
	own := s.Report(now)
	s.Blocked = ""
	switch {
	case s.IsFenced():
		s.opened = time.Time{}
		s.Blocked = advice(own, s.fence())
		s.Warning = ""
	case s.IsOpen(): // only a fence or the loss of its leader closes a log
	case s.isExpected(own):
		// Wait in any case, but only complain once the caller has had time to send its report.
		if now.Sub(s.started) >= callTimeout {
			s.Blocked = fmt.Sprintf("node %s is alone in cluster %s, "+
				"and another cluster calls a member at this address: %s", own.Node.Name, own.Log, replaceAdvice)
		}
	case !waiting && in.Looked && (now.Sub(s.started) >= OpenDelay || in.Temporary) && s.speaksForLog():
		s.open(now, own)
	}
	if s.IsOpen() || s.IsFenced() {
		s.successor = Successor{} // it only decides one start
	}
}

// follow keeps track of the leader, and of whether the log is still open.
func (s *State) follow(now time.Time, in Input) {
	if now.Sub(s.stepped) > leaderless { // the node has just started, or was paused and missed calls
		s.started = now
	}
	if now.Sub(s.led) > leaderless { // someone may have replaced the log in the meantime
		s.opened = time.Time{}
	}
	// What the peers said before this moment doesn't count for opening the log (see speaksForLog).
	if in.Leader != s.in.Leader || in.Self.Current != s.in.Self.Current || s.started.Equal(now) {
		s.elected = now
	}
	if in.Self.Led {
		s.led = now
	}
	for id, p := range s.peers {
		// The log is open if a peer says so. The earliest time counts, so that all nodes agree on it.
		if !p.opened.IsZero() && now.Sub(p.at) < leaderless && (!s.IsOpen() || p.opened.Before(s.opened)) {
			s.opened, s.led = p.opened, now
		}
		// Forget opened, or one old response would keep reopening the log.
		s.peers[id] = heardPeer{at: p.at}
		if now.Sub(p.at) > memory {
			delete(s.peers, id)
		}
	}
	s.in, s.stepped = in, now
}

// learn adds what the node's disk and store know to the facts.
func (s *State) learn() {
	own := s.in.Self
	applied := datadir.Lineage{Origins: own.Origins}
	// With incomplete origins, inherited events would look like the log's own.
	if !s.in.Partial && len(own.Origins) > 0 && own.Events > own.base() {
		applied.Diverged = own.Log
	}
	s.Facts = merge(own.Log, merge(own.Log, s.in.Stored, applied), s.Facts)
}

// meetAll applies the rules to all other logs. It reports whether this log must wait for one.
func (s *State) meetAll(now time.Time) (waiting bool) {
	s.Warning = ""
	for _, id := range sortedIDs(s.others) {
		other := s.others[id]
		if now.Sub(other.last) >= memory {
			delete(s.others, id)
			continue
		}
		m := s.meeting(now, other)
		v, rule := m.decide()
		// Rivals stay rivals through an election, until one of them yields.
		other.wereRivals = (v == rivals || other.wereRivals) && m.other.YieldsTo == uuid.Nil
		switch {
		case v == rivals:
			s.Warning = warning(m.own, m.other)
		case now.Sub(other.last) > validity || s.IsFenced():
			// An old report decides nothing, and the first fence keeps its reason.
		case v == waits:
			// Patience starts again with each leader, because a log without one couldn't have opened.
			waiting = waiting || now.Sub(other.first) < Patience || now.Sub(s.elected) < Patience
		case v == yields && (s.IsOpen() || now.Sub(s.started) >= OpenDelay):
			// Before OpenDelay, a node that has restarted may not have heard that its log is open.
			s.setFence(now, fenceFor(m.own, m.other, rule))
		}
	}
	return waiting
}

func (s *State) meeting(now time.Time, other *sighting) meeting {
	m := meeting{
		own: s.Report(now), other: other.Report, joins: other.joins, writing: s.in.Writing,
		joined: now.Sub(other.joined) < memory, overruled: s.fence().Despite == other.Log, wereRivals: other.wereRivals,
	}
	// The report may be late, or from a node that was down when its log yielded.
	if f := fenceOf(s.Facts.Fences, other.Log, other.ClusterName); f.Epoch > 0 {
		m.other.YieldsTo = f.YieldsTo
	}
	return m
}

// isExpected reports whether the node is alone in a log without events of its own, and an unknown
// log calls a member at its address. That log runs an earlier version, or is about to send a report.
func (s *State) isExpected(own Report) bool {
	caller := s.in.Caller
	return own.isAlone() && own.Events == own.base() && caller != uuid.Nil && s.others[caller] == nil &&
		!slices.Contains(s.in.Recovered, caller) && s.fence().Despite != caller
}

// speaksForLog reports whether this node can open its log. The other nodes hear it from this one.
func (s *State) speaksForLog() bool {
	if !s.in.Self.Current {
		return false
	}
	// If a majority has stored a fence, the leader now has it, too.
	heard := 0
	for _, id := range s.in.Voters {
		if p, ok := s.peers[id]; id == s.in.Self.Node.ID || ok && !p.at.Before(s.elected) {
			heard++
		}
	}
	return heard > len(s.in.Voters)/2
}

// Lift lets a fenced log continue, and fences the log that it had yielded to instead. It returns
// that log, or uuid.Nil if this one isn't fenced. If the other log is accepting events, Lift returns
// an [oncelog.ErrRefused], unless force is set.
func (s *State) Lift(now time.Time, force bool) (uuid.UUID, error) {
	f := s.fence()
	if f.YieldsTo == uuid.Nil {
		return uuid.Nil, nil
	}
	if other := s.others[f.YieldsTo]; !force && other != nil && other.Open > 0 && now.Sub(other.last) <= validity {
		return uuid.Nil, fmt.Errorf("%w: cluster %s, with node %s at %s, is accepting events: "+
			"stop all its nodes and retry after %s, or use force to let both logs accept events",
			oncelog.ErrRefused, other.Log, other.Node.Name, other.Node.Addr, validity)
	}
	s.setFence(now, datadir.Fence{Log: f.Log, Despite: f.YieldsTo})
	// Without this fence, the other log would win again whenever it starts first.
	own := s.in.Self
	s.setFence(now, datadir.Fence{
		Log: f.YieldsTo, YieldsTo: own.Log, Rule: ruleFenced,
		ClusterName: own.ClusterName, Node: own.Node, URL: own.URL, Shared: f.Shared,
	})
	return f.YieldsTo, nil
}

func fenceFor(own, other Report, rule int) datadir.Fence {
	return datadir.Fence{
		Log: own.Log, YieldsTo: other.Log, Rule: rule, ClusterName: own.ClusterName,
		Node: other.Node, URL: other.URL, Shared: shared(own, other),
	}
}

// setFence replaces the fence of the log f.Log.
func (s *State) setFence(now time.Time, f datadir.Fence) {
	// The higher epoch lets this fence win against every copy of the old one.
	f.Epoch = fenceOf(s.Facts.Fences, f.Log, "").Epoch + 1
	f.At = now.UTC().Truncate(time.Second)
	s.Facts.Fences = mergeFences(s.in.Self.Log, s.Facts.Fences, []datadir.Fence{f})
}

// sortedIDs returns the logs in a fixed order, so that the same input always has the same result.
func sortedIDs(logs map[uuid.UUID]*sighting) []uuid.UUID {
	return slices.SortedFunc(maps.Keys(logs), func(a, b uuid.UUID) int { return bytes.Compare(a[:], b[:]) })
}
