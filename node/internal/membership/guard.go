package membership

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/gossip"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/lineage"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/transport"
)

// Guard keeps this node's log from accepting events while a related log continues instead. Package
// lineage decides. The guard gathers its input (see search.go), and stores its facts.
type Guard struct {
	Dir    *datadir.Dir
	Group  *consensus.Group
	Gossip *gossip.Gossip
	// Client calls the members. Dialer connects to other nodes without naming this node's cluster,
	// so that nodes of other clusters respond, too.
	Client *rpc.Client
	Dialer *transport.Dialer
	// Addr and URL are this node's addresses for other nodes and for clients. Join contains the
	// addresses it was told to join.
	Addr, URL string
	Join      []string
	// Calls is the Raft port, which notices if another cluster expects a member at this address.
	Calls *transport.Listener
	// Started is when the node opened its Raft port.
	Started time.Time
	// Temporary is passed on in [lineage.Input].
	Temporary bool
	// FindSuccessor, if set, asks the backups for a log that continues instead of this one. The result may be zero.
	FindSuccessor func(context.Context) lineage.Successor
	// LeftOut, if set, returns [datadir.Origin.LeftOut] for a log. It must not block.
	LeftOut func(log uuid.UUID) uint64
	// Fail stops the node with an error.
	Fail   func(error)
	Logger *slog.Logger

	// mu guards the fields below. It's held while facts are written to disk, so that nobody acts on
	// a fact that a crash would undo.
	mu    sync.Mutex
	state lineage.State
	// saveErr is set if facts couldn't be written to disk. It stays set, so that a retry isn't
	// confirmed either while the node stops.
	saveErr error
	// begun is set when the log first accepts events, and stays set.
	begun bool
	// looked is set when a round of calls has ended, and no node was too busy to respond.
	looked bool
	// askedIn and answeredIn are the terms of the last call of FindSuccessor and of its result, or 0 once the log is open.
	askedIn, answeredIn uint64
	// openedIn is what OpenedIn returns. wasFenced is set from a fence until the log is open again.
	openedIn  uint64
	wasFenced bool
	// writing counts the commands that are on their way into the log.
	writing int
	// strays maps the addresses of members that now belong to another log to their last reports.
	strays map[string]lineage.Report
	// serving is what Serving returns, or nil before the next call. stopServing ends it.
	serving     context.Context
	stopServing context.CancelCauseFunc
}

// blockedError is an error of a kind, without the kind's own text, which would blame a missing quorum.
type blockedError struct {
	kind   error
	reason string
}

func (r blockedError) Error() string { return r.reason }
func (r blockedError) Unwrap() error { return r.kind }

const starting = "the log is starting, and the node is still looking for another log with the same events"

// Err returns nil, or an error of the given kind that explains why another log prevents this one
// from accepting events.
func (g *Guard) Err(kind error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	// A log that is only starting isn't an error here: the leader rejects its batches (see BeginWrite), and
	// the proposer retries them, so publishers just wait.
	return g.check(kind, true)
}

// MayAccept is like Err, but also returns an error while the log is starting.
func (g *Guard) MayAccept(kind error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.check(kind, g.state.IsOpen())
}

// MayPromise returns an error if this node must not acknowledge events before they are stored. That
// is the case until this log has accepted events once. Until then, another log may continue
// instead, and the acknowledged events would be lost.
func (g *Guard) MayPromise(kind error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.check(kind, g.begun)
}

// check returns the error for a log that another one holds back, or that hasn't started. The
// caller must hold mu.
func (g *Guard) check(kind error, started bool) error {
	switch {
	// This comes first, because a blocked log isn't open either, and "starting" would tell people to wait.
	case g.state.Blocked != "":
		return blockedError{kind, g.state.Blocked}
	case !started:
		return blockedError{kind, starting}
	}
	return nil
}

// Serving returns a context that ends when [Guard.Err] begins to return an error. Its cause is that
// error, as an oncelog.ErrUnavailable.
func (g *Guard) Serving() context.Context {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.serving == nil {
		g.serving, g.stopServing = context.WithCancelCause(context.Background())
	}
	// If the log is already blocked, the context must end now, not at the next step. endServing then
	// clears the field.
	serving := g.serving
	g.endServing()
	return serving
}

// endServing ends the context of Serving if the log is blocked. The next call of Serving gets a
// new one, because the log can accept events again. The caller must hold mu.
func (g *Guard) endServing() {
	if err := g.check(oncelog.ErrUnavailable, true); err != nil && g.serving != nil {
		g.stopServing(err)
		g.serving = nil
	}
}

// IsFenced reports whether the log has yielded to another one.
func (g *Guard) IsFenced() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.IsFenced()
}

// Overruled returns the log instead of which a person has let this one continue, or uuid.Nil.
func (g *Guard) Overruled() uuid.UUID {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Overruled()
}

// OpenedIn returns the term when this node last let the log start to accept events, or 0. That only counts after
// the node's own start, or after a fence.
func (g *Guard) OpenedIn() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.openedIn
}

// askBackups calls FindSuccessor in the background, once for each leader of a log that isn't open. An earlier result
// could be days old by the time that the log has a majority.
func (g *Guard) askBackups(ctx context.Context, calls *sync.WaitGroup) {
	term, notLeader := g.Group.Leads()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.FindSuccessor == nil || notLeader != nil || g.state.IsOpen() || g.askedIn == term {
		return
	}
	g.askedIn = term
	calls.Go(func() {
		successor := g.FindSuccessor(ctx)
		g.update(func(time.Time) {
			if ctx.Err() == nil && g.askedIn == term {
				g.answeredIn = term
				g.state.Supersede(successor)
			}
		})
	})
}

// Await waits while the log starts. It returns an oncelog.ErrUnavailable if another log continues
// instead, or when ctx ends: what a client reads here could otherwise contradict what it has read
// there.
func (g *Guard) Await(ctx context.Context) error {
	for {
		err := g.MayAccept(oncelog.ErrUnavailable)
		// Waiting only helps while the log is starting. A blocked log usually stays blocked until a person
		// acts.
		if err == nil || g.Err(err) != nil {
			return err
		}
		if !sleep.For(ctx, rpc.RetryPause) {
			return err
		}
	}
}

// BeginWrite returns an oncelog.ErrNotApplied unless the log accepts events. Otherwise, the leader
// can append a command, and must call EndWrite before it acknowledges the command.
func (g *Guard) BeginWrite() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	err := g.check(oncelog.ErrNotApplied, g.state.IsOpen())
	if err == nil {
		// A restored log without events of its own yields. This command may be its first event, which the
		// store doesn't show yet, so that rule must wait.
		g.writing++
	}
	return err
}

// EndWrite ends what BeginWrite began. If a restored or recovered log has just stored its first
// event, EndWrite puts that fact on disk.
func (g *Guard) EndWrite() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.writing--
	// The next regular step could come after the acknowledgment. A crash in between could make the log
	// look unused, so it would yield despite an acknowledged event. Later writes skip this step, because
	// the fact never changes.
	if facts := g.state.Facts; len(facts.Origins) > 0 && facts.Diverged == uuid.Nil {
		g.step()
	}
}

// Lift lets a fenced log continue. See [lineage.State.Lift].
func (g *Guard) Lift(force bool) (yieldedTo uuid.UUID, err error) {
	g.update(func(now time.Time) { yieldedTo, err = g.state.Lift(now, force) })
	return yieldedTo, err
}

// Serve serves MethodMeet.
func (g *Guard) Serve(ctx context.Context, other lineage.Report) (lineage.Report, error) {
	return g.meet(ctx, other), nil
}

// meet records a report of another log. It returns this node's report after the decision.
func (g *Guard) meet(ctx context.Context, other lineage.Report) lineage.Report {
	// This may look up host names, so it must not run under mu, which every write needs.
	joins := other.Log != g.Dir.Identity().ClusterID && g.joins(ctx, other.GossipAddr)
	return g.update(func(now time.Time) { g.state.Meet(now, other, joins) })
}

// Tell adds to this node's status what the other nodes of its log need to know (see Hear), or those that would found
// a log with it.
func (g *Guard) Tell(s *Status) {
	identity := g.Dir.Identity()
	s.Former = identity.Former
	if identity.ClusterID == uuid.Nil {
		s.Hesitation = hesitation(g.Gossip)
	}
	_, hasLeader, _ := g.Group.Leader()
	g.mu.Lock()
	defer g.mu.Unlock()
	now, facts := time.Now(), g.state.Facts
	s.Facts = &facts
	s.OtherLogs = g.state.Related(now)
	s.SecondLog = g.state.Warning
	own := g.state.Report(now)
	s.YieldsTo = own.YieldsTo
	// A node that hears Open takes it as a sign of a leader. Nodes without a leader would otherwise keep
	// each other's log open, although a restored log may have replaced it.
	if hasLeader {
		s.Open = own.Open
	}
}

// Hear processes what the other nodes of this log know. asked is when the requests were sent.
func (g *Guard) Hear(asked time.Time, answers map[uuid.UUID]Status) error {
	log := g.Dir.Identity().ClusterID
	for id, s := range answers {
		// Only facts about the same log may be merged. Nodes that have no log yet all have the nil id,
		// which doesn't make them peers.
		if s.Cluster != log || log == uuid.Nil {
			continue
		}
		peer := lineage.Peer{ID: id, Facts: s.Facts, Events: s.Stored, Open: s.Open, Related: s.OtherLogs}
		g.update(func(time.Time) { g.state.Hear(asked, log, peer) })
		// A node that joined after a recovery or restore must also know where the old machines may
		// return.
		if err := g.Dir.Remember(s.Former); err != nil {
			return err
		}
	}
	return nil
}

// Decide decides now, with what the node already knows. It returns this node's report.
func (g *Guard) Decide() lineage.Report { return g.update(func(time.Time) {}) }

// update changes the state, and decides again. It returns this node's report.
func (g *Guard) update(change func(now time.Time)) lineage.Report {
	g.mu.Lock()
	defer g.mu.Unlock()
	change(time.Now())
	if g.Group.Raft != nil { // CheckMember hears the other nodes before Raft starts
		g.step()
	}
	return g.state.Report(time.Now())
}

// step decides, and stores new facts. The caller must hold mu.
func (g *Guard) step() {
	in := g.gather()
	wasBlocked := g.state.Blocked != ""
	now := time.Now()
	g.state.Step(now, in)
	// A log also opens again after a few seconds without a leader, but nobody has chosen it then.
	if g.state.Opened().Equal(now) && (!g.begun || g.wasFenced) {
		g.openedIn, _ = g.Group.Leads()
	}
	g.wasFenced = g.state.IsFenced() || g.wasFenced && !g.state.IsOpen()
	if g.state.IsOpen() {
		g.begun = true
		g.askedIn, g.answeredIn = 0, 0 // after a pause, the log starts again in the same term
	}
	// Steps are frequent, and each update syncs a file while writes wait for mu.
	if facts := g.state.Facts; !facts.Equal(in.Stored) {
		if err := g.Dir.Update(func(s *datadir.Identity) { s.Lineage = facts }); err != nil {
			g.saveErr = err
			// If the node kept running, it would report a fence that a restart forgets.
			g.Fail(err)
		}
	}
	g.endServing()
	switch isBlocked := g.state.Blocked != ""; {
	case isBlocked && !wasBlocked:
		g.Logger.Error("no events are accepted", "reason", g.state.Blocked)
	case wasBlocked && !isBlocked:
		g.Logger.Warn("no other log continues instead of this one anymore")
	}
}

// CheckSaved returns an error if a change, such as that of Lift, Dismiss or EndWrite, may be missing on disk.
func (g *Guard) CheckSaved() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.saveErr != nil {
		return fmt.Errorf("the node couldn't save the change, and is stopping; repair its disk and try again: %w", g.saveErr)
	}
	return nil
}

// gather collects the input for a step. The caller must hold mu.
func (g *Guard) gather() lineage.Input {
	own := g.Dir.Identity()
	leader, hasLeader, _ := g.Group.Leader()
	// Read the events after the leadership, and the origins after the cluster. Otherwise, events or
	// origins from just before a change could count as complete.
	term, notLeader := g.Group.Leads()
	in := lineage.Input{
		Stored: own.Lineage, Recovered: own.Recovered, Partial: g.Group.FSM.Cluster() != own.ClusterID,
		Leader: leader, Voters: g.Group.Voters(), Writing: g.writing > 0, Temporary: g.Temporary,
		// The timeout keeps a node that never responds from blocking the start forever.
		Looked: g.looked || time.Since(g.Started) >= meetTimeout,
	}
	if g.FindSuccessor != nil && notLeader == nil && g.answeredIn != term {
		in.Looked = false
	}
	in.Self = g.stored(own)
	in.Self.Led = hasLeader
	in.Self.Current = notLeader == nil
	in.Self.GossipAddr = g.Gossip.AdvertisedAddr()
	// If another log expects its member here, this node may have lost its disk and founded a second
	// log.
	if call := g.Calls.Mistaken(); time.Since(call.At) < callTTL {
		in.Caller = call.Cluster
	}
	return in
}

// stored returns the part of this node's report that needs neither Raft nor gossip.
func (g *Guard) stored(own datadir.Identity) lineage.Report {
	r := lineage.Report{
		Log: own.ClusterID, ClusterName: own.ClusterName, URL: g.URL,
		Node:    datadir.Founder{ID: own.NodeID, Name: own.Name, Addr: g.Addr},
		Members: founders(g.Group.Members()), Events: g.Group.Store.Progress().Unique,
	}
	for _, a := range g.Group.FSM.Ancestors() {
		origin := datadir.Origin{Log: a.Cluster, Last: a.Events}
		if g.LeftOut != nil {
			origin.LeftOut = g.LeftOut(a.Cluster)
		}
		r.Origins = append(r.Origins, origin)
	}
	for _, c := range g.Group.FSM.ManualChanges() {
		r.Changes = append(r.Changes, datadir.Change{
			Log: c.Log, Index: c.Index, At: c.At, Text: c.Text, Position: c.Position,
		})
	}
	return r
}

// founders lists a configuration's members for a report. Despite the type's name, they needn't have
// founded the cluster.
func founders(c raft.Configuration) (nodes []datadir.Founder) {
	for _, s := range c.Servers {
		name, addr := transport.NameIn(s.Address), transport.HostPort(s.Address)
		nodes = append(nodes, datadir.Founder{ID: serverID(s), Name: name, Addr: addr})
	}
	return nodes
}
