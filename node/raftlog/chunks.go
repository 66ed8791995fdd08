package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	// chunkBytes is the maximum amount of entry data in one value. Two such values, plus the
	// overhead of raft-boltdb and bbolt, fill eight pages of 4 KiB. Two values of 16 KiB would need
	// nine.
	chunkBytes = 16<<10 - 256
	// chunkBits is the number of bits in a key that number an entry's chunks.
	chunkBits = 8
	chunkMask = 1<<chunkBits - 1
	// maxEntryBytes bounds the data of an entry. An entry's last chunk is never full.
	maxEntryBytes = chunkBytes<<chunkBits - 1
)

// The largest entry that a node creates contains one event with the largest payload. This line
// doesn't compile if such an entry could exceed maxEntryBytes. The factor leaves room for the event's
// other fields.
const _ = uint(maxEntryBytes - 2*oncelog.MaxPayloadBytes)

// mmapBytes is the initial size of the file's memory mapping. bbolt blocks all writers while it
// enlarges the mapping. With 64 bits, there is room for the entries of an absent member.
const mmapBytes = (bits.UintSize / 32) << 30

// chunks keeps the Raft log in a raft-boltdb file, and splits large entries into chunks. A chunk's
// key is a u64: the entry's index shifted left by chunkBits, plus the chunk's number, counted from
// 0. For example, the second chunk of entry 5 has the key 5<<8 + 1. An entry ends with its first
// chunk that isn't full, which may be empty.
//
// A chunk's value is a msgpack map with Raft's field names, as written by raft-boltdb. Its Index is
// the chunk's key. Only the first chunk has Extensions, which contain the entry's checksum.
//
// With each commit, bbolt rewrites the last leaf page, and a leaf page holds at least two values of
// any size. Without chunks, entries of 512 KiB would therefore be written 4.5 times. Chunks cost 5% of a core
// at 100,000 events per second. raft-wal stored 1.15 times as many single events as raft-boltdb, but
// needed four guards against lost entries after a crash.
type chunks struct {
	*raftboltdb.BoltStore
	// readOnly is bbolt's open file, unless that is writable.
	readOnly *os.File
	// mu keeps DeleteRange from removing an entry while GetLog reads it: raft-boltdb reads each
	// chunk in a separate transaction.
	mu sync.RWMutex
}

var _ Store = (*chunks)(nil)

// writable are the options for a node's log.
var writable = bbolt.Options{
	Timeout:        time.Second, // for the file's lock; bbolt would otherwise wait forever
	NoFreelistSync: true,        // the list of free pages would grow with the log
	// With the default, an array, each allocation would search all free pages.
	FreelistType:    bbolt.FreelistMapType,
	InitialMmapSize: mmapBytes,
	OpenFile:        openLogFile,
}

// openChunks opens the file. If it is writable, openChunks creates it if necessary, and calls
// syncDir to sync the directory, because bbolt syncs the contents of a new file but not its name.
func openChunks(path string, o bbolt.Options, syncDir func(dir string) error) (opened *chunks, err error) {
	c := new(chunks)
	// Close must unlock a read-only file itself, and this hook is the only way to get it from bbolt.
	if o.ReadOnly {
		openFile := o.OpenFile
		if openFile == nil {
			openFile = os.OpenFile
		}
		o.OpenFile = func(path string, flag int, mode os.FileMode) (_ *os.File, err error) {
			c.readOnly, err = openFile(path, flag, mode)
			return c.readOnly, err
		}
	}
	if c.BoltStore, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &o}); err != nil {
		return nil, err
	}
	defer func() { // release the file's lock even if a corrupted file causes a panic
		if opened == nil {
			err = errors.Join(err, c.Close())
		}
	}()
	err = c.checkFormat(o.ReadOnly)
	if !o.ReadOnly {
		err = errors.Join(err, syncDir(filepath.Dir(path)))
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Close unlocks the file and closes it. bbolt only unlocks a writable file, and closing isn't enough
// (see [durable.Unlock]).
func (c *chunks) Close() error {
	if c.readOnly != nil {
		durable.Unlock(c.readOnly)
	}
	return c.BoltStore.Close()
}

// format is the version of the keys and values. The file stores it under formatKey, next to the
// term and the vote.
const format = 1

var formatKey = []byte("oncelog-format")

// checkFormat stores the format in a new file, and rejects a file with a different format, because
// its keys would be misread.
func (c *chunks) checkFormat(readOnly bool) error {
	found, err := c.GetUint64(formatKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		last, err := c.BoltStore.LastIndex()
		if err != nil {
			return err
		}
		// Only a file without entries is new. One with entries but no format is rejected below, as
		// format 0.
		if last == 0 && readOnly {
			return nil
		}
		if last == 0 {
			return c.SetUint64(formatKey, format)
		}
	} else if err != nil {
		return err
	}
	if found != format {
		return fmt.Errorf("%w %d; this program knows %d", store.ErrFormat, found, format)
	}
	return nil
}

// SetUint64 implements raft.StableStore. It stores the number (u64) with its checksum (u32).
func (c *chunks) SetUint64(key []byte, value uint64) error { return c.Set(key, encodeNumbers(value)) }

// GetUint64 implements raft.StableStore.
func (c *chunks) GetUint64(key []byte) (value uint64, err error) {
	text, err := c.Get(key)
	switch {
	case err != nil:
		return 0, err
	case len(text) == 8: // an earlier version wrote it
		return binary.BigEndian.Uint64(text), nil
	case !decodeNumbers(text, &value):
		return 0, fmt.Errorf("%w: %s has a wrong checksum", oncelog.ErrCorrupt, key)
	}
	return value, nil
}

// FirstIndex implements raft.LogStore.
func (c *chunks) FirstIndex() (uint64, error) {
	key, err := c.BoltStore.FirstIndex()
	return key >> chunkBits, err
}

// LastIndex implements raft.LogStore.
func (c *chunks) LastIndex() (uint64, error) {
	key, err := c.BoltStore.LastIndex()
	return key >> chunkBits, err
}

// StoreLog implements raft.LogStore.
func (c *chunks) StoreLog(log *raft.Log) error { return c.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore. It uses one transaction: after a crash, the file contains all
// of the entries or none.
func (c *chunks) StoreLogs(logs []*raft.Log) error {
	all := make([]*raft.Log, 0, len(logs))
	for _, log := range logs {
		// Further chunks would get the keys of the next entry.
		if len(log.Data) > maxEntryBytes {
			return fmt.Errorf("entry %d has %d bytes of data; the log takes entries of up to %d",
				log.Index, len(log.Data), maxEntryBytes)
		}
		all = appendChunks(all, log)
	}
	return c.BoltStore.StoreLogs(all)
}

// appendChunks splits an entry into chunks. Only the first chunk gets the extensions.
func appendChunks(to []*raft.Log, log *raft.Log) []*raft.Log {
	next, rest := *log, log.Data
	next.Index <<= chunkBits
	for {
		chunk := next
		n := min(len(rest), chunkBytes)
		chunk.Data, rest = rest[:n], rest[n:]
		to = append(to, &chunk)
		// No length is stored, so data that fills its last chunk needs an empty one to mark its end.
		if n < chunkBytes {
			return to
		}
		next.Index++
		next.Extensions = nil
	}
}

// GetLog implements raft.LogStore.
func (c *chunks) GetLog(index uint64, log *raft.Log) error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	key := index << chunkBits
	if err := c.getChunk(key, log); err != nil {
		return err
	}
	log.Index = index
	parts := [][]byte{log.Data}
	for len(parts[len(parts)-1]) == chunkBytes {
		key++
		var next raft.Log
		err := c.getChunk(key, &next)
		// ErrLogNotFound would pass for an entry that was dropped from the log's start, and
		// the node would keep running.
		if errors.Is(err, raft.ErrLogNotFound) {
			return fmt.Errorf("%w: entry %d has lost its chunk %d", oncelog.ErrCorrupt, index, key&chunkMask)
		}
		if err != nil {
			return err
		}
		parts = append(parts, next.Data)
	}
	if len(parts) > 1 { // Join would copy even a single part
		log.Data = bytes.Join(parts, nil)
	}
	return nil
}

// getChunk reads one value and checks that it was stored under this key.
func (c *chunks) getChunk(key uint64, log *raft.Log) error {
	err := c.BoltStore.GetLog(key, log)
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return err
	case err != nil:
		return fmt.Errorf("%w: entry %d cannot be decoded: %w", oncelog.ErrCorrupt, key>>chunkBits, err)
	case log.Index != key:
		return fmt.Errorf("%w: entry %d holds a chunk of entry %d",
			oncelog.ErrCorrupt, key>>chunkBits, log.Index>>chunkBits)
	}
	return nil
}

// DeleteRange implements raft.LogStore.
func (c *chunks) DeleteRange(from, to uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.BoltStore.DeleteRange(from<<chunkBits, to<<chunkBits|chunkMask)
}
