package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/journal"
	"github.com/oncelog/oncelog/node/internal/journal/journaltest"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/node/testenv"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// mains is the power supply of all disks in a test. When it fails, it records what every disk would
// contain after a power loss, all at the same moment. The nodes don't notice, and keep running
// until the test stops them, but everything they do after the failure is discarded.
type mains struct {
	// mu is held during each disk operation, so that a power loss happens between operations.
	mu     sync.Mutex
	random *rand.Rand
	// lazy disks acknowledge writes before they have synced them.
	lazy  bool
	disks []*powerDisk
	// cut is true after the power has failed. acked contains the receipts that clients got before
	// that.
	cut   bool
	acked []oncelog.Receipt
	// stalled is locked to keep the journals' syncs from finishing.
	stalled sync.RWMutex
}

// acknowledge records a client's receipts, unless the power has already failed.
func (m *mains) acknowledge(receipts []oncelog.Receipt) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.cut {
		m.acked = append(m.acked, receipts...)
	}
}

func (m *mains) acknowledged() []oncelog.Receipt {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.acked)
}

// fail cuts the power.
func (m *mains) fail() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cut = true
	for _, d := range m.disks {
		d.committed, _ = os.ReadFile(filepath.Join(d.dir, committedFile)) // read these before all logs, so that the logs contain what these files refer to
	}
	for _, d := range m.disks {
		d.after = d.durable.clone()
		if m.random.IntN(2) == 0 && !m.lazy { // a sync in progress may or may not have finished
			for _, change := range d.pending {
				change(&d.after)
			}
		}
		d.journalAfter = d.journal.AfterPowerLoss(m.random)
		d.tablesAfter = d.tables.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * m.random.IntN(3), RNG: m.random})
	}
}

// unsynced returns how many journals are writing a record.
func (m *mains) unsynced() (count int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, d := range m.disks {
		if d.journal.Unsynced() {
			count++
		}
	}
	return count
}

// connect returns a journal's disk, after connecting it to the power supply.
func (m *mains) connect(d *journaltest.Disk) *journaltest.Disk {
	d.Mu = &m.mu
	d.Before = func(step string) error {
		if step == "sync" && d.Unsynced() { // only this goroutine changes the file
			m.stalled.RLock()
			defer m.stalled.RUnlock()
		}
		return nil
	}
	return d
}

// restore ends the power loss. The disks then contain what was recorded.
func (m *mains) restore() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cut = false
	for i, d := range m.disks {
		m.disks[i] = &powerDisk{
			mains: m, dir: d.dir, cached: d.after.clone(), durable: d.after, tables: d.tablesAfter,
			journal: m.connect(d.journalAfter),
		}
		if err := os.WriteFile(filepath.Join(d.dir, committedFile), d.committed, 0o600); err != nil {
			panic(err)
		}
	}
}

// newDisk returns a disk that contains only the empty directory dir.
func (m *mains) newDisk(t *testing.T, dir string) *powerDisk {
	t.Helper()
	d := &powerDisk{mains: m, dir: dir, cached: newLogImage(), durable: newLogImage(), tables: vfs.NewCrashableMem()}
	d.journal = m.connect(journaltest.NewDisk())
	require.NoError(t, d.tables.MkdirAll(dir, 0o750))
	for dir != "/" {
		dir = filepath.Dir(dir)
		parent, err := d.tables.OpenDir(dir)
		require.NoError(t, err)
		require.NoError(t, errors.Join(parent.Sync(), parent.Close()))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.disks = append(m.disks, d)
	return d
}

// logImage is a Raft log with the term and the vote.
type logImage struct {
	logs   map[uint64]raft.Log
	stable map[string][]byte
}

func newLogImage() logImage {
	return logImage{logs: make(map[uint64]raft.Log), stable: make(map[string][]byte)}
}

func (i logImage) clone() logImage {
	return logImage{logs: maps.Clone(i.logs), stable: maps.Clone(i.stable)}
}

// powerDisk contains the store's tables, the Raft log and its journal of one node. Like in bbolt, each
// operation on the log is atomic.
type powerDisk struct {
	mains *mains
	// dir is the node's real directory. It only contains the file with the node's committed
	// position.
	dir string
	// Reads see cached. durable is what has been synced, and pending contains the changes between
	// the two.
	cached, durable logImage
	pending         []func(*logImage)
	tables          *vfs.MemFS
	journal         *journaltest.Disk
	// after and the fields below it are the disk's contents after the power loss.
	after        logImage
	journalAfter *journaltest.Disk
	tablesAfter  *vfs.MemFS
	committed    []byte
}

// committedFile is the file in which package raftlog stores the node's committed position.
const committedFile = "committed"

// lazySyncs is the number of changes that a lazy disk syncs together.
const lazySyncs = 20

// write changes the cache and then syncs the change. The power may fail in between.
func (d *powerDisk) write(change func(*logImage)) error {
	d.mains.mu.Lock()
	change(&d.cached)
	d.pending = append(d.pending, change)
	late := d.mains.lazy && len(d.pending) < lazySyncs
	d.mains.mu.Unlock()
	if late {
		return nil
	}
	d.mains.mu.Lock()
	defer d.mains.mu.Unlock()
	for _, change := range d.pending {
		change(&d.durable)
	}
	d.pending = nil
	return nil
}

// bound returns the first or the last index of the log.
func (d *powerDisk) bound(better func(a, b uint64) bool) uint64 {
	d.mains.mu.Lock()
	defer d.mains.mu.Unlock()
	var best uint64
	for index := range d.cached.logs {
		if best == 0 || better(index, best) {
			best = index
		}
	}
	return best
}

func (d *powerDisk) FirstIndex() (uint64, error) {
	return d.bound(func(a, b uint64) bool { return a < b }), nil
}

func (d *powerDisk) LastIndex() (uint64, error) {
	return d.bound(func(a, b uint64) bool { return a > b }), nil
}

func (d *powerDisk) GetLog(index uint64, log *raft.Log) error {
	d.mains.mu.Lock()
	defer d.mains.mu.Unlock()
	entry, ok := d.cached.logs[index]
	if !ok {
		return raft.ErrLogNotFound
	}
	*log = entry
	return nil
}

func (d *powerDisk) StoreLog(log *raft.Log) error { return d.StoreLogs([]*raft.Log{log}) }

func (d *powerDisk) StoreLogs(logs []*raft.Log) error {
	return d.write(func(i *logImage) {
		for _, log := range logs {
			i.logs[log.Index] = *log
		}
	})
}

func (d *powerDisk) DeleteRange(from, to uint64) error {
	return d.write(func(i *logImage) {
		maps.DeleteFunc(i.logs, func(index uint64, _ raft.Log) bool { return from <= index && index <= to })
	})
}

func (d *powerDisk) Set(key, value []byte) error {
	name, value := string(key), slices.Clone(value)
	return d.write(func(i *logImage) { i.stable[name] = value })
}

func (d *powerDisk) Get(key []byte) ([]byte, error) {
	d.mains.mu.Lock()
	defer d.mains.mu.Unlock()
	value, ok := d.cached.stable[string(key)]
	if !ok {
		return nil, raftboltdb.ErrKeyNotFound
	}
	return value, nil
}

func (d *powerDisk) SetUint64(key []byte, value uint64) error {
	return d.Set(key, fmt.Append(nil, value))
}

func (d *powerDisk) GetUint64(key []byte) (value uint64, err error) {
	text, err := d.Get(key)
	if err == nil {
		_, err = fmt.Sscan(string(text), &value)
	}
	return value, err
}

func (d *powerDisk) Close() error { return nil }

// powered is a cluster whose disks share a power supply.
type powered struct {
	t     *testing.T
	mains *mains
	nodes []*restartable
}

// startPowered starts three nodes that truncate their logs often.
func startPowered(t *testing.T, random *rand.Rand, lazy bool) *powered {
	t.Helper()
	p := &powered{t: t, mains: &mains{random: random, lazy: lazy}}
	p.nodes = startCluster(t, func(c *Config) {
		c.SnapshotBytes, c.TrailingBytes = 64<<10, 1
		plug(c, p.mains.newDisk(t, c.DataDir))
	})
	for _, n := range p.nodes { // a node checks that these directories exist
		require.NoError(t, os.MkdirAll(filepath.Join(n.c.DataDir, "store"), 0o750))
	}
	return p
}

// plug makes a node use the disk d.
func plug(c *Config, d *powerDisk) {
	c.store = func(o *store.Options) { o.FS = d.tables }
	c.journal = func(o *journal.Config) { o.Store, o.Disk, o.Pages = besides{d, o.Store}, d.journal, 32 }
}

// besides replaces the log's file with a simulated disk. The file itself is only closed.
type besides struct {
	*powerDisk
	file raftlog.Store
}

func (b besides) Close() error { return b.file.Close() }

// work publishes through all nodes, and cuts the power after clients have got a number of receipts.
func (p *powered) work(round, receipts int) {
	p.t.Helper()
	p.workUntil(round, receipts, p.mains.fail)
}

// failDuringRecords cuts the power while a majority of the nodes is writing a record to its journal.
func (p *powered) failDuringRecords() {
	testenv.Eventually(p.t, func() bool {
		p.mains.stalled.Lock()
		defer p.mains.stalled.Unlock()
		// If the followers have already synced the record that the leader stalls at, no other follows. So this gives
		// up long before the disk would count as hung, and tries again.
		for range 200 {
			if p.mains.unsynced() >= 2 {
				p.mains.fail()
				return true
			}
			time.Sleep(time.Millisecond)
		}
		return false
	}, time.Minute, 10*time.Millisecond)
}

// workUntil is work with its own way to cut the power.
func (p *powered) workUntil(round, receipts int, fail func()) {
	p.t.Helper()
	loading, stop := context.WithCancel(p.t.Context())
	defer stop()
	var loads sync.WaitGroup
	for i, n := range p.nodes {
		loads.Go(func() {
			for j := 0; loading.Err() == nil; j++ {
				es := bulky(0, 5)
				for k := range es {
					es[k].EventID = fmt.Sprintf("round %d, node %d, batch %d, event %d", round, i, j, k)
				}
				if got, err := n.publish(loading, es); err == nil {
					p.mains.acknowledge(got)
				}
			}
		})
	}
	before := len(p.mains.acknowledged())
	require.Eventually(p.t, func() bool { return len(p.mains.acknowledged()) >= before+receipts }, time.Minute, time.Millisecond, "load runs")
	fail()
	stop()
	loads.Wait()
}

// restart restarts all nodes with the contents of their disks.
func (p *powered) restart() error { return p.restartFirst(len(p.nodes)) }

// restartFirst is restart for some of the nodes. The others stay down.
func (p *powered) restartFirst(count int) error {
	for _, n := range p.nodes {
		require.NoError(p.t, n.Close())
	}
	p.mains.restore()
	for i, n := range p.nodes {
		plug(&n.c, p.mains.disks[i])
	}
	for _, n := range p.nodes[:count] {
		started, err := newAgain(p.t, n.c)
		if err != nil {
			return err
		}
		n.Node = started
	}
	return nil
}

// stopped waits until all nodes are ready, and returns false. If a node stops because another one
// is missing its data, stopped returns true.
func (p *powered) stopped() (stopped bool) {
	p.t.Helper()
	testenv.Eventually(p.t, func() bool {
		ready := 0
		for _, n := range p.nodes {
			if err := n.Node.failed(); err != nil {
				require.ErrorIs(p.t, err, oncelog.ErrCorrupt)
				stopped = true
			}
			if n.Ready(p.t.Context()) == nil {
				ready++
			}
		}
		return stopped || ready == len(p.nodes)
	}, time.Minute, 20*time.Millisecond)
	return stopped
}

// missing returns the acknowledged events that the cluster has lost.
func (p *powered) missing() (missing []oncelog.Receipt) {
	p.t.Helper()
	awaitReady(p.t, p.nodes[0].Node, p.nodes[1].Node, p.nodes[2].Node)
	return p.missingOnFirst()
}

// missingOnFirst is missing for a cluster whose first node is ready.
func (p *powered) missingOnFirst() (missing []oncelog.Receipt) {
	p.t.Helper()
	held := make(map[uint64]oncelog.Key)
	for r, err := range p.nodes[0].Events(p.t.Context(), oncelog.Query{}, oncelog.Linearizable) {
		require.NoError(p.t, err)
		held[r.ID] = r.Key()
	}
	for _, r := range p.mains.acknowledged() {
		if held[r.ID] != r.Key {
			missing = append(missing, r)
		}
	}
	return missing
}

// All nodes lose power at the same time, several times, at random moments. Afterwards, every
// acknowledged event still has its id, and the nodes agree.
func TestPowerLossOfAllNodesLosesNothingAcknowledged(t *testing.T) {
	t.Parallel()
	random := testenv.NewRand(t).Rand
	p := startPowered(t, random, false)
	for round := range 5 {
		p.work(round, 5+random.IntN(400))
		ghost := someEvent(fmt.Sprintf("ghost %d", round))
		receipts, err := p.nodes[0].publish(t.Context(), []oncelog.Event{ghost})
		require.NoError(t, err)
		require.NoError(t, p.restart())
		require.Empty(t, p.missing())
		again, err := p.nodes[0].publish(t.Context(), []oncelog.Event{ghost})
		require.NoError(t, err)
		require.Equal(t, []oncelog.Status{oncelog.Stored, oncelog.Stored}, []oncelog.Status{receipts[0].Status, again[0].Status},
			"the nodes did lose power")
		p.mains.acknowledge(again)
		awaitSameState(t, p.nodes)
	}
}

// A torn record is normal after a power loss. If the nodes took it for damage, two of them would wait for the
// third.
func TestTwoNodesElectALeaderAfterTornRecords(t *testing.T) {
	t.Parallel()
	p := startPowered(t, rand.New(rand.NewPCG(1, 4)), false)
	for round := range 3 {
		for _, d := range p.mains.disks {
			testenv.Eventually(t, func() bool {
				generation, _ := d.GetUint64(journal.GenerationKey)
				return generation != 0
			}, time.Minute, 10*time.Millisecond)
		}
		p.workUntil(round, 200, p.failDuringRecords)
		require.NoError(t, p.restartFirst(2))
		awaitReady(t, p.nodes[0].Node, p.nodes[1].Node)
		require.Empty(t, p.missingOnFirst())
		p.nodes[2].restart()
		awaitSameState(t, p.nodes)
	}
}

// This verifies that the first test would detect disks that acknowledge writes before syncing
// them.
func TestPowerLossTellsDisksThatAnswerTooEarly(t *testing.T) {
	t.Parallel()
	p := startPowered(t, rand.New(rand.NewPCG(1, 3)), true)
	for _, n := range p.nodes {
		n.failed = true // any node may notice that another one lacks events, and stop
	}
	for round := range 20 {
		p.work(round, 100)
		if err := p.restart(); err != nil {
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
			return
		}
		if p.stopped() || len(p.missing()) > 0 {
			return
		}
	}
	t.Fatal("nothing was noticed")
}
