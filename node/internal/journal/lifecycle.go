package journal

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// GenerationKey is the store's key for the generation of the file in use. A copy of the store must have it too.
var GenerationKey = []byte("oncelog-journal")

// Config connects a journal with its log. Only Pages and WasDrained are optional.
type Config struct {
	Store Store
	Disk  Disk
	// Pages is the size of the file, in pages of 4 KiB. It's part of the format, so only tests may change it.
	// The default is 1,024.
	Pages uint64
	// Guard runs an operation on the disk, and stops the node if it fails or hangs.
	Guard func(what string, operation func() error) error
	// Lost is called by Open with evidence that the file has lost entries, which completes the sentence "The
	// journal …". Lost must record that on disk, because the file will be removed. If it returns an error, Open
	// fails. The evidence may be a [GapError].
	Lost func(evidence error) error
	// Announce durably records whether the log may have a journal. It's called with true before a file is
	// created, and with false once the store has everything and the file is gone. In between, programs that
	// don't know the journal must keep out: they would lose its entries, and their erasures would miss it.
	Announce func(mayExist bool) error
	// WasDrained is set if Announce has last recorded false.
	WasDrained bool
	// Replayed is called by Open with each entry that only the file has.
	Replayed func(*raft.Log)
}

// Open returns a journal without a file of its own, and changes nothing on disk. If a crash has left a file,
// readers see its entries. That file stays until the first write, Recover or Run, so a start that fails destroys
// nothing. After an error, the caller must close the store.
func Open(c Config) (*Journal, error) {
	c.Pages = cmp.Or(c.Pages, 1024)
	j := &Journal{
		Store: c.Store, config: c, halfFull: make(chan struct{}, 1),
		writeMu: newDiskLock(), moveMu: newDiskLock(),
	}
	generation, err := c.Store.GetUint64(GenerationKey)
	if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, err
	}
	data, err := c.Disk.Read()
	isMissing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !isMissing {
		return nil, err
	}
	j.hasLeftover = generation != 0 || !isMissing
	last, err := c.Store.LastIndex()
	if err != nil {
		return nil, err
	}
	var damage error
	switch {
	case generation == 0:
		damage = checkUnused(data, c.Pages, last)
	case isMissing && c.WasDrained:
		// The store has lost the write that cleared the generation. The entries had moved before that.
		damage = errors.New("was drained, but the log still expects it")
	case isMissing:
		damage = &GapError{errors.New("is missing"), Unknown}
	default:
		j.pending, damage = layout{generation, c.Pages}.replay(data, last)
	}
	for _, entry := range j.pending {
		c.Replayed(entry)
	}
	if damage != nil {
		if err := c.Lost(damage); err != nil {
			return nil, err
		}
	}
	return j, nil
}

// Recover drains the file that a crash has left, if there is one, and announces that there is none. Don't call
// it during Run.
func (j *Journal) Recover() error {
	if err := j.Drain(); err != nil {
		return err
	}
	return j.config.Announce(false)
}

// moveInterval is how often entries move to the store, unless the file is half full sooner.
const moveInterval = time.Second

// Run gives the journal a file, and moves entries to the store until the file is drained or ctx ends. Only
// one call may run at a time, and none during Close. If there is no room for the file, Run returns the error,
// and writes keep going straight to the store.
func (j *Journal) Run(ctx context.Context) error {
	drained, err := j.start(ctx)
	if errors.Is(err, errStopped) {
		return nil
	}
	if err != nil {
		return err
	}
	ticker := time.NewTicker(moveInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-j.halfFull:
		case <-drained:
			return nil
		case <-ctx.Done():
			return nil
		}
		if err := j.move(nil); err != nil {
			return err
		}
	}
}

// start creates a file and puts it to use, unless the journal has one. The channel is closed when the file is
// drained.
func (j *Journal) start(ctx context.Context) (drained <-chan struct{}, err error) {
	if drained, err := j.current(); drained != nil || err != nil {
		return drained, err
	}
	r, err := j.create(ctx) // writers don't wait for this part
	if err != nil {
		return nil, err
	}
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	err = j.change("start the journal", func() error { return j.Store.SetUint64(GenerationKey, r.generation) })
	if err != nil {
		return nil, errors.Join(err, r.file.Close()) // the store may have the generation, so the file must stay
	}
	j.ring, j.drained = r, make(chan struct{})
	return j.drained, nil
}

// current returns the channel of the file in use. If there is none, it makes way for a new one.
func (j *Journal) current() (drained <-chan struct{}, err error) {
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	if j.ring != nil {
		return j.drained, nil
	}
	return nil, j.drain()
}

// errStopped means that the context of Run has ended before the file was ready.
var errStopped = errors.New("stopped while creating the journal")

// create returns a new file, or removes what it has begun.
func (j *Journal) create(ctx context.Context) (*ring, error) {
	step := func(operation func() error) error {
		if ctx.Err() != nil {
			return errStopped
		}
		return j.attempt("create the journal", operation)
	}
	if err := step(func() error { return j.config.Announce(true) }); err != nil {
		return nil, err
	}
	r, err := createRing(j.config.Disk, j.config.Pages, step)
	if err != nil {
		failure := j.change("remove the journal", j.config.Disk.Remove)
		return nil, cmp.Or(failure, err)
	}
	return r, nil
}

// attempt is change for an operation that the log can do without. So a lack of space or of file
// descriptors doesn't stop the node.
func (j *Journal) attempt(what string, operation func() error) error {
	var shortage error
	err := j.change(what, func() error {
		err := operation()
		if !isShortage(err) {
			return err
		}
		shortage = err
		return nil
	})
	return cmp.Or(err, shortage)
}

func isShortage(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains([]syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EMFILE, syscall.ENFILE}, errno)
}

// Drain moves all entries to the store, and removes the file with whatever older entries it still contains.
func (j *Journal) Drain() error {
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	return j.drain()
}

// drain is Drain. The caller must hold writeMu.
func (j *Journal) drain() error {
	if j.ring == nil && !j.hasLeftover {
		return j.failure()
	}
	if err := j.move(nil); err != nil {
		return err
	}
	// If the file were removed while the store expects it, a crash would make it look lost.
	if err := j.change("stop the journal", func() error { return j.Store.SetUint64(GenerationKey, 0) }); err != nil {
		return err
	}
	if err := j.change("remove the journal", j.config.Disk.Remove); err != nil {
		return err
	}
	j.hasLeftover = false
	return j.closeFile()
}

// closeFile closes the file, if there is one. The caller must hold writeMu.
func (j *Journal) closeFile() error {
	if j.ring == nil {
		return nil
	}
	file := j.ring.file
	close(j.drained)
	j.ring, j.drained = nil, nil
	return file.Close()
}

// Abandon makes Close leave the file as a crash would.
func (j *Journal) Abandon() {
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	j.abandoned = true
}

// Close drains the journal, unless it still has the file that Open found, or a write has failed. It closes the store.
func (j *Journal) Close() error {
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	return errors.Join(j.finish(), j.closeFile(), j.Store.Close())
}

// finish is the part of Close that changes the disk. The caller must hold writeMu.
func (j *Journal) finish() error {
	if j.hasLeftover || j.abandoned {
		return nil
	}
	if err := j.drain(); err != nil {
		return err
	}
	return j.config.Announce(false)
}
