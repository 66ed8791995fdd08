package node

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/internal/journal"
	"github.com/oncelog/oncelog/node/internal/journal/journaltest"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// simDisk keeps a node's tables, Raft log and journal in memory, and knows what has been synced. The syncs of the
// log and the journal take virtual time, so the power can fail in the middle of one.
type simDisk struct {
	tables  *vfs.MemFS
	journal *journaltest.Disk
	reached *tally

	// syncTime is the duration of a sync in nanoseconds, and syncing counts the syncs in progress.
	syncTime, syncing atomic.Int64
	// readTime is the duration of a read from a table, and reading counts the reads in progress.
	readTime, reading atomic.Int64
	// freezes makes the disk stand still for the first second of every three.
	freezes atomic.Bool
	// hasOutliers makes one sync in fifty slow, even while the disk is healthy.
	hasOutliers bool
	// free is the free space that the disk reports. If it's 0, the Raft log can't grow.
	free atomic.Uint64
	// flushes keeps the store from writing new tables.
	flushes barrier

	// mu guards the contents of raft.db: its entries, in order, and its other values.
	mu      sync.Mutex
	entries []raft.Log
	values  map[string][]byte
}

const (
	healthySync = 2 * time.Millisecond
	outlierSync = 30 * time.Millisecond
	ampleSpace  = 1 << 40
)

// newSimDisk returns a disk that contains only the empty directory dir.
func newSimDisk(t *testing.T, dir string, reached *tally) *simDisk {
	t.Helper()
	d := &simDisk{tables: vfs.NewCrashableMem(), journal: journaltest.NewDisk(), reached: reached, values: map[string][]byte{}}
	require.NoError(t, d.tables.MkdirAll(dir, 0o750))
	for dir != "/" {
		dir = filepath.Dir(dir)
		parent, err := d.tables.OpenDir(dir)
		require.NoError(t, err)
		require.NoError(t, errors.Join(parent.Sync(), parent.Close()))
	}
	d.repair()
	return d
}

// repair makes the disk fast, and gives it plenty of space.
func (d *simDisk) repair() {
	d.syncTime.Store(int64(healthySync))
	d.readTime.Store(0)
	d.freezes.Store(false)
	d.free.Store(ampleSpace)
	d.flushes.open()
}

// afterPowerLoss returns a healthy disk with what this one could contain if the power failed now.
func (d *simDisk) afterPowerLoss(random *rand.Rand) *simDisk {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.journal.Mu.Lock()
	defer d.journal.Mu.Unlock()
	after := &simDisk{
		tables:  d.tables.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * random.IntN(3), RNG: random}),
		journal: d.journal.AfterPowerLoss(random), reached: d.reached,
		entries: slices.Clone(d.entries), values: maps.Clone(d.values), hasOutliers: d.hasOutliers,
	}
	after.repair()
	return after
}

// isWritingRecord reports whether a power loss could tear a record of the journal.
func (d *simDisk) isWritingRecord() bool {
	d.journal.Mu.Lock()
	defer d.journal.Mu.Unlock()
	return d.syncing.Load() > 0 && d.journal.Unsynced()
}

// plugInto makes a node use the disk.
func (d *simDisk) plugInto(c *Config) {
	d.journal.Before = d.beforeJournalStep
	tables := measuredDisk{errorfs.Wrap(d.tables, errorfs.InjectorFunc(d.beforeTableStep)), &d.free}
	c.store = func(o *store.Options) { o.FS = tables }
	c.journal = func(o *journal.Config) { o.Store, o.Disk, o.Pages = simLog{d, o.Store}, d.journal, 32 }
}

func (d *simDisk) beforeJournalStep(step string) error {
	if step == "create" && d.free.Load() == 0 {
		return syscall.ENOSPC
	}
	if step != "write" { // a write only reaches the cache
		d.sync()
	}
	return nil
}

// beforeTableStep lets the files of a copy take time. The store writes its own files under a mutex, where a delay
// would stop the virtual time as soon as a copy waits for that mutex.
func (d *simDisk) beforeTableStep(op errorfs.Op) error {
	switch {
	case op.Kind == errorfs.OpFileReadAt && isTable(op):
		d.read()
	case op.Kind != errorfs.OpCreate || !isTable(op):
	case strings.Contains(op.Path, "incoming-"):
		d.sync()
	default:
		d.flushes.pass()
	}
	return nil
}

func (d *simDisk) sync() {
	d.syncing.Add(1)
	defer d.syncing.Add(-1)
	if intoCycle := time.Duration(time.Now().UnixNano()) % (3 * time.Second); d.freezes.Load() {
		time.Sleep(time.Second - intoCycle)
	}
	if d.hasOutliers && rand.IntN(50) == 0 {
		time.Sleep(outlierSync)
	}
	time.Sleep(time.Duration(d.syncTime.Load()))
}

func (d *simDisk) read() {
	d.reading.Add(1)
	defer d.reading.Add(-1)
	if each := time.Duration(d.readTime.Load()); each > 0 {
		d.reached.add(slowRead)
		time.Sleep(each)
	}
}

// simLog is the raft.db of a simDisk. The real file stays empty, and is only closed.
type simLog struct {
	*simDisk
	file journal.Store
}

// commit makes an atomic change with two syncs, like bbolt. So a change can survive although its call never returned.
func (l simLog) commit(change func()) {
	l.sync()
	l.mu.Lock()
	change()
	l.mu.Unlock()
	l.sync()
}

// find returns where an entry is, or where it belongs. The caller must hold mu.
func (l simLog) find(index uint64) (at int, exists bool) {
	return slices.BinarySearchFunc(l.entries, index, func(e raft.Log, index uint64) int { return cmp.Compare(e.Index, index) })
}

func (l simLog) bounds() (first, last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.entries) == 0 {
		return 0, 0
	}
	return l.entries[0].Index, l.entries[len(l.entries)-1].Index
}

func (l simLog) FirstIndex() (uint64, error) {
	first, _ := l.bounds()
	return first, nil
}

func (l simLog) LastIndex() (uint64, error) {
	_, last := l.bounds()
	return last, nil
}

func (l simLog) GetLog(index uint64, entry *raft.Log) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, exists := l.find(index)
	if !exists {
		return raft.ErrLogNotFound
	}
	*entry = l.entries[at]
	return nil
}

func (l simLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l simLog) StoreLogs(entries []*raft.Log) error {
	if l.free.Load() == 0 {
		return syscall.ENOSPC
	}
	l.commit(func() {
		from, _ := l.find(entries[0].Index)
		to, _ := l.find(entries[len(entries)-1].Index + 1)
		l.entries = slices.Delete(l.entries, from, to)
		for i, entry := range entries {
			l.entries = slices.Insert(l.entries, from+i, *entry)
		}
	})
	return nil
}

func (l simLog) DeleteRange(from, to uint64) error {
	switch first, last := l.bounds(); {
	case from > first:
		l.reached.add(replacedTail)
	case to < last:
		l.reached.add(truncatedLog)
	}
	l.commit(func() {
		l.entries = slices.DeleteFunc(l.entries, func(e raft.Log) bool { return from <= e.Index && e.Index <= to })
	})
	return nil
}

func (l simLog) Set(key, value []byte) error {
	l.commit(func() { l.values[string(key)] = slices.Clone(value) })
	return nil
}

func (l simLog) Get(key []byte) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	value, exists := l.values[string(key)]
	if !exists {
		return nil, raftboltdb.ErrKeyNotFound
	}
	return value, nil
}

func (l simLog) SetUint64(key []byte, value uint64) error { return l.Set(key, fmt.Append(nil, value)) }

func (l simLog) GetUint64(key []byte) (value uint64, err error) {
	text, err := l.Get(key)
	if err != nil {
		return 0, err
	}
	_, err = fmt.Sscan(string(text), &value)
	return value, err
}

func (l simLog) Close() error { return l.file.Close() }
