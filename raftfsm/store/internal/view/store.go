package view

import (
	"time"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// Store is all that a reader can ask of the store. Its methods are safe for concurrent use. Those that return an
// error borrow the database, so their caller must not have borrowed it.
type Store interface {
	// Borrow returns the live database, or an [oncelog.ErrClosed]. No snapshot can replace the database until Return is
	// called, so return it within milliseconds, and before you call code that may block.
	Borrow() (*DB, error)
	Return()

	// LockState returns the state after the last commit. It's valid until UnlockState, and commits wait until then.
	// Don't call any other method in between.
	LockState() State
	UnlockState()
	// LastID, Horizon and TopicID each return one part of that state.
	LastID() uint64
	Horizon() *Horizon
	TopicID(name []byte) uint32

	// FindKey returns the id that the dedup key of an event_id has, even if the event is gone. The id is 0 if there is
	// no such key, or if the event was refused.
	FindKey(topic uint32, eventID string) (id uint64, isRefused bool, err error)
	// KeyHorizon returns the time before which a topic's keys may have expired, or zero. It covers every key that an
	// earlier FindKey has missed.
	KeyHorizon(topic uint32) (time.Time, error)
	// RemovedTimes returns when a topic's removed events happened.
	RemovedTimes(topic uint32) (layout.RemovedTimes, error)
	// ChainAfter returns a hash that identifies all events up to the end of an event's block.
	ChainAfter(id uint64) (layout.Chain, error)

	// MayHaveRuns reports whether the store's version allows a [layout.Run].
	MayHaveRuns() bool
	// Rewrites tells a search of the time index when its entries are replaced.
	Rewrites() *Rewrites
}

// State is what the store has in memory about its events. A reader must not modify it.
type State struct {
	// LastID is the id of the newest event.
	LastID  uint64
	Horizon *Horizon
	// Topics has each topic at the index that is its id, and TopicIDs maps names to ids.
	Topics   []layout.Topic
	TopicIDs map[string]uint32
	Allowed  *AllowedTopics
}
