package store

import (
	"time"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// readOnly implements [view.Store], which documents its methods.
type readOnly struct{ s *Store }

func (v readOnly) Borrow() (*view.DB, error) {
	gen, err := v.s.borrow()
	if err != nil {
		return nil, err
	}
	return gen.blocks, nil
}

func (v readOnly) Return() { v.s.giveBack() }

func (v readOnly) LockState() view.State      { return v.s.lockState() }
func (v readOnly) UnlockState()               { v.s.unlockState() }
func (v readOnly) LastID() uint64             { return v.s.LastID() }
func (v readOnly) Horizon() *view.Horizon     { return v.s.currentHorizon() }
func (v readOnly) TopicID(name []byte) uint32 { return v.s.idOfTopic(name) }
func (v readOnly) MayHaveRuns() bool          { return v.s.UsesEras() }
func (v readOnly) Rewrites() *view.Rewrites   { return v.s.rewrites }

func (v readOnly) ChainAfter(id uint64) (layout.Chain, error) { return v.s.chainAfter(id) }

func (v readOnly) FindKey(topic uint32, eventID string) (id uint64, isRefused bool, err error) {
	gen, err := v.s.borrow()
	if err != nil {
		return 0, false, err
	}
	defer v.Return()
	t, _ := v.s.topicAt(topic)
	key, err := getFromEras(gen.db, t.Eras.Numbers(topic), []byte(eventID))
	// The key of a refused event has a mark in place of an id.
	if key.IsRefused() {
		return 0, true, err
	}
	return key.ID, false, err
}

func (v readOnly) KeyHorizon(topic uint32) (time.Time, error) {
	t, _ := v.s.topicAt(topic)
	if !t.Eras.IsDivided() {
		return time.Time{}, nil
	}
	if _, err := v.s.borrow(); err != nil {
		return time.Time{}, err
	}
	defer v.Return()
	// A drop deletes its keys a moment before it shows its horizon.
	v.s.metering.awaitWrite()
	return v.s.KeyHorizon(t.Name), nil
}

func (v readOnly) RemovedTimes(topic uint32) (layout.RemovedTimes, error) {
	gen, err := v.s.borrow()
	if err != nil {
		return layout.RemovedTimes{}, err
	}
	defer v.Return()
	t, _ := v.s.topicAt(topic)
	return readRemovedTimes(gen.db, gen.blocks, topic, &t)
}
