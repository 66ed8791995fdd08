package lineage

import (
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/node/datadir"
)

// Successor is a log that continues instead of this one in the backups, and has events that this one lacks.
type Successor struct {
	Log uuid.UUID
	// Shared is the last position that both logs have in common.
	Shared uint64
	// Changes has the index of the last manual change that the successor has from each log.
	Changes map[uuid.UUID]uint64
}

// Supersede makes the log yield to a successor instead of opening. It has no effect if the log turns out to be open
// already, or if a person has let it continue instead of that successor.
func (s *State) Supersede(by Successor) { s.successor = by }

// Overruled returns the log instead of which a person has let this one continue, or uuid.Nil.
func (s *State) Overruled() uuid.UUID { return s.fence().Despite }

// open lets the log accept events, unless it has a successor.
func (s *State) open(now time.Time, own Report) {
	by := s.successor
	isOverruled := s.Overruled() == by.Log || fenceOf(s.Facts.Fences, by.Log, own.ClusterName).YieldsTo == own.Log
	if by.Log == uuid.Nil || isOverruled {
		s.opened = now
		return
	}
	s.setFence(now, datadir.Fence{
		Log: own.Log, YieldsTo: by.Log, Rule: ruleBackups, ClusterName: own.ClusterName, Shared: by.Shared,
	})
	s.Facts.Lost, s.Facts.Settled = mergeChanges(s.Facts, datadir.Lineage{Settled: sharedChanges(own, by.Changes)})
	s.Blocked = advice(own, s.fence())
}
