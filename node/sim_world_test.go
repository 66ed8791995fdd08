package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/simnet"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node/raftlog"
)

// world is a cluster under load, whose machines can lose power. It needs a bubble. Only the test's goroutine
// causes faults.
type world struct {
	shape
	t        *testing.T
	seed     uint64
	random   *rand.Rand
	network  *simnet.Network
	machines []*machine
	clients  *simClients
	reached  *tally
	// story lists the faults. output has them too, between the nodes' own lines.
	story  []string
	output testlog.Buffer
}

// shape contains the sizes and settings of a world.
type shape struct {
	nodes, payloadBytes                        int
	snapshotBytes, trailingBytes, catchUpBytes int64
	disableJournal, hasOutliers                bool
}

// machine runs one node.
type machine struct {
	config Config
	disk   *simDisk
	host   *simnet.Host
	// node is nil while the power is off.
	node atomic.Pointer[Node]
	// mayStop is set if the node's disk has run out of space since its start.
	mayStop bool
}

func (m *machine) String() string { return m.config.Name }

func (m *machine) isOn() bool  { return m.node.Load() != nil }
func (m *machine) isOff() bool { return !m.isOn() }
func (m *machine) leads() bool { return m.isOn() && m.node.Load().group.State() == raft.Leader }

func (m *machine) getsCopy() bool { return m.isOn() && m.node.Load().group.CopyStatus() != nil }

// newWorld starts the nodes and their clients, which run until the test ends.
func newWorld(t *testing.T, seed uint64, s shape, reached *tally) *world {
	t.Helper()
	w := &world{shape: s, t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 1)), network: simnet.New(t, seed), reached: reached}
	t.Cleanup(w.explainFailure)
	for i := range s.nodes {
		c := w.configOf(i)
		disk := newSimDisk(t, c.DataDir, reached)
		disk.hasOutliers = s.hasOutliers
		w.machines = append(w.machines, &machine{config: c, disk: disk})
	}
	t.Cleanup(func() { w.cutPower(w.machines...) })
	w.powerOn(w.machines...)
	for _, m := range w.machines {
		awaitReady(t, m.node.Load())
		// A restart looks for this directory on the real disk.
		require.NoError(t, os.MkdirAll(filepath.Join(m.config.DataDir, "store"), 0o750))
	}
	w.clients = newSimClients(w)
	return w
}

func (w *world) configOf(i int) Config {
	addr := func(i, port int) string { return fmt.Sprintf("127.0.0.%d:%d", i+1, port) }
	name := fmt.Sprint("n", i+1)
	c := Config{
		Name: name, DataDir: filepath.Join(w.t.TempDir(), name), BootstrapExpect: w.nodes,
		DisableHTTP: true, RaftAddr: addr(i, 7000), GossipAddr: addr(i, 7946),
		CacheBytes: 1 << 20, FilterBytes: 64 << 10, DiskReserve: 1 << 20, DisableJournal: w.disableJournal,
		SnapshotBytes: w.snapshotBytes, TrailingBytes: w.trailingBytes, CatchUpBytes: w.catchUpBytes,
		Logger: slog.New(slog.NewTextHandler(&w.output, nil)).With("machine", name),
	}
	for other := range w.nodes {
		if other != i {
			c.Join = append(c.Join, addr(other, 7946))
		}
	}
	return c
}

// tell adds a line to the story.
func (w *world) tell(format string, args ...any) {
	line := time.Now().Format("15:04:05.000 ") + fmt.Sprintf(format, args...)
	w.story = append(w.story, line)
	_, _ = fmt.Fprintln(&w.output, "===", line)
}

// explainFailure prints the seed and the faults of a failed test, and saves the nodes' output.
func (w *world) explainFailure() {
	if !w.t.Failed() {
		return
	}
	w.t.Logf("seed %d, %+v:\n%s", w.seed, w.shape, strings.Join(w.story, "\n"))
	file, err := os.CreateTemp(os.TempDir(), fmt.Sprintf("oncelog-disks-%d-*.log", w.seed))
	require.NoError(w.t, err)
	_, err = file.WriteString(w.output.String())
	require.NoError(w.t, errors.Join(err, file.Close()))
	w.t.Log("the nodes' output is in", file.Name())
}

// only returns the machines that fulfill a condition.
func only(machines []*machine, holds func(*machine) bool) []*machine {
	return slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return !holds(m) })
}

// together runs a step for several machines at the same time, and fails the test after an error.
func (w *world) together(machines []*machine, step func(*machine) error) {
	errs := make([]error, len(machines))
	var steps sync.WaitGroup
	for i, m := range machines {
		steps.Go(func() { errs[i] = step(m) })
	}
	steps.Wait()
	require.NoError(w.t, errors.Join(errs...))
}

// powerOn starts the machines that are off.
func (w *world) powerOn(machines ...*machine) {
	w.together(only(machines, (*machine).isOff), func(m *machine) error {
		m.host = w.network.Host(m.config.Name)
		m.config.Network = m.host
		m.disk.plugInto(&m.config)
		n, err := New(m.config)
		if err != nil {
			return fmt.Errorf("%s doesn't start: %w", m, err)
		}
		m.node.Store(n)
		go func() { _ = n.Run(context.Background()) }() // cutPower ends it, and gets the same error
		// Such a node doesn't vote, so after a power loss, a majority could no longer elect a leader.
		if n.dir.Identity().Regression != nil {
			return fmt.Errorf("%s reports that it may have lost entries, although its disk has kept all that was synced", m)
		}
		return nil
	})
}

// cutPower makes machines lose power at the same moment. Their nodes need some time to stop, but nobody hears from
// them anymore, and whatever they still write is discarded.
func (w *world) cutPower(machines ...*machine) {
	machines = only(machines, (*machine).isOn)
	synctest.Wait() // from here on, nothing moves until a connection breaks
	left := make(map[*machine]remains)
	for _, m := range machines {
		w.notePowerLoss(m)
		left[m] = w.freeze(m)
	}
	for _, m := range machines {
		m.host.Kill()
	}
	w.together(machines, func(m *machine) error { return w.discard(m, left[m]) })
}

// notePowerLoss counts the rare states in which a machine is about to lose power.
func (w *world) notePowerLoss(m *machine) {
	if m.disk.isWritingRecord() {
		w.reached.add(tornRecord)
	}
	if m.getsCopy() {
		w.reached.add(interruptedCopy)
	}
	if m.node.Load().group.FSM.Restored() > 0 {
		w.reached.add(installedCopy)
	}
}

// remains is a node that has lost power, with the disk that it still uses.
type remains struct {
	node *Node
	disk *simDisk
	// files has what the small files on the real disk contained at that moment, by path.
	files map[string][]byte
}

// committedFile is the file in which package raftlog stores the node's committed position.
const committedFile = "committed"

// freeze takes a machine's node away, and leaves the machine with what survives a power loss.
func (w *world) freeze(m *machine) remains {
	r := remains{node: m.node.Swap(nil), disk: m.disk, files: make(map[string][]byte)}
	// The disk draws as many numbers as it has sectors, which must not change the seed's next faults.
	m.disk = r.disk.afterPowerLoss(rand.New(rand.NewPCG(w.random.Uint64(), 0)))
	entries, err := os.ReadDir(m.config.DataDir)
	require.NoError(w.t, err)
	for _, entry := range entries {
		if entry.IsDir() || entry.Name() == raftlog.File {
			continue
		}
		path := filepath.Join(m.config.DataDir, entry.Name())
		r.files[path], err = os.ReadFile(path)
		require.NoError(w.t, err)
	}
	if w.random.IntN(4) == 0 { // this file is synced late, so nothing may depend on it
		r.files[filepath.Join(m.config.DataDir, committedFile)] = nil
	}
	return r
}

// discard stops a node that has lost power, and undoes its later changes to real files.
func (w *world) discard(m *machine, r remains) error {
	r.disk.repair()
	// A slow read holds a mutex that closing the store needs, which would stop the virtual time.
	for r.disk.reading.Load() > 0 {
		time.Sleep(time.Millisecond)
	}
	switch err := r.node.Crash(); {
	case m.mayStop && errors.Is(err, syscall.ENOSPC):
		w.reached.add(stoppedNode)
		awaitReleased(w.t, m.config.DataDir)
	case err != nil:
		return fmt.Errorf("%s has failed: %w", m, err)
	}
	m.mayStop = false
	for path, content := range r.files {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// watch waits until some machines fulfill a condition, and returns them. It returns none once the time is up.
func (w *world) watch(limit time.Duration, holds func(*machine) bool) []*machine {
	for begin := time.Now(); time.Since(begin) < limit; time.Sleep(healthySync / 2) {
		synctest.Wait()
		if found := only(w.machines, holds); len(found) > 0 {
			return found
		}
	}
	return nil
}
