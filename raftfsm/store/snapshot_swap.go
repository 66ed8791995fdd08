package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/durable"
)

// Incoming is a complete and verified snapshot on disk. It exists until [Store.Swap], Discard, or
// the next [Open] of the store.
type Incoming struct {
	store    *Store
	dir      string
	position RaftPosition
}

// Receive reads a complete stream from [Checkpoint.Reader] and writes it to disk next to the live
// state. It verifies the size and the checksum of every file. Then it reads the whole database and verifies
// its digest. If the snapshot is corrupted or incomplete, Receive returns an [oncelog.ErrCorrupt] that
// names the file, and removes what it wrote. The verification ends with ctx, and reports its progress (see
// [OnProgress]). ctx doesn't interrupt r.
func (s *Store) Receive(ctx context.Context, r io.Reader) (*Incoming, error) {
	i := &Incoming{store: s, dir: s.transientDir(incomingPrefix, 0)} // the sender may not have purged anything
	if err := i.receive(ctx, r); err != nil {
		return nil, errors.Join(fmt.Errorf("receive a snapshot: %w", err), i.Discard())
	}
	return i, nil
}

func (i *Incoming) receive(ctx context.Context, r io.Reader) error {
	s := i.store
	if err := s.checkFailed(); err != nil {
		return err
	}
	if err := s.fs.MkdirAll(i.dir, 0o700); err != nil {
		return err
	}
	if err := receiveFiles(s.fs, i.dir, s.opts.DiskReserve, r); err != nil {
		return err
	}
	if err := durable.Sync(s.fs.OpenDir(s.dir)); err != nil {
		return err
	}
	if err := i.verify(ctx, nil); err != nil {
		return i.blame(err, "the sender")
	}
	return nil
}

// verify reads the whole database, and sets the position. report is that of [Partial.Verify], or nil.
func (i *Incoming) verify(ctx context.Context, report func(share float64)) error {
	s := i.store
	db, err := s.openPebble(i.dir, s.readOnlyOptions())
	if err != nil {
		return err
	}
	if report != nil {
		ctx = onShare(ctx, db, report)
	}
	// The sender computes the stream's checksums from what it reads, so they match even if its files are
	// corrupted. Without this check, the damage would spread to this node.
	sum, err := verifyFiles(ctx, s.fs, i.dir, db, false)
	i.position = sum.applied.position
	return errors.Join(err, db.Close())
}

// blame rewords an error about files that have arrived intact. Their temporary path would point to
// this node's disk.
func (i *Incoming) blame(err error, suspect string) error {
	if !errors.Is(err, oncelog.ErrCorrupt) {
		return fmt.Errorf("%s: %w", i.dir, err)
	}
	return fmt.Errorf("the files arrived intact, so check %s: %w", suspect, relocate(err, i.dir, "store"))
}

// RaftPosition returns the position of the snapshot.
func (i *Incoming) RaftPosition() RaftPosition { return i.position }

// Discard removes the snapshot.
func (i *Incoming) Discard() error { return i.store.copies.remove(i.store.fs, i.dir) }

// Swap replaces the whole state with a received snapshot. Don't use i afterwards. No Write may be
// in progress. A crash at any step leaves either the old state or the new state. After an error,
// the old state stays live. But if it's unknown which of the two states is on disk, the store has
// failed.
func (s *Store) Swap(i *Incoming) error {
	s.adminMu.Lock()
	defer s.adminMu.Unlock()
	if err := s.checkFailed(); err != nil {
		return err
	}
	old, err := s.borrow()
	if err != nil {
		return err
	}
	// adminMu keeps old live, and replace waits for all borrowers.
	s.giveBack()
	next, sum, err := s.openReceived(i, old.number+1)
	if err != nil {
		return fmt.Errorf("swap in a snapshot: %w", err)
	}
	p := current{generation: next.number, durable: i.position}
	if err := writeCurrent(s.fs, s.dir, p); err != nil {
		// CURRENT may name either generation now, so a restart could lose further commits to either one.
		s.fail(fmt.Errorf("swap in a snapshot: %w", err))
		return errors.Join(s.failure, s.closeGeneration(next))
	}
	// The background tasks work on the old generation, which is about to be closed.
	s.stopBackground()
	index, err := s.indexer.Open(sum.horizon, sum.applied.Unique)
	if err != nil {
		// The files may have entries of events that the snapshot has purged.
		s.fail(fmt.Errorf("swap in a snapshot: %w", err))
		return errors.Join(s.failure, s.closeGeneration(next))
	}
	s.replace(next, sum)
	s.indexer.SetLive(index) // not earlier, or its files would be verified against the old generation
	// No commit announces the snapshot's events, so waiting readers would miss them until the next one.
	s.sleepers.wakeAll()
	s.startBackground()
	s.durable = p.durable
	// A long read may keep the old files, with erased events in them. Erasures stay pending until they are gone.
	s.copies.add(old.dir, 0)
	s.copies.forget(i.dir)
	old.isReplaced = true
	old.files.CloseAll() // the new generation needs their share of the open files
	// Closing waits for compactions, and deleting takes long too. The node can't vote until Swap returns.
	s.removals.Go(func() { s.drop(old) })
	return nil
}

// openReceived renames the snapshot to a generation and opens it. The live generation stays open.
func (s *Store) openReceived(i *Incoming, number uint64) (*generation, summary, error) {
	dir := s.generationDir(number)
	if err := s.fs.Rename(i.dir, dir); err != nil {
		return nil, summary{}, err
	}
	// The new name must be on disk before CURRENT refers to it.
	if err := durable.Sync(s.fs.OpenDir(s.dir)); err != nil {
		return nil, summary{}, err
	}
	gen, sum, err := s.openGeneration(number, i.position)
	if err != nil {
		return nil, summary{}, errors.Join(err, s.fs.RemoveAll(dir))
	}
	// openGeneration only rejects an earlier position, but Raft continues from exactly this one.
	if sum.applied.position != i.position {
		err = fmt.Errorf("%w: %s has changed since it was received", oncelog.ErrCorrupt, dir)
		err = errors.Join(err, s.closeGeneration(gen))
		return nil, summary{}, errors.Join(err, s.fs.RemoveAll(dir))
	}
	return gen, sum, nil
}

// replace makes next the live generation. It waits until no reader uses the old one.
func (s *Store) replace(next *generation, sum summary) {
	s.setLive(next, func() {
		s.changeSummary(func() {
			s.summary = sum
			// These caches describe the old database. They would lead to wrong decisions about the new one.
			s.keys.Clear()
			s.metering.unload()
			s.reads.DropRecords()
			// The sender may have shrunk other blocks, so searches can't continue in its time index.
			s.rewrites.NoteSnapshot()
		})
	})
}

// removeGeneration closes and removes a generation that a snapshot has replaced. It only logs errors,
// because the new generation is already live and the next Open removes the files.
func (s *Store) removeGeneration(old *generation) {
	err := s.closeGeneration(old)
	if err == nil {
		err = s.removeDatabase(s.untilClose, old.dir)
	}
	if err != nil {
		s.log.Warn("the generation before a snapshot was not removed", "dir", old.dir, "error", err)
		return
	}
	s.copies.forget(old.dir)
}

// removeDatabase durably removes a directory that may have very many files, unless ctx ends first.
func (s *Store) removeDatabase(ctx context.Context, dir string) error {
	names, err := s.fs.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, name := range names {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		if err := s.fs.RemoveAll(s.fs.PathJoin(dir, name)); err != nil {
			return err
		}
	}
	if err := s.fs.RemoveAll(dir); err != nil {
		return err
	}
	// Otherwise, a power loss could bring erased events back.
	return durable.Sync(s.fs.OpenDir(s.dir))
}
