package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/cluster"
)

// minNodes is how many voters a cluster keeps, even if some of them are gone.
const minNodes = 3

// add starts a new node, and waits until it's ready.
func (s *session) add(ctx context.Context) error {
	if _, err := s.leader(ctx); err != nil {
		return err
	}
	n, err := s.nodes.Add()
	if errors.Is(err, cluster.ErrPortInUse) {
		return clusterError("", err)
	}
	if err != nil {
		return err
	}
	s.leaders.watch(ctx, n)
	if err := n.Start(); err != nil {
		return err
	}
	if err := s.updateLinks(ctx); err != nil {
		return err
	}
	if err := s.nodes.Await(ctx, n.Name()+" to be ready", n.Client().Ready); err != nil {
		return err
	}
	// The load's client only knows the earlier nodes, which may all be retired soon.
	if s.load.isOn() {
		s.load.stop()
		if err := s.startLoad(ctx); err != nil {
			return err
		}
	}
	s.console.Print("%s has joined, at %s", n.Name(), n.PageURL())
	return nil
}

// updateLinks extends the links, with their faults, to a node that has just started.
func (s *session) updateLinks(ctx context.Context) error {
	if s.links == nil {
		return nil
	}
	links, err := s.nodes.Links(ctx)
	if err != nil {
		return err
	}
	s.links = links
	for n := range s.cut {
		s.silence(n)
	}
	for n := range s.slow {
		s.links.Delay(n, slowTrip/2)
	}
	return nil
}

// retire stops a node permanently. The other nodes only see an ordinary stop.
func (s *session) retire(ctx context.Context, n *cluster.Node) error {
	if len(s.nodes.Nodes()) <= minNodes {
		return errors.New(`three nodes must remain, or the vote has nowhere to go; type "add" first`)
	}
	// Nobody could bring a retired voter back.
	others := slices.DeleteFunc(s.connected(), func(other *cluster.Node) bool { return other == n })
	if !s.nodes.HasMajority(ctx, others...) {
		return fmt.Errorf(`the other voters would have no majority without %s; type "heal" first`, n.Name())
	}
	s.leaders.forget(n)
	delete(s.frozen, n) // Retire resumes the node first
	delete(s.cut, n)
	delete(s.slow, n)
	if s.lastLeader == n {
		s.lastLeader = nil
	}
	if err := s.nodes.Retire(ctx, n); err != nil {
		return err
	}
	s.console.Print("%s has stopped, and won't return", n.Name())
	if err := s.announceLeader(ctx); err != nil {
		return err
	}
	voters := s.nodes.Voters(ctx, others...)
	s.printVoters(voters)
	if slices.Contains(voters, n.Name()) {
		s.console.Print("%s still has its vote; with max-voters, a running node takes it over in a few seconds", n.Name())
	}
	return nil
}

func (s *session) printVoters(names []string) {
	switch last := len(names) - 1; {
	case last == 0:
		s.console.Print("%s votes", names[0])
	case last > 0:
		s.console.Print("%s and %s vote", strings.Join(names[:last], ", "), names[last])
	}
}

func namesOf(nodes []*cluster.Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name())
	}
	return names
}
