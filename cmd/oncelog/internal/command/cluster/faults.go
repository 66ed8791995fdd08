package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/cluster"
)

func (s *session) isDown(n *cluster.Node) bool { return !n.Alive() && !s.frozen[n] }

func downError(n *cluster.Node) error {
	return fmt.Errorf(`%s is down; type "start %[1]s" first`, n.Name())
}

func (s *session) kill(_ context.Context, n *cluster.Node) error {
	if s.isDown(n) {
		return downError(n)
	}
	if err := n.Kill(); err != nil {
		return err
	}
	delete(s.frozen, n)
	s.console.Print("%s was killed with kill -9", n.Name())
	return nil
}

func (s *session) stop(ctx context.Context, n *cluster.Node) error {
	if s.isDown(n) {
		return downError(n)
	}
	delete(s.frozen, n) // Stop resumes the node first
	if err := n.Stop(ctx); err != nil {
		return err
	}
	s.console.Print("%s has stopped", n.Name())
	return nil
}

func (s *session) freeze(_ context.Context, n *cluster.Node) error {
	if s.isDown(n) {
		return downError(n)
	}
	if err := n.Pause(); err != nil {
		return err
	}
	s.frozen[n] = true
	s.console.Print("%s is frozen", n.Name())
	return nil
}

// checkLinks returns an error if the cluster has no links that a command could change.
func (s *session) checkLinks(command string) error {
	if s.links == nil {
		return fmt.Errorf(`%s doesn't work in a cluster with a secret; try "freeze" instead`, command)
	}
	if len(s.nodes.Nodes()) == 1 {
		return fmt.Errorf("a cluster of one node has no links to %s", command)
	}
	return nil
}

func (s *session) cutOff(_ context.Context, n *cluster.Node) error {
	if err := s.checkLinks("cut"); err != nil {
		return err
	}
	s.silence(n)
	s.cut[n] = true
	s.console.Print("%s is cut off from the other nodes", n.Name())
	return nil
}

// silence drops a node's packets, as a broken network does. If it reset the connections, the others would report a
// dead process.
func (s *session) silence(n *cluster.Node) {
	for _, other := range s.nodes.Nodes() {
		if other != n {
			s.links.Silence(n, other)
			s.links.Silence(other, n)
		}
	}
}

func (s *session) start(_ context.Context, n *cluster.Node) error {
	if s.frozen[n] {
		s.resume(n)
	}
	if err := n.Start(); err != nil && !errors.Is(err, cluster.ErrRunning) {
		return err
	}
	if s.cut[n] {
		s.console.Print(`%s is running, but stays cut off until you type "heal"`, n.Name())
		return nil
	}
	s.console.Print("%s is running", n.Name())
	return nil
}

func (s *session) resume(n *cluster.Node) {
	_ = n.Continue() // it only fails if someone has killed the process
	delete(s.frozen, n)
}

func (s *session) resumeAll() {
	for n := range s.frozen {
		s.resume(n)
	}
}

func (s *session) heal(ctx context.Context) error {
	if s.links != nil {
		s.links.Heal()
	}
	clear(s.cut)
	clear(s.slow)
	s.resumeAll()
	if err := s.nodes.Start(ctx); err != nil {
		return err
	}
	s.console.Print("all nodes are running, connected and up to date")
	return s.announceLeader(ctx)
}
