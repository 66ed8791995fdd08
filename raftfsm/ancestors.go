package raftfsm

import (
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
)

// A cluster gets a new id when its log may lack acknowledged events: when it's restored from a
// backup ([Refound]), and when the surviving nodes continue without a majority ([Successor]). So
// nodes of the old cluster can't take part in the new one, and a reader can check whether the log
// still contains the last event that it read.

// ErrForeignLog means that the log belongs to another cluster than the state.
var ErrForeignLog = errors.New("the log belongs to another cluster")

// Ancestor is a cluster that another cluster descends from.
type Ancestor struct {
	Cluster uuid.UUID
	// Events is the position of the last event that both clusters have. After it, their events
	// differ.
	Events uint64
}

// Successor returns the id of the cluster that the servers in c form when they continue without the
// other members of the cluster old. It depends only on old and the servers' ids, so all of them
// compute the same id.
func Successor(old uuid.UUID, c raft.Configuration) uuid.UUID {
	ids := make([]string, len(c.Servers))
	for i, s := range c.Servers {
		ids[i] = string(s.ID)
	}
	slices.Sort(ids)
	return uuid.NewSHA1(old, fmt.Append(nil, ids))
}

// open applies the first command of a leader, which contains the id of its cluster. If the id has
// changed because the cluster was recovered (see [Successor]), open returns the previous id as
// parent. Otherwise, parent is uuid.Nil.
func (m *machine) open(cluster uuid.UUID) (parent uuid.UUID, err error) {
	switch m.cluster {
	case cluster:
		return uuid.Nil, nil
	case uuid.Nil:
		m.cluster = cluster
		m.timeline = timeline{{}} // there are no events yet
		m.change(metaTimeline, encodeList(m.timeline))
		return uuid.Nil, nil
	}
	if c, _ := m.configuration.decode(); cluster != Successor(m.cluster, c) {
		return uuid.Nil, fmt.Errorf("%w: %s, not %s", ErrForeignLog, cluster, m.cluster)
	}
	parent = m.cluster
	m.cluster = cluster
	m.repeatsClaims = true
	return parent, nil
}

// ancestors are kept forever. There's one for each disaster. The store has them as encodeList returns
// them.
type ancestors []Ancestor

func (a ancestors) with(cluster uuid.UUID, events uint64) ancestors {
	return append(slices.Clone(a), Ancestor{Cluster: cluster, Events: events})
}

// Ancestors returns the clusters that this cluster descends from, the latest one last.
func (f *FSM) Ancestors() []Ancestor { return f.shown.Load().ancestors }

// RepeatsClaims reports whether the next claim could get a number that another worker already has. That can happen
// after surviving nodes continue without a majority, because they may lack the last claims of the old cluster. The
// leader then puts a [SkipClaims] before the next claim.
//
// The new cluster's [KindOpen] can't skip the numbers itself, because earlier versions applied that kind without
// skipping any, and a replay of their logs must reach the same state.
func (f *FSM) RepeatsClaims() bool { return f.shown.Load().repeatsClaims }
