package node

import (
	"context"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/internal/membership"
)

const (
	// servicesTimeout bounds the wait for other replicas' services.
	servicesTimeout = 20 * time.Second
	// signalSkew is how much later another replica may be told to stop.
	signalSkew       = time.Second
	servicesInterval = 50 * time.Millisecond
)

// awaitOtherServices waits while another service needs this node's vote to finish its work. Each node sets
// serviceDone before it asks, so two nodes can't both count on the other one to stay.
func (n *Node) awaitOtherServices() {
	ctx, cancel := context.WithTimeout(n.running, servicesTimeout)
	defer cancel()
	heard := make(heardPhases)
	for begun := time.Now(); ctx.Err() == nil; sleep.For(ctx, servicesInterval) {
		voters := n.group.Voters()
		if !slices.Contains(voters, n.group.Self) {
			return
		}
		isEarly := time.Since(begun) < signalSkew // before the round, which a silent node can hold up
		statuses := n.cluster.AskMembers(ctx)
		heard.update(statuses)
		isAwaited := heard.has(serviceStopping) || isEarly && heard.has(serviceRunning)
		if !isAwaited || majorityStays(voters, statuses) {
			return
		}
	}
}

// heardPhases has the last phase that each node has reported.
type heardPhases map[uuid.UUID]*heardPhase

type heardPhase struct {
	phase int32
	// missed counts the rounds since then.
	missed int
}

// update records a round. It only forgets a node after several rounds, because a busy one may miss some.
func (h heardPhases) update(statuses map[uuid.UUID]membership.Status) {
	const mostMissed = 2
	for id, heard := range h {
		heard.missed++
		if heard.missed > mostMissed {
			delete(h, id)
		}
	}
	for id, s := range statuses {
		h[id] = &heardPhase{phase: s.Service}
	}
}

func (h heardPhases) has(phase int32) bool {
	for _, heard := range h {
		if heard.phase == phase {
			return true
		}
	}
	return false
}

// majorityStays reports whether a majority of the voters responds, not counting those whose services are done.
func majorityStays(voters []uuid.UUID, statuses map[uuid.UUID]membership.Status) bool {
	staying := 0
	for _, id := range voters {
		if s, responds := statuses[id]; responds && s.Service != serviceDone {
			staying++
		}
	}
	return staying > len(voters)/2
}
