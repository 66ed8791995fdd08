package catchup

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/part"
)

const (
	// interval is the time between two decisions.
	interval = time.Second
	// reportPatience is how long a node that has installed a copy waits to hear that the backups have reached its new
	// log. It covers several rounds of the backups, or an election.
	reportPatience = time.Minute
	// standByPatience is how long the entries for a silent stand-by are kept. That covers a restart, and after it,
	// the stand-by was most likely scaled away. It doesn't apply to a non-voting member, whose copy may have a long way.
	standByPatience = 10 * time.Minute
)

// Tracker tells the truncation of the Raft log what the other members and the backups still need.
type Tracker struct {
	Group   *consensus.Group
	Cluster part.Cluster
	Disk    *membership.DiskGuard
	// Dir is the node's data directory.
	Dir string
	// MaxBytes is the most disk space for the entries that a member needs.
	MaxBytes int64
	// Backup returns the entry after which the backups continue, or 0.
	Backup func() uint64
	Logger *slog.Logger

	// atStart is the log's first entry when the node started.
	atStart uint64
	// saved is what the file of absent members contains.
	saved map[uuid.UUID]progress

	// mu guards members. The map is replaced, never modified.
	mu      sync.Mutex
	members map[uuid.UUID]member
}

// member is what a tracker knows about another member.
type member struct {
	progress
	// isGuess is set if this node has no record of the member's progress.
	isGuess  bool
	isAbsent bool
	// needsCopy is set once the log has dropped an entry that the member needs.
	needsCopy bool
	// objection is why the tracker stopped keeping the member's entries, or "".
	objection string
	// silentSince is when this node first missed the member as a stand-by. It's zero for all others.
	silentSince time.Time
}

// isScaledAway reports whether the member is a stand-by that is no longer expected back.
func (m member) isScaledAway() bool {
	return !m.silentSince.IsZero() && time.Since(m.silentSince) >= standByPatience
}

// Start makes the first decision. Call it before the log is truncated.
func (t *Tracker) Start() {
	t.atStart, _ = t.Group.Log.FirstIndex() // after an error, the log has stopped the node
	t.saved = loadAbsent(t.Dir)
	t.Group.Truncation.Keep(t.decide())
}

// Run keeps deciding, and returns unused disk space, until ctx ends.
func (t *Tracker) Run(ctx context.Context) {
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { t.shrink(ctx) })
	for sleep.For(ctx, membership.UntilNext(interval)) {
		keptBefore := t.keptFor()
		t.Group.Truncation.Keep(t.decide())
		if t.keptFor() < keptBefore { // a member's entries are now sent or dropped
			background.Go(func() { t.Group.Log.ReadAhead(ctx) })
		}
		t.saveAbsent()
	}
}

// keptFor counts the absent members whose entries are kept. Only Run's goroutine may call it.
func (t *Tracker) keptFor() (count int) {
	for _, m := range t.members {
		if m.isAbsent && !m.needsCopy && m.objection == "" {
			count++
		}
	}
	return count
}

// decide updates what the tracker knows about the members, and returns the first entry to keep.
func (t *Tracker) decide() uint64 {
	first, err := t.Group.Log.FirstIndex()
	if err != nil {
		return 0 // the log has stopped the node
	}
	answers, absent, current := t.Cluster.Answers(), t.Cluster.Absent(), sync.OnceValue(t.currentLimits)
	members := make(map[uuid.UUID]member)
	// Later entries stay until the next decision, because a member that is far behind now may need them by then.
	keepFrom := t.Group.Store.Applied().Index
	for id, name := range t.Cluster.Members() {
		if id == t.Group.Self {
			continue
		}
		m, before := t.observe(id, answers), t.member(id)
		from, canHelp := m.needs(first)
		m.needsCopy = !canHelp
		if absent[id].StandBy {
			m.silentSince = cmp.Or(before.silentSince, time.Now())
		}
		if m.isScaledAway() {
			m.objection = "it's a stand-by, and has been silent for too long"
		} else if canHelp {
			m.objection = t.objection(from, current)
		}
		if canHelp && m.objection == "" {
			keepFrom = min(keepFrom, from)
		}
		if m.isAbsent && !m.isGuess && !absent[id].StandBy && m.objection != "" && before.objection == "" {
			t.Logger.Warn("the entries for an absent member are no longer kept, so it will get a full copy",
				"node", name, "reason", m.objection)
		}
		members[id] = m
	}
	forBackups := func() limits { return current().forBackups() }
	if from := t.NeededForBackup(); from < keepFrom && t.objection(from, forBackups) == "" {
		keepFrom = from
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.members = members
	return keepFrom
}

// observe returns a member's latest progress.
func (t *Tracker) observe(id uuid.UUID, answers map[uuid.UUID]membership.Answer) member {
	if a, ok := answers[id]; ok {
		// This node's own answer is always from the latest round.
		return member{progress: progress{a.Applied, a.Last.Index}, isAbsent: !a.At.Equal(answers[t.Group.Self].At)}
	}
	if saved, ok := t.saved[id]; ok {
		return member{progress: saved, isAbsent: true}
	}
	// The member may need all that the log had at the start. If the guess followed the log's beginning, the
	// log would fill up again and again.
	return member{progress: progress{t.atStart, t.atStart}, isGuess: true, isAbsent: true}
}

// NeededForBackup returns the first entry that the backups need. It's math.MaxUint64 if they need none, or if
// the log has already dropped one of them.
func (t *Tracker) NeededForBackup() uint64 {
	after := t.Backup()
	first, _ := t.Group.Log.FirstIndex() // after an error, the log has stopped the node
	switch {
	case after == 0:
		return math.MaxUint64
	case after+1 >= first:
		return after
	// This node's report may be from before its absence. If it's elected, it needs the entry where the backups really
	// end, or it takes them for another history.
	case t.Group.HasInstalledWithin(reportPatience):
		return first
	}
	return math.MaxUint64
}

func (t *Tracker) currentLimits() limits {
	// After an error, a size is 0, and nothing is kept.
	free, _ := t.Disk.Free()
	store, _ := t.Group.Store.Size()
	return limits{
		setting: t.MaxBytes, free: int64(min(free, math.MaxInt64)), reserve: int64(t.Disk.Reserve), store: int64(store),
	}
}

// objection returns why the entries from an index onward aren't worth keeping, or "". It only calls current if
// it must, because that reads the disk.
func (t *Tracker) objection(from uint64, current func() limits) string {
	if !t.Group.Truncation.WouldDrop(from) {
		return "" // the log has them anyway
	}
	return current().objection(t.Group.Truncation.SizeFrom(from))
}

func (t *Tracker) member(id uuid.UUID) member {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.members[id]
}

// Applied returns an entry that a member has applied, even if it's been absent since before this node
// started. It returns 0 if there is no record of that.
func (t *Tracker) Applied(id uuid.UUID) uint64 {
	m := t.member(id)
	if m.isGuess {
		return 0
	}
	return m.Applied
}

// HasGivenUp reports whether a member is absent, and the log has already dropped entries that it needs. It's also
// true of a stand-by that is no longer expected back.
func (t *Tracker) HasGivenUp(id uuid.UUID) bool {
	m := t.member(id)
	// The member may have installed a copy since its last status.
	first, _ := t.Group.Log.FirstIndex() // after an error, the log has stopped the node
	hasCopy := t.Group.CopiedTo(id) >= max(first, 1)
	return m.isScaledAway() || m.isAbsent && m.needsCopy && !m.isGuess && !hasCopy
}

// Describe sets how each absent member of a cluster would catch up. The leader's log decides that.
func (t *Tracker) Describe(c *oncelog.Cluster, answers map[uuid.UUID]membership.Answer) {
	leader, _, _ := t.Group.Leader()
	first := answers[leader].First
	if first == 0 { // there is no leader, or its first entry is unknown
		return
	}
	for i, node := range c.Nodes {
		id, _ := uuid.Parse(node.ID)
		m := t.member(id)
		if !m.isAbsent || m.isGuess || node.SeenAt.Equal(answers[t.Group.Self].At) {
			continue
		}
		c.Nodes[i].CatchUp = oncelog.FromCopy
		if _, canHelp := m.needs(first); canHelp {
			c.Nodes[i].CatchUp = oncelog.FromLog
		}
	}
}
