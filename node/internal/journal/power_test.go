package journal_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/internal/journal"
)

// simulation does to a journal what Raft and a node do, at random.
type simulation struct {
	t      *testing.T
	random *rand.Rand
	*machine
	journal *journal.Journal
	// acknowledged is the log that the last operation has left. intended is the log after the current one.
	acknowledged, intended []*raft.Log
	// term grows whenever entries are dropped, so that an old record differs from its successor.
	term, next uint64
	operation  string
	// isMoving is set during a move in the background, when Raft can append.
	isMoving bool
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	t.Helper()
	s := &simulation{t: t, random: rand.New(rand.NewPCG(seed, 0)), machine: newMachine(), term: 1, next: 1}
	s.journal = s.open(t)
	return s
}

// step runs a random operation.
func (s *simulation) step() error {
	operations := []struct {
		name   string
		weight int
		run    func() error
	}{
		{"small write", 30, func() error { return s.write(1+s.random.IntN(3), 3000) }},
		{"large write", 2, func() error { return s.write(2, 8*pageBytes) }},
		{"move", 2, s.move},
		{"start", 8, s.journal.Start},
		{"head's truncation", 2, s.truncateHead},
		{"tail's truncation", 1, s.truncateTail},
		{"snapshot", 1, s.installSnapshot},
		{"purge", 1, s.journal.Drain},
		{"stop", 1, s.restart},
		{"crash", 1, s.crash},
	}
	for {
		if o := operations[s.random.IntN(len(operations))]; s.random.IntN(30) < o.weight {
			s.operation = o.name
			return o.run()
		}
	}
}

// change runs an operation that leaves the given log.
func (s *simulation) change(log []*raft.Log, operation func() error) error {
	s.intended = log
	if err := operation(); err != nil {
		return err
	}
	s.acknowledged = log
	return nil
}

func (s *simulation) write(count, maxSize int) error {
	var entries []*raft.Log
	for range count {
		entries = append(entries, entry(s.next, s.term, s.random.IntN(maxSize)))
		s.next++
	}
	return s.change(slices.Concat(s.acknowledged, entries), func() error { return s.journal.StoreLogs(entries) })
}

func (s *simulation) move() error {
	s.isMoving = true
	defer func() { s.isMoving = false }()
	return s.journal.Move()
}

// truncate keeps the entries from one position in the log up to another.
func (s *simulation) truncate(keepFrom, keepTo int, from, to uint64) error {
	return s.change(s.acknowledged[keepFrom:keepTo], func() error { return s.journal.DeleteRange(from, to) })
}

func (s *simulation) truncateHead() error {
	if len(s.acknowledged) < 2 {
		return nil
	}
	keepFrom := 1 + s.random.IntN(len(s.acknowledged)-1)
	return s.truncate(keepFrom, len(s.acknowledged), 0, s.acknowledged[keepFrom-1].Index)
}

func (s *simulation) truncateTail() error {
	if len(s.acknowledged) == 0 {
		return nil
	}
	keepTo, last := max(0, len(s.acknowledged)-1-s.random.IntN(6)), s.next-1
	s.term, s.next = s.term+1, s.acknowledged[keepTo].Index
	return s.truncate(0, keepTo, s.next, last)
}

// installSnapshot drops the whole log, which then continues at a later index.
func (s *simulation) installSnapshot() error {
	last := s.next - 1
	s.term, s.next = s.term+1, s.next+uint64(s.random.IntN(3))
	return s.truncate(0, 0, 0, last)
}

func (s *simulation) restart() error {
	// A node that runs has drained the file of an earlier crash.
	if err := s.journal.Start(); err != nil {
		return err
	}
	if err := s.journal.Close(); err != nil {
		return err
	}
	require.False(s.t, s.announced, "an earlier version can take over after a stop")
	return s.reopen()
}

// crash ends the process, which loses nothing that was written. The next operation finds the file.
func (s *simulation) crash() error {
	s.journal.Abandon()
	return errors.Join(s.journal.Close(), s.reopen())
}

func (s *simulation) reopen() (err error) {
	s.journal, err = journal.Open(s.config())
	return err
}

// requireRecovers checks what a power loss has left. With depth above 0, the power also fails again at each step
// of the recovery.
func (s *simulation) requireRecovers(m *machine, when string, depth int) {
	isRight := func(log []*raft.Log) bool { return isSameLog(log, s.acknowledged) || isSameLog(log, s.intended) }
	if !m.announced {
		require.True(s.t, isRight(m.store.all()), "an earlier version would find another log %s", when)
		require.Nil(s.t, m.file(), "an earlier version's erasures would miss the file %s", when)
	}
	m.before = func(step string) error {
		if depth > 0 {
			s.requireRecovers(m.afterPowerLoss(s.random), when+", and before the recovery could "+step, depth-1)
		}
		return nil
	}
	reader, err := journal.Open(m.config())
	require.NoError(s.t, err, when)
	verified := readAll(s.t, reader)

	recovered := readAll(s.t, m.open(s.t))
	require.Empty(s.t, m.lost, "a power loss was taken for damage %s", when)
	require.True(s.t, isRight(recovered), "the log is wrong %s", when)
	require.True(s.t, isSameLog(recovered, verified), "a reader finds another log than a start %s", when)
	require.True(s.t, isSameLog(recovered, m.store.all()), "the store lacks entries %s", when)
	require.False(s.t, m.announced, when)
	require.Nil(s.t, m.file(), when)
}

// The power fails before each step that changes the disk, with several mixes of old and new sectors. The log
// must then be exactly the one before or after the operation in progress: nothing that was acknowledged is
// lost, and nothing that was dropped returns.
func TestPowerLossAtEachStep(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	seen := make(map[string]bool)
	for seed := range uint64(max(3, testenv.Cases(6))) { // three seeds reach each step that is required below
		s := newSimulation(t, seed)
		failPower := func(step string) {
			seen[s.operation+": "+step] = true
			mixes := 1
			if s.disk.Unsynced() {
				mixes = 4
			}
			when := fmt.Sprintf("with seed %d, in a %s, before the step %q", seed, s.operation, step)
			for range mixes {
				s.requireRecovers(s.afterPowerLoss(s.random), when, s.random.IntN(5)/4)
			}
		}
		s.before = func(step string) error {
			failPower(step)
			// Raft appends during a move. With fewer entries in the file than this, it needn't wait for space.
			if s.isMoving && step == "store entries" && len(s.acknowledged)-len(s.store.all()) < pages/2 {
				s.operation = "write during a move"
				return s.write(1, 100)
			}
			return nil
		}
		for range 200 {
			require.NoError(t, s.step())
			failPower("return")
			require.True(t, isSameLog(s.acknowledged, readAll(t, s.journal)), "readers see one log")
		}
	}
	for _, step := range []string{
		"small write: sync", "small write: store entries", "large write: store entries", "move: store entries",
		"write during a move: sync", "start: sync the new name", "start: store the generation",
		"head's truncation: store entries", "tail's truncation: sync the removal", "snapshot: sync the removal",
		"purge: remove", "stop: store entries", "stop: sync the removal", "stop: announce",
	} {
		require.True(t, seen[step], "the power never failed at %q", step)
	}
}

// One step fails. The node then stops, and Raft may try another write before that.
func TestAFailedStepLosesNothing(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	broken := errors.New("input/output error")
	for seed := range uint64(testenv.Cases(300)) {
		s := newSimulation(t, seed)
		left, failed := 1+s.random.IntN(120), ""
		s.before = func(step string) error {
			if left--; left != 0 {
				return nil
			}
			failed = step
			return broken
		}
		var err error
		for err == nil {
			err = s.step()
		}
		require.ErrorIs(t, err, broken)
		when := fmt.Sprintf("with seed %d, after the step %q has failed in a %s", seed, failed, s.operation)
		if len(s.acknowledged) > 0 && s.operation != "stop" {
			s.next, s.term = s.acknowledged[len(s.acknowledged)-1].Index+1, s.term+1
			intended := s.intended
			if s.write(1, []int{3000, 16 * pageBytes}[seed%2]) != nil {
				s.intended = intended
			}
		}
		s.requireRecovers(s.afterPowerLoss(s.random), when, 0)
		_ = s.journal.Close() // it drains the journal if it can
		s.requireRecovers(s.afterPowerLoss(s.random), when+", and the node has stopped", 0)
	}
}
