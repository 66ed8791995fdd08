package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

// status shows each node's own view, so that a node that is cut off visibly falls behind.
func (s *session) status(ctx context.Context) error {
	voters := s.nodes.Voters(ctx, s.connected()...)
	t := s.console.NewTable("node", "state", "events", "duplicates", "web page")
	for _, n := range s.nodes.Nodes() {
		state, stats := s.stateOf(ctx, n)
		if state == "follower" && !slices.Contains(voters, n.Name()) {
			state = "stand-by"
		}
		if s.slow[n] {
			state += ", slow"
		}
		var events, duplicates any
		if stats != nil {
			events, duplicates = console.Number(stats.Unique), console.Number(stats.Duplicates)
		}
		t.AppendRow([]any{n.Name(), state, events, duplicates, n.PageURL()})
	}
	t.Render()
	s.printVoters(voters)
	s.console.Print("%s", &s.load)
	return nil
}

// stateOf describes a node. It also returns the node's statistics, or nil if the node doesn't respond.
func (s *session) stateOf(ctx context.Context, n *cluster.Node) (string, *oncelog.Stats) {
	if s.frozen[n] {
		return "frozen", nil
	}
	if s.isDown(n) {
		return "down", nil
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	stats, err := n.Client().Stats(ctx, oncelog.Stale)
	switch {
	case err != nil:
		return "no response", nil
	case s.cut[n]:
		return "cut off", &stats
	case stats.Leader == "":
		return "has no leader", &stats
	case stats.Leader == n.Name():
		return "leader", &stats
	}
	return "follower", &stats
}
