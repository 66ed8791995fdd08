package cluster

import (
	"context"
	"fmt"
	"strings"
)

// diagnosisLines is how many lines of each node's output a diagnosis shows.
const diagnosisLines = 5

// Diagnose describes each node for people to read: whether it's running and ready, how it sees the
// cluster, and the end of its output.
func (c *Cluster) Diagnose(ctx context.Context) string {
	var b strings.Builder
	for _, n := range c.Nodes() {
		fmt.Fprintf(&b, "%s, %s, %s\n", n, n.URL(), n.condition())
		if n.Alive() {
			readiness := "ready"
			if err := n.ready(ctx); err != nil {
				readiness = err.Error()
			}
			fmt.Fprintf(&b, "  readyz   %s\n", readiness)
			fmt.Fprintf(&b, "  cluster  %s\n", n.view(ctx))
		}
		for _, line := range n.LogTail(diagnosisLines) {
			fmt.Fprintf(&b, "  log      %s\n", line)
		}
	}
	return strings.TrimRight(b.String(), "\n")
}

func (n *Node) condition() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.current == nil:
		return "never started"
	case n.current.running() && n.paused:
		return "paused"
	case n.current.running():
		return "alive"
	case n.current.stopped:
		return "stopped"
	default:
		return fmt.Sprintf("ended: %v", endOf(n.current))
	}
}

func (n *Node) view(ctx context.Context) string {
	view, err := n.cluster(ctx)
	if err != nil {
		return err.Error()
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s, term %d, leader %q", view.ID, view.Term, view.Leader)
	for _, m := range view.Nodes {
		fmt.Fprintf(&b, "; %s %s %s at %d, lag %d", m.Name, m.Role, m.Status, m.AppliedIndex, m.Lag)
	}
	return b.String()
}
