package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// GenerationKey is the store's key for the generation of the file in use. A copy of the store must have it too.
var GenerationKey = []byte("oncelog-journal")

// Config connects a journal with its log. Only Pages and ReadOnly are optional.
type Config struct {
	Store Store
	Disk  Disk
	// Pages is the size of the file, in pages of 4 KiB. It's part of the format, so only tests may change it.
	// The default is 1,024.
	Pages uint64
	// ReadOnly makes Open and Close change nothing. The journal can then only be read.
	ReadOnly bool
	// Guard runs an operation on the disk, and stops the node if it fails or hangs.
	Guard func(what string, operation func() error) error
	// Lost is called by Open with evidence that the file has lost entries, which completes the sentence "The
	// journal …". Lost must record that on disk, because Open then removes the file. If it returns an error, Open
	// fails.
	Lost func(evidence error) error
	// Announce durably records whether the log may have a journal. It's called with true before a file is
	// created, and with false once the store has everything and the file is gone. In between, programs that
	// don't know the journal must keep out: they would lose its entries, and their erasures would miss it.
	Announce func(mayExist bool) error
	// Replayed is called by Open with each entry that only the file has.
	Replayed func(*raft.Log)
}

// Open returns a journal without a file. If a crash has left a file, Open drains it. After an error, the
// caller must close the store.
func Open(c Config) (*Journal, error) {
	c.Pages = cmp.Or(c.Pages, 1024)
	j := &Journal{Store: c.Store, config: c, halfFull: make(chan struct{}, 1)}
	generation, err := c.Store.GetUint64(GenerationKey)
	if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, err
	}
	// Without a generation, a file was either not in use yet or already drained.
	if generation != 0 {
		if err := j.replay(generation); err != nil {
			return nil, err
		}
	}
	if c.ReadOnly {
		return j, nil
	}
	if generation != 0 {
		if err := j.retire(); err != nil {
			return nil, err
		}
	}
	if err := c.Disk.Remove(); err != nil {
		return nil, err
	}
	if err := c.Announce(false); err != nil {
		return nil, err
	}
	return j, nil
}

// replay makes the entries pending that only the file has.
func (j *Journal) replay(generation uint64) error {
	data, err := j.config.Disk.Read()
	if errors.Is(err, fs.ErrNotExist) {
		return j.config.Lost(errors.New("is missing"))
	}
	if err != nil {
		return err
	}
	last, err := j.Store.LastIndex()
	if err != nil {
		return err
	}
	var damage error
	j.pending, damage = layout{generation, j.config.Pages}.replay(data, last)
	for _, entry := range j.pending {
		j.config.Replayed(entry)
	}
	if damage != nil {
		return j.config.Lost(damage)
	}
	return nil
}

// moveInterval is how often entries move to the store, unless the file is half full sooner.
const moveInterval = time.Second

// Run gives the journal a file, and moves entries to the store until the file is drained or ctx ends. Only
// one call may run at a time, and none during Close. If Run can't create the file, writes keep going straight
// to the store.
func (j *Journal) Run(ctx context.Context) error {
	drained, err := j.start()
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
func (j *Journal) start() (drained <-chan struct{}, err error) {
	if drained, err := j.current(); drained != nil || err != nil {
		return drained, err
	}
	if err := j.config.Announce(true); err != nil {
		return nil, err
	}
	// Writers don't wait for this part.
	r, err := createRing(j.config.Disk, j.config.Pages)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create the journal: %w", err), j.config.Disk.Remove())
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

// current returns the channel of the file in use, or nil if there is none.
func (j *Journal) current() (drained <-chan struct{}, err error) {
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	return j.drained, j.failure()
}

// Drain moves all entries to the store, and removes the file with whatever older entries it still contains.
func (j *Journal) Drain() error {
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	return j.drain()
}

// drain is Drain. The caller must hold writeMu.
func (j *Journal) drain() error {
	if j.ring == nil {
		return j.failure()
	}
	if err := j.retire(); err != nil {
		return err
	}
	if err := j.change("remove the journal", j.config.Disk.Remove); err != nil {
		return err
	}
	return j.closeFile()
}

// retire makes the store independent of the file. If the file were removed before that, a crash would make it
// look lost.
func (j *Journal) retire() error {
	if err := j.move(nil); err != nil {
		return err
	}
	return j.change("stop the journal", func() error { return j.Store.SetUint64(GenerationKey, 0) })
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

// Close drains the journal, and closes the store.
func (j *Journal) Close() error {
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	return errors.Join(j.finish(), j.closeFile(), j.Store.Close())
}

// finish is the part of Close that changes the disk. The caller must hold writeMu.
func (j *Journal) finish() error {
	if j.config.ReadOnly || j.abandoned {
		return nil
	}
	if err := j.drain(); err != nil {
		return err
	}
	return j.config.Announce(false)
}
