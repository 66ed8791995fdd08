package monitor

import (
	"context"
	"iter"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/health"
	"github.com/oncelog/oncelog/node/internal/membership"
)

const (
	// interval is the time between two frames. It drops to hurry while a change is in progress.
	interval = time.Second
	hurry    = 250 * time.Millisecond
	// awayTime is how long a node must have been silent for that, and its return, to be reported.
	awayTime = 900 * time.Millisecond
	// An outage is logged after outageTime, and then every outageInterval.
	outageTime     = 5 * time.Second
	outageInterval = time.Minute
)

// Config contains everything that a monitor needs from its node.
type Config struct {
	// Self is the node's id, and Name its name.
	Self uuid.UUID
	Name string
	// Ask returns the status of all nodes that respond, including this one.
	Ask func(context.Context) map[uuid.UUID]membership.Status
	// Cluster returns the cluster as this node knows it now, including the nodes' responses. asked
	// is the time of the latest responses.
	Cluster func(asked time.Time, answers map[uuid.UUID]membership.Answer) oncelog.Cluster
	// Stats returns this node's statistics with the largest topics only, and the total number of
	// topics.
	Stats func() (oncelog.Stats, int)
	// Troubled returns the consumers that are stuck or have dead letters, for the health of a frame. It may be nil.
	Troubled func() []oncelog.Consumer
	// LeaderChanged returns a channel that is closed at the next change of leader.
	LeaderChanged func() <-chan struct{}
	// MembersChanged receives a value after gossip has seen a change.
	MembersChanged <-chan struct{}
	// Outvoted permanently stops the node. It is called with a log entry at which a majority of the
	// voters agrees on a digest that differs from this node's.
	Outvoted func(entry uint64)
	// OnNewLeader is called after each change of leader, with the time that events had to wait for
	// the new leader.
	OnNewLeader func(gap time.Duration)
	Logger      *slog.Logger
}

// Monitor watches the cluster. Its methods may be called from any goroutine.
type Monitor struct {
	Config

	// Only Run uses these fields.
	leader    leaderWatch
	agreement agreement
	sampler   sampler
	// away maps the nodes that don't respond to their silence. returning contains the nodes
	// that were away and still have to catch up.
	away      map[uuid.UUID]silence
	returning map[uuid.UUID]bool
	// outageDue is when tellOutage logs next, or zero while there is a leader.
	outageDue time.Time
	// hasSecondLog is set while tellSecondLog has nothing new to say.
	hasSecondLog bool

	// asked makes Run contact the nodes immediately.
	asked chan struct{}

	// mu guards the fields below. made is closed when the next frame is ready, and then replaced.
	mu   sync.Mutex
	made chan struct{}
	// frame is the last frame, without changes, or nil before the first one. answers contains the
	// responses that frame is based on. Neither is ever modified.
	frame *oncelog.Frame
	// began is when the requests for frame were sent.
	began   time.Time
	answers map[uuid.UUID]membership.Answer
	history history
}

// New returns a monitor. It has no information until Run is called.
func New(c Config) *Monitor {
	return &Monitor{
		Config: c, sampler: sampler{before: make(map[uuid.UUID]membership.Answer)},
		away: make(map[uuid.UUID]silence), returning: make(map[uuid.UUID]bool),
		asked: make(chan struct{}, 1), made: make(chan struct{}),
	}
}

// Run creates frames until ctx ends: one at each full second, and additional ones when the leader
// or the members change, a node catches up or someone calls View.
func (m *Monitor) Run(ctx context.Context) {
	for {
		changed := m.LeaderChanged()
		wait := m.look(ctx)
		select {
		case <-time.After(wait):
		case <-changed:
		case <-m.MembersChanged:
		case <-m.asked:
		case <-ctx.Done():
			return
		}
	}
}

// look asks the nodes and creates a frame. It returns the time until the next one.
func (m *Monitor) look(ctx context.Context) time.Duration {
	began := time.Now()
	statuses := m.Ask(ctx)
	if ctx.Err() != nil {
		return 0
	}
	// The API shows milliseconds, so truncate the time to make comparisons give the same result
	// there.
	at := time.Now().Truncate(time.Millisecond)
	answers := maps.Clone(m.answers)
	if answers == nil {
		answers = make(map[uuid.UUID]membership.Answer)
	}
	for id, s := range statuses {
		answers[id] = membership.Answer{Status: s, At: at}
	}
	f := &oncelog.Frame{At: at, Node: m.Name, Cluster: m.Cluster(at, answers)}
	if wait := m.leader.electing(at, f.Cluster.Leader); wait > 0 {
		return wait
	}
	m.forget(f.Cluster.Nodes, answers)
	changes := m.leader.look(at, &f.Cluster, statuses)
	changes = append(changes, m.returns(at, f.Cluster.Nodes)...)
	m.compare(statuses, &f.Cluster)
	f.Stats, f.TopicCount = m.Stats()
	f.Sample = m.sampler.sample(at, &f.Cluster, statuses)
	f.AgreedIndex = m.agreement.agreed
	f.AgreedEvents = m.agreement.events
	f.Differences = m.agreement.differences
	f.Differ = m.agreement.agreed < m.agreement.compared // the digests differed at the last comparison
	if m.Troubled != nil {
		f.Consumers = m.Troubled()
	}
	f.Cluster.Health = health.Of(f)
	m.tell(changes)
	m.tellOutage(f)
	m.tellSecondLog(f.Cluster.SecondLog)
	m.publish(f, began, answers, changes)

	untilNext := membership.UntilNext(interval)
	if m.leader.pending != nil || len(m.returning) > 0 {
		return min(untilNext, hurry)
	}
	return untilNext
}

// forget removes the information about nodes that no longer exist.
func (m *Monitor) forget(nodes []oncelog.Member, answers map[uuid.UUID]membership.Answer) {
	there := make(map[string]bool)
	for _, n := range nodes {
		there[n.ID] = true
	}
	maps.DeleteFunc(answers, func(id uuid.UUID, _ membership.Answer) bool { return !there[id.String()] })
	maps.DeleteFunc(m.sampler.before, func(id uuid.UUID, _ membership.Answer) bool { return !there[id.String()] })
	maps.DeleteFunc(m.away, func(id uuid.UUID, _ silence) bool { return !there[id.String()] })
	maps.DeleteFunc(m.returning, func(id uuid.UUID, _ bool) bool { return !there[id.String()] })
}

// silence describes a node that doesn't respond.
type silence struct {
	since    time.Time
	reported bool
}

// returns detects nodes that fall silent or respond again, and returning nodes that have caught up.
func (m *Monitor) returns(at time.Time, nodes []oncelog.Member) (changes []oncelog.Change) {
	for _, n := range nodes {
		id, _ := uuid.Parse(n.ID)
		away, wasAway := m.away[id]
		switch {
		case !n.SeenAt.Equal(at):
			if !wasAway && !n.SeenAt.IsZero() {
				m.away[id] = silence{since: at}
			}
			if wasAway && !away.reported && at.Sub(away.since) >= awayTime {
				changes = append(changes, oncelog.Change{At: at, What: oncelog.NodeAway, Name: n.Name})
				m.away[id] = silence{since: away.since, reported: true}
				delete(m.returning, id)
			}
			continue
		case wasAway:
			delete(m.away, id)
			if at.Sub(away.since) >= awayTime {
				changes = append(changes, oncelog.Change{At: at, What: oncelog.NodeBack, Name: n.Name, Behind: n.Lag})
				m.returning[id] = !n.Level
			}
		}
		if m.returning[id] && n.Level {
			changes = append(changes, oncelog.Change{At: at, What: oncelog.NodeLevel, Name: n.Name})
		}
		if n.Level {
			delete(m.returning, id)
		}
	}
	return changes
}

// compare compares the digests of the nodes that responded.
func (m *Monitor) compare(statuses map[uuid.UUID]membership.Status, cluster *oncelog.Cluster) {
	own := statuses[m.Self]
	if !m.agreement.compare(ofCluster(own.Cluster, statuses)) {
		return
	}
	var events, others []any
	for id, s := range statuses {
		if d, ok := digestAt(s, m.agreement.compared); ok {
			events = append(events, id.String(), d.Hash)
			others = append(others, id.String(), d.Others)
		}
	}
	m.Logger.Error("the copies are not identical: run oncelog verify, and stop the node that is alone with its digest",
		"index", m.agreement.compared, slog.Group("digests", events...), slog.Group("others", others...))
	voters := ofCluster(own.Cluster, votersOf(cluster, statuses))
	if outvoted(voters, own, m.agreement.compared, cluster.Voters) {
		m.Outvoted(m.agreement.compared)
	}
}

// tell logs changes of leader, and tells the node.
func (m *Monitor) tell(changes []oncelog.Change) {
	for _, c := range changes {
		if c.What == oncelog.LeaderChanged {
			m.OnNewLeader(c.Gap)
			m.Logger.Info("leader changed", attributesOf(&c)...)
		}
	}
}

// tellSecondLog logs a warning about another log once, because an embedded node may have no API to show it.
func (m *Monitor) tellSecondLog(warning string) {
	if warning != "" && !m.hasSecondLog {
		m.Logger.Error("two logs accept events that should be in one", "other", warning)
	}
	m.hasSecondLog = warning != ""
}

// tellOutage logs which voters a cluster without a leader needs. If the votes move, nobody else can know that, and
// a load balancer doesn't pass requests for the status to nodes that aren't ready.
func (m *Monitor) tellOutage(f *oncelog.Frame) {
	c := &f.Cluster
	switch {
	case c.Leader != "" || c.Voters == 0 || c.MaxVoters == 0:
		m.outageDue = time.Time{}
	case m.outageDue.IsZero():
		m.outageDue = f.At.Add(outageTime)
	case !f.At.Before(m.outageDue):
		m.outageDue = f.At.Add(outageInterval)
		m.Logger.Warn("this node is waiting for a majority of the voters", "status", c.Health.Text, "advice", c.Health.Advice)
	}
}

// attributesOf describes a change of leader. Without a measured gap, clients may still be waiting at a node
// that doesn't respond, so it doesn't claim a gap of 0.
func attributesOf(c *oncelog.Change) []any {
	all := []any{"from", c.From, "to", c.To, "term", c.Term}
	if c.Gap == 0 {
		return append(all, "why", string(c.Why))
	}
	return append(all, "gap", c.Gap.Round(time.Millisecond).String(), "why", string(c.Why), "gap_at", c.Name)
}

func (m *Monitor) publish(
	f *oncelog.Frame, began time.Time, answers map[uuid.UUID]membership.Answer, changes []oncelog.Change,
) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.frame = f
	m.began = began
	m.answers = answers
	m.history.add(f.Sample, changes)
	close(m.made)
	m.made = make(chan struct{})
}

// Frame returns the last frame, without changes. It waits for the first one until ctx ends.
func (m *Monitor) Frame(ctx context.Context) (oncelog.Frame, error) {
	for {
		m.mu.Lock()
		f, made := m.frame, m.made
		m.mu.Unlock()
		if f != nil {
			return *f, nil
		}
		select {
		case <-made:
		case <-ctx.Done():
			return oncelog.Frame{}, context.Cause(ctx)
		}
	}
}

// refresh requests a new frame and waits for it. It stops waiting early enough that an ongoing
// election can't make the frame report a missing leader.
func (m *Monitor) refresh(ctx context.Context) {
	begin := time.Now()
	ctx, cancel := context.WithTimeout(ctx, electionTime/2)
	defer cancel()
	for {
		m.mu.Lock()
		began, made := m.began, m.made
		m.mu.Unlock()
		if !began.Before(begin) {
			return
		}
		select {
		case m.asked <- struct{}{}:
		default: // a request is already pending
		}
		select {
		case <-made:
		case <-ctx.Done():
			return
		}
	}
}

// Answers returns the last status that each node has reported. The caller must not modify it.
func (m *Monitor) Answers() map[uuid.UUID]membership.Answer {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.answers
}

// Absent returns the stand-bys and the non-voting members that didn't respond for the last frame.
func (m *Monitor) Absent() map[uuid.UUID]oncelog.Member {
	m.mu.Lock()
	f := m.frame
	m.mu.Unlock()
	if f == nil {
		return nil
	}
	absent, _ := health.Absent(&f.Cluster)
	byID := make(map[uuid.UUID]oncelog.Member)
	for _, member := range absent {
		id, _ := uuid.Parse(member.ID)
		byID[id] = member
	}
	return byID
}

// View returns the current state of the cluster: the leader and the members as this node knows
// them, and each member's progress. For nodes that don't respond quickly enough, it uses the last
// frame. It also uses the last frame's health while a leader is being elected.
func (m *Monitor) View(ctx context.Context) (oncelog.Cluster, error) {
	m.refresh(ctx)
	f, err := m.Frame(ctx)
	if err != nil {
		return oncelog.Cluster{}, err
	}
	m.mu.Lock()
	f, answers := *m.frame, m.answers
	m.mu.Unlock()
	summary := f.Cluster.Health
	f.Cluster = m.Cluster(f.At, answers)
	if f.Cluster.Leader != "" {
		if f.Stats.Unique == 0 {
			// The first events may have arrived since the last frame.
			f.Stats, f.TopicCount = m.Stats()
		}
		summary = health.Of(&f)
	}
	f.Cluster.Health = summary
	return f.Cluster, nil
}

// Watch returns the history, followed by the last frame and each new frame until ctx ends. A reader
// that is slower than the frames skips to the newest one, which then contains all changes since the
// reader's previous frame.
func (m *Monitor) Watch(ctx context.Context) (oncelog.History, iter.Seq[oncelog.Frame]) {
	m.mu.Lock()
	defer m.mu.Unlock()
	told := m.history.told
	past := oncelog.History{Samples: append([]oncelog.Sample(nil), m.history.samples...), Changes: m.history.since(0)}
	return past, func(yield func(oncelog.Frame) bool) {
		var last *oncelog.Frame
		for ctx.Err() == nil {
			m.mu.Lock()
			f, made := m.frame, m.made
			changes := m.history.since(told)
			told = m.history.told
			m.mu.Unlock()
			if f != last {
				last = f
				next := *f
				next.Changes = changes
				if !yield(next) {
					return
				}
			}
			select {
			case <-made:
			case <-ctx.Done():
			}
		}
	}
}
