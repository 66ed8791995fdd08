package consensus

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/transport"
)

const (
	// takeoverTimeout limits one request to another voter, and one dial to the leader.
	takeoverTimeout = 200 * time.Millisecond
	// takeoverPause is the pause before the voters are asked a second time. The pause doubles each
	// time, up to takeoverMaxPause.
	takeoverPause    = 5 * time.Millisecond
	takeoverMaxPause = 40 * time.Millisecond
	// silenceChecks is how often the leader's silence is checked within the heartbeat timeout.
	silenceChecks = 10
)

// lostLeader is a leader that a voter considers lost, and the term in which it led.
type lostLeader struct {
	Leader uuid.UUID `json:"leader"`
	Term   uint64    `json:"term"`
}

// lossReport is a voter's response about a lostLeader. If Lost is true, the voter has lost the
// leader too, and Term and Index are the position of the voter's last entry.
type lossReport struct {
	Lost  bool   `json:"lost"`
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
	// Regressed means that the voter's votes are restricted (regression.go).
	Regressed bool `json:"regressed,omitempty"`
	// TooSlow means that the voter's disk is too slow for an election (reelection.go).
	TooSlow bool `json:"too_slow,omitempty"`
}

// watchLeader starts an election as soon as the voters agree that the leader is lost, until ctx
// ends. Without it, each voter would wait for a random timeout of Raft.
//
// A voter considers the leader lost when it has been silent for the heartbeat timeout, or as soon
// as its process has ended: the kernel then closes its connections, and its port refuses new ones.
// The voter asks the other voters whether they have lost the leader too. If a quorum has, the voter
// with the longest log starts an election. If several logs are equally long, the voter with the
// lowest id does.
//
// Starting an election too early is always safe, because Raft's votes decide it. Raft's own
// timeouts still apply if the voters don't agree.
//
// A silent leader counts as lost only after two checks in a row. After a pause of this node, the
// first check may be wrong, but the leader's messages arrive before the second one.
func (g *Group) watchLeader(ctx context.Context) {
	for wasSilent := false; ; {
		// Sleep until the silence could be long enough. Once it is, the minimum prevents a busy loop.
		untilCheck := max(g.config.Timing.Heartbeat-g.Silence(), g.config.Timing.Heartbeat/silenceChecks)
		select {
		case <-g.config.Streams.Gone: // for any node; takeOver checks whether it was the leader
			g.takeOver(ctx)
		case <-time.After(untilCheck):
			silent := g.Silence() >= g.config.Timing.Heartbeat
			if wasSilent && silent {
				g.takeOver(ctx)
			}
			wasSilent = silent
		case <-ctx.Done():
			return
		}
	}
}

// takeOver keeps asking the other voters until this node has started an election, there is another
// leader, or the leader is back. It gives up after the heartbeat timeout.
func (g *Group) takeOver(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, g.config.Timing.Heartbeat)
	defer cancel()
	lost, isLost := g.lostLeader()
	// The voters notice the loss at slightly different times, so the first round may find no quorum.
	for pause := takeoverPause; isLost; pause = min(2*pause, takeoverMaxPause) {
		best := g.isBestCandidate(ctx, lost)
		// Asking takes time. An election would now depose a leader that has returned, or was just
		// elected.
		if now, still := g.lostLeader(); !still || now != lost {
			return
		}
		if best {
			why := oncelog.LeaderEnded
			if g.config.Streams.Connected(lost.Leader) {
				why = oncelog.LeaderSilent
			}
			g.Logger.Info("the leader is lost: standing for election",
				"leader", lost.Leader.String(), "term", lost.Term,
				"silent", g.Silence().Round(time.Millisecond).String())
			g.Transport.startElection(ctx, Candidacy{Term: lost.Term + 1, Why: why})
			return
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// lostLeader returns the leader that this node follows, and reports whether that leader may be
// lost.
func (g *Group) lostLeader() (lostLeader, bool) {
	term := g.CurrentTerm()
	leader, known, _ := g.Leader()
	follows := known && leader != g.Self && g.State() == raft.Follower
	isLost := follows && (!g.config.Streams.Connected(leader) || g.Silence() >= g.config.Timing.Heartbeat)
	return lostLeader{Leader: leader, Term: term}, isLost
}

// isBestCandidate asks the other voters, and reports whether this node should start an election.
func (g *Group) isBestCandidate(ctx context.Context, lost lostLeader) bool {
	voters := g.Voters()
	own := g.report(ctx, lost)
	if !own.Lost || !slices.Contains(voters, g.Self) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, takeoverTimeout)
	defer cancel()
	reports := g.askVoters(ctx, voters, lost)
	reports[g.Self] = own
	return bestCandidate(reports, len(voters)) == g.Self
}

// askVoters returns the reports of the voters that respond before ctx ends, except for this node and the lost leader.
func (g *Group) askVoters(ctx context.Context, voters []uuid.UUID, lost lostLeader) map[uuid.UUID]lossReport {
	reports := make(map[uuid.UUID]lossReport)
	var asking sync.WaitGroup
	var mu sync.Mutex // guards reports
	for _, id := range voters {
		// Asking a paused leader would make each round last the whole timeout.
		if id == g.Self || id == lost.Leader {
			continue
		}
		asking.Go(func() {
			var r lossReport
			if err := g.config.Client.PostJSON(ctx, id, rpc.MethodLostLeader, lost, &r); err == nil {
				mu.Lock()
				defer mu.Unlock()
				reports[id] = r
			}
		})
	}
	asking.Wait()
	return reports
}

// bestCandidate returns the voter that should start an election, or uuid.Nil if less than a quorum
// of the voters have lost the leader. It prefers the longest log, because a voter rejects
// candidates whose log ends before its own.
func bestCandidate(reports map[uuid.UUID]lossReport, voters int) (best uuid.UUID) {
	agreed := 0
	for id, r := range reports {
		if !r.Lost {
			continue
		}
		b := reports[best]
		// The lowest id breaks a tie, so that all nodes choose the same candidate.
		order := cmp.Or(cmp.Compare(r.Term, b.Term), cmp.Compare(r.Index, b.Index), bytes.Compare(best[:], id[:]))
		agreed++
		if isFirst := agreed == 1; isFirst || order > 0 {
			best = id
		}
	}
	if agreed < voters/2+1 {
		return uuid.Nil
	}
	return best
}

// ServeLostLeader serves MethodLostLeader.
func (g *Group) ServeLostLeader(ctx context.Context, body []byte) rpc.Reply {
	report := func(ctx context.Context, lost lostLeader) (lossReport, error) {
		r := g.report(ctx, lost)
		r.Regressed = g.isRegressed()
		r.TooSlow = g.votesTooSlowly()
		return r, nil
	}
	return rpc.HandleJSON(report)(ctx, body)
}

// report returns whether this node has lost a leader too, and if so, the position of its own last
// entry. If the leader's process has ended, that position is final: a stream counts as open until
// all of its requests have been handled, so no more entries of that leader can arrive.
func (g *Group) report(ctx context.Context, lost lostLeader) lossReport {
	leader, known, _ := g.Leader()
	// If this node knows another leader or term, agreeing could start an election against a healthy
	// leader.
	replaced := known && leader != lost.Leader || g.CurrentTerm() != lost.Term
	if replaced {
		return lossReport{}
	}
	// A leader that was heard recently is only lost if its process has ended.
	heard := g.Silence() < g.config.Timing.Heartbeat
	if heard && (g.config.Streams.Connected(lost.Leader) || !g.processEnded(ctx, lost.Leader)) {
		return lossReport{}
	}
	last, err := g.Log.LastEntry()
	return lossReport{Lost: err == nil, Term: last.Term, Index: last.Index}
}

// processEnded dials a node to find out whether its process has ended.
func (g *Group) processEnded(ctx context.Context, id uuid.UUID) bool {
	ctx, cancel := context.WithTimeout(ctx, takeoverTimeout)
	defer cancel()
	conn, err := g.config.Dial(ctx, id, transport.KindCalls)
	if err == nil {
		_ = conn.Close()
	}
	return transport.ProcessEnded(err)
}
