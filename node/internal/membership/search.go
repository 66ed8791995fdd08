package membership

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/lineage"
	"github.com/oncelog/oncelog/node/rpc"
)

// Two logs are related if a restore or a recovery has made one from the other, or both from a third. A log is
// open once it accepts events, and fenced if it has yielded to a related log. Package lineage has the rules.

const (
	// lookInterval is how often a node searches for related logs. A log that starts waits for
	// [lineage.OpenDelay] before it opens, and must get this node's call during that time.
	lookInterval = lineage.OpenDelay / 2
	// meetTimeout limits a call to another log. A node that starts waits until this long after its
	// start for nodes that are too busy to respond.
	meetTimeout = 3 * time.Second
	// openingInterval is how often a node asks the members while it has a leader, but the log isn't
	// open yet.
	openingInterval = 100 * time.Millisecond
)

// Run searches for related logs until ctx ends. No round waits for the one before it, because a
// single machine that hangs would otherwise delay the calls to all others.
func (g *Guard) Run(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	var nextLook time.Time
	for {
		_, hasLeader, leaderChanged := g.Group.Leader()
		own := g.Decide()
		if !time.Now().Before(nextLook) {
			nextLook = time.Now().Add(UntilNext(lookInterval))
			calls.Go(func() { g.look(ctx, own) })
		}
		g.askBackups(ctx, &calls)
		pause := time.Until(nextLook)
		// Clients wait until the log is open, and the regular round of Cluster.Ask comes only once a second.
		// There is no hurry if Err reports that a related log keeps this one from opening.
		isOpening := hasLeader && own.Open == 0 && g.Err(oncelog.ErrUnavailable) == nil
		if isOpening {
			pause = min(pause, openingInterval)
			if g.Temporary {
				pause = min(pause, temporaryInterval)
			}
			for _, id := range g.peers() {
				calls.Go(func() { g.ask(ctx, id) })
			}
		}
		select {
		case <-leaderChanged:
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// peers returns the nodes that know whether the log is open or fenced: the voters, for the leader,
// and the leader, for all others.
func (g *Guard) peers() []uuid.UUID {
	if leader, _, _ := g.Group.Leader(); leader != g.Group.Self {
		return []uuid.UUID{leader}
	}
	return slices.DeleteFunc(g.Group.Voters(), func(id uuid.UUID) bool { return id == g.Group.Self })
}

// ask asks a member for its status. Unlike the rounds of [Cluster.Ask], it doesn't rely on gossip.
func (g *Guard) ask(ctx context.Context, id uuid.UUID) {
	asked := time.Now()
	if err := g.Hear(asked, statuses(ctx, g.Client, []uuid.UUID{id}, 2*consensus.RoundTimeout)); err != nil {
		g.Fail(err)
	}
}

// look sends this node's report to all addresses where another log could be.
func (g *Guard) look(ctx context.Context, own lineage.Report) {
	ctx, cancel := context.WithTimeout(ctx, meetTimeout)
	defer cancel()
	addrs, begin := g.addrs(own), time.Now()
	var busy atomic.Bool
	var asking sync.WaitGroup
	for _, addr := range addrs {
		asking.Go(func() {
			var other lineage.Report
			if err := callAt(ctx, g.Dialer, addr, uuid.Nil, rpc.MethodMeet, own, &other); err != nil {
				other = lineage.Report{}
				// The dial times out before meetTimeout, even if a node is there and only too busy.
				// If a starting log overlooked that node, both logs could accept events.
				isStarting := begin.Sub(g.Started) < meetTimeout
				failedSlowly := time.Since(begin) >= statusTimeout
				if isStarting && failedSlowly && g.Dialer.Listens(ctx, addr, statusTimeout) {
					busy.Store(true)
				}
			} else {
				g.meet(ctx, other)
			}
			isResponder := func(m datadir.Founder) bool { return m.ID == other.Node.ID && m.Addr == addr }
			isMember := slices.ContainsFunc(own.Members, isResponder)
			if isMember && other.Log == own.Log {
				// After a restart, gossip only knows the addresses in --join, and those machines
				// may have been replaced.
				g.Gossip.Introduce(other.GossipAddr)
			}
			g.noteStray(addr, other, isMember && other.Log != own.Log)
		})
	}
	asking.Wait()
	g.update(func(time.Time) {
		// A starting log may only open after it has looked. One complete round is enough for that.
		g.looked = g.looked || !busy.Load()
		// No call would ever replace the report from an address that is no longer searched.
		maps.DeleteFunc(g.strays, func(addr string, _ lineage.Report) bool { return !slices.Contains(addrs, addr) })
	})
}

// noteStray records whether the member at an address belongs to another log.
func (g *Guard) noteStray(addr string, r lineage.Report, isStray bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.strays == nil {
		g.strays = make(map[string]lineage.Report)
	}
	delete(g.strays, addr)
	if isStray {
		g.strays[addr] = r
	}
}

// strayMembers returns the last reports of members that now belong to another log.
func (g *Guard) strayMembers() []lineage.Report {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Values(g.strays))
}

// addrs returns the addresses of members, of former members and of nodes of other logs, except
// those where gossip sees a member.
func (g *Guard) addrs(own lineage.Report) []string {
	addrs := slices.Clone(g.Dir.Identity().Former)
	for _, f := range g.Gossip.Foreign() {
		if f.ClusterName == own.ClusterName {
			addrs = append(addrs, f.RaftAddr)
		}
	}
	g.mu.Lock()
	for _, other := range g.state.Related(time.Now()) {
		addrs = append(addrs, other.Node.Addr)
	}
	g.mu.Unlock()
	skipped := []string{g.Addr, ""} // "" is the address of a node that hasn't reported one
	for _, member := range own.Members {
		// If a member has come back at another address, a restored log may have taken its old one.
		addrs = append(addrs, member.Addr)
		if m, ok := g.Gossip.Lookup(member.ID.String()); ok && m.Status == oncelog.Alive {
			skipped = append(skipped, m.RaftAddr)
		}
	}
	slices.Sort(addrs)
	return slices.DeleteFunc(slices.Compact(addrs), func(addr string) bool { return slices.Contains(skipped, addr) })
}

// joins reports whether one of the Join addresses is addr.
func (g *Guard) joins(ctx context.Context, addr string) bool {
	host, port, _ := net.SplitHostPort(addr)
	for _, join := range g.Join {
		joinHost, joinPort, _ := net.SplitHostPort(join)
		if joinPort != port {
			continue
		}
		if joinHost == host {
			return true
		}
		// --join may have a host name where the other node reports an IP address.
		ctx, cancel := context.WithTimeout(ctx, statusTimeout)
		ips, _ := net.DefaultResolver.LookupHost(ctx, joinHost)
		cancel()
		if slices.Contains(ips, host) {
			return true
		}
	}
	return false
}
