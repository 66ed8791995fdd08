package raftlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/node/internal/journal"
)

// bbolt doesn't overwrite the pages of deleted entries, nor those of a transaction that a crash has
// interrupted. So a purge copies what is still needed to a new file, and renames that file over the
// old one. Until then, Raft uses the old file, and nothing reads the new one, not even after a
// crash.

const (
	// copySuffix follows the log's name in the name of the new file.
	copySuffix = ".new"
	// copyBytes is about how much a purge copies in one transaction. Raft's writes share the disk
	// with it.
	copyBytes = 2 << 20
	// copyOverhead is about how much memory an entry takes in that transaction, apart from its data. For the
	// smallest entries, that is nearly all of it.
	copyOverhead = 512
	// copyRounds is how often a purge copies the entries that were applied in the meantime, before
	// it makes Raft wait. Each round is shorter than the one before.
	copyRounds = 12
)

var (
	// purgedKey is the key of the index that [Log.Purged] returns.
	purgedKey = []byte("oncelog-purged")
	// candidateKey is Raft's key for the node that this one last voted for.
	candidateKey = []byte("LastVoteCand")
)

// copiedKeys are the keys that the new file gets from the old one. raft-boltdb can't list its keys,
// so a test of package node checks that a node stores no others.
var copiedKeys = [][]byte{TermKey, voteKey, candidateKey, ownerKey, formatKey, journal.GenerationKey}

// Purged returns the index of the last purge that has rewritten the log's file. It's 0 if there was
// none, or if the log has dropped its last entries since then.
func (l *Log) Purged() uint64 {
	if l.file == nil {
		return 0
	}
	return l.file.purged.Load()
}

// readPurged sets what Purged returns.
func (l *Log) readPurged() error {
	index, err := l.file.GetUint64(purgedKey)
	l.file.purged.Store(index)
	if isNotFound(err) {
		return nil
	}
	return err
}

// Purge removes the entries up to cut from the log and from its files. The store must have them on disk.
// The log then counts as purged up to index, so the entries in between must contain nothing that is erased.
//
// Raft only waits while the journal is drained, and while the last few entries are copied and the file is
// renamed. After an error, the log is intact, or it has told the node to stop. Don't call Purge during
// Close.
func (l *Log) Purge(ctx context.Context, index, cut uint64) error {
	l.rewriteMu.Lock()
	defer l.rewriteMu.Unlock()
	return l.newPurge(index, cut).run(ctx)
}

// Cut is like [Log.Purge], but leaves [Log.Purged] as it is, because the remaining entries may contain erased events.
func (l *Log) Cut(ctx context.Context, cut uint64) error {
	l.rewriteMu.Lock()
	defer l.rewriteMu.Unlock()
	p := l.newPurge(l.Purged(), cut)
	p.keepsIndex = true
	return p.run(ctx)
}

// Shrink returns the unused space of the log's file, which bbolt never does. It works like a purge that
// removes no entry.
func (l *Log) Shrink(ctx context.Context) error {
	l.rewriteMu.Lock()
	defer l.rewriteMu.Unlock()
	p := l.newPurge(l.Purged(), 0)
	p.keepsIndex = true
	p.keepsJournal = true
	return p.run(ctx)
}

// FileSize returns the disk space that the log's file takes, or 0 if that is unknown.
func (l *Log) FileSize() int64 {
	// The file's length includes up to 16 MiB that bbolt hasn't written yet.
	const blockSize = 512
	var info syscall.Stat_t
	if err := syscall.Stat(l.path, &info); err != nil {
		return 0
	}
	return info.Blocks * blockSize
}

func (l *Log) newPurge(index, cut uint64) *purge {
	return &purge{log: l, index: index, through: cut, copied: cut, before: func(string) error { return nil }}
}

// purge is a call of [Log.Purge].
type purge struct {
	log *Log
	// index is what [Log.Purged] returns afterwards, and through is the last entry to remove.
	index, through uint64
	// keepsIndex means that index is from an earlier purge, and keepsJournal that the journal's old entries may stay.
	keepsIndex, keepsJournal bool
	// next is the new file. The entries up to copied are either in it or left out on purpose.
	next   *chunks
	copied uint64
	// before is called before each change to the disk. Tests cut the power there.
	before func(step string) error
}

func (p *purge) run(ctx context.Context) error {
	l := p.log
	// With this, the two files have the same entries, so it doesn't matter which one a crash
	// leaves.
	if err := p.do("truncate", func() error { return l.DeleteRange(0, p.through) }); err != nil {
		return err
	}
	// The journal has old entries too. It must be gone before the rename makes the log count as purged. The
	// next journal only gets later entries, and is removed if the log drops any of them from its end.
	if !p.keepsJournal {
		if err := p.do("drain the journal", l.drainJournal); err != nil {
			return err
		}
	}
	// This keeps the old file's blocks allocated when bbolt closes it.
	old, err := os.OpenFile(l.path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("purge the raft log: %w", err)
	}
	defer func() { _ = old.Close() }()
	if err := p.rewrite(ctx); err != nil {
		return err
	}
	p.release(ctx, old)
	return nil
}

// rewrite replaces the log's file with a copy of its entries.
func (p *purge) rewrite(ctx context.Context) error {
	l := p.log
	return l.protect("purge", func() (err error) {
		// p.next is the file that isn't in use: the new one after a failure, and else the old one.
		defer func() { err = errors.Join(err, p.discard()) }()
		if err := p.create(); err != nil {
			return err
		}
		for range copyRounds {
			// Raft may still replace other entries, but applied entries are committed.
			if err := p.copyEntries(ctx, l.file, l.Applied().Index); err != nil {
				return err
			}
			// If the log has just dropped a long part, Raft shouldn't wait for the copy to do the same.
			if err := p.truncateCopy(l.file); err != nil {
				return err
			}
		}
		return p.replace(ctx)
	})
}

// do makes one change to the disk.
func (p *purge) do(step string, change func() error) error {
	if err := p.before(step); err != nil {
		return err
	}
	return change()
}

// create creates the new file, with the term and the vote.
func (p *purge) create() error {
	// A copy from before a crash may contain entries that this purge must remove.
	if err := p.do("remove a leftover", p.discard); err != nil {
		return err
	}
	err := p.do("create", func() (err error) {
		p.next, err = openChunks(p.log.path+copySuffix, writable, durable.SyncDir)
		return err
	})
	if err != nil {
		return err
	}
	// The mark can precede the entries, because it only takes effect with the rename.
	if err := p.do("mark", func() error { return p.next.SetUint64(purgedKey, p.index) }); err != nil {
		return err
	}
	return p.copyKeys(p.log.file)
}

// discard closes the file that isn't in use, and removes the new file unless it was renamed.
func (p *purge) discard() (err error) {
	if p.next != nil {
		err = p.next.Close()
		p.next = nil
	}
	if removal := os.Remove(p.log.path + copySuffix); !errors.Is(removal, fs.ErrNotExist) {
		err = errors.Join(err, removal)
	}
	return err
}

// copyKeys copies the keys whose values differ.
func (p *purge) copyKeys(from Store) error {
	for _, key := range copiedKeys {
		value, err := from.Get(key)
		if errors.Is(err, raftboltdb.ErrKeyNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		// Each write costs a sync, and the last call runs while Raft waits.
		if own, err := p.next.Get(key); err == nil && bytes.Equal(own, value) {
			continue
		}
		if err := p.do("copy a key", func() error { return p.next.Set(key, value) }); err != nil {
			return err
		}
	}
	return nil
}

// copyEntries copies the entries after p.copied, up to the index end or the end of the log. It
// keeps their checksums, and skips the entries that Raft has truncated in the meantime.
func (p *purge) copyEntries(ctx context.Context, from Store, end uint64) error {
	for ctx.Err() == nil {
		first, last, err := boundsOf(from)
		last = min(last, end)
		allCopied, restTruncated := last <= p.copied, last < first
		if err != nil || allCopied || restTruncated {
			return err
		}
		var entries []*raft.Log
		for index, size := max(first, p.copied+1), 0; index <= last && size < copyBytes; index++ {
			entry := new(raft.Log)
			if err := from.GetLog(index, entry); err != nil {
				if now, _ := from.FirstIndex(); errors.Is(err, raft.ErrLogNotFound) && now != first {
					break // Raft has truncated the log; continue at its new beginning
				}
				return fmt.Errorf("entry %d: %s", index, err.Error()) // protect would hide an ErrLogNotFound
			}
			entries = append(entries, entry)
			size += len(entry.Data) + copyOverhead
			p.copied = index
		}
		if err := p.do("copy entries", func() error { return p.next.StoreLogs(entries) }); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// replace completes the new file and puts it in the place of the old one. Only the journal can
// accept entries during that time.
func (p *purge) replace(ctx context.Context) error {
	f := p.log.file
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.broken != nil {
		return f.broken
	}
	// The copy may contain entries that the log has dropped from its end, so it must not count as purged.
	if p.keepsIndex && f.purged.Load() != p.index {
		return errors.New("the log needs a purge first")
	}
	if err := p.complete(ctx, f.current); err != nil {
		return err
	}
	if err := p.do("rename", func() error { return os.Rename(p.log.path+copySuffix, p.log.path) }); err != nil {
		return err
	}
	f.current, p.next = p.next, f.current
	// A power loss could still bring back the old file, which lacks whatever Raft stores next.
	dir := filepath.Dir(p.log.path)
	if err := p.do("sync the directory", func() error { return durable.SyncDir(dir) }); err != nil {
		f.broken = fmt.Errorf("sync the directory after a purge: %w", err)
		p.log.Fail(fmt.Errorf("raft log %s: %w", p.log.path, f.broken))
		return f.broken
	}
	f.purged.Store(p.index)
	return nil
}

// complete makes the new file equal to the old one, which doesn't change anymore.
func (p *purge) complete(ctx context.Context, old *chunks) error {
	first, last, err := boundsOf(old)
	if err != nil {
		return err
	}
	if err := p.truncateCopy(old); err != nil {
		return err
	}
	// The file is locked, so Raft can't replace the entries that aren't applied yet. The term and the vote
	// may have changed since create.
	if err := errors.Join(p.copyEntries(ctx, old, last), p.copyKeys(old)); err != nil {
		return err
	}
	// This is the last safeguard against losing entries, whatever the cause.
	copyFirst, copyLast, err := boundsOf(p.next)
	if err != nil {
		return err
	}
	if copyFirst != first || copyLast != last {
		return fmt.Errorf("the copy has the entries %d to %d instead of %d to %d", copyFirst, copyLast, first, last)
	}
	return nil
}

// truncateCopy removes the entries that the log has dropped since they were copied.
func (p *purge) truncateCopy(log Store) error {
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	dropped := first - 1
	if first == 0 { // the log is empty
		dropped = p.copied
	}
	for {
		copyFirst, err := p.next.FirstIndex()
		if err != nil || copyFirst == 0 || copyFirst > dropped {
			return err
		}
		// A transaction keeps all pages that it changes in memory.
		through := min(dropped, copyFirst+snapshotEntries)
		if err := p.do("truncate the copy", func() error { return p.next.DeleteRange(0, through) }); err != nil {
			return err
		}
	}
}

// boundsOf returns the first and the last index of a log.
func boundsOf(s raft.LogStore) (first, last uint64, err error) {
	first, err = s.FirstIndex()
	if err != nil {
		return first, 0, err
	}
	last, err = s.LastIndex()
	return first, last, err
}
