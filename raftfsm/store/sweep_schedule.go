package store

import (
	"time"

	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// The node sweeps the store and cuts its Raft log in daily rounds. The store only keeps the time of the next one.

// NextRound returns what [Store.SetNextRound] has saved, or 0. A snapshot brings its sender's value.
func (s *Store) NextRound() (time.Duration, error) {
	gen, err := s.borrow()
	if err != nil {
		return 0, err
	}
	defer s.giveBack()
	at, err := view.ReadNumber(gen.db, nextRoundKey())
	return time.Duration(at) * time.Millisecond, err
}

// SetNextRound durably saves the log's own time at which the next round is due. It isn't part of the digest.
func (s *Store) SetNextRound(at time.Duration) error {
	gen, err := s.retain()
	if err != nil {
		return err
	}
	defer s.drop(gen)
	if err := s.checkFailed(); err != nil {
		return err
	}
	write := func() (none struct{}, err error) {
		return none, gen.db.SetNumber(nextRoundKey(), uint64(at.Milliseconds()))
	}
	if _, err := awaitIn(s, gen, write); err != nil {
		return err
	}
	return s.flushAll(gen)
}
