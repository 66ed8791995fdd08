//go:build long

package benchmarks

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

const (
	keysVariable = "ONCELOG_KEYS"
	// keyCacheVariable sets key-cache-mib. Without it, the node has its default settings.
	keyCacheVariable = "ONCELOG_KEYS_MIB"
	loadVariable     = "ONCELOG_LOAD_SECONDS"
	// publishedVariable, if set, makes the benchmark publish all keys, as a check of the generator.
	publishedVariable = "ONCELOG_KEYS_PUBLISHED"
	// sampleEvents is how many events are published before the keys are generated.
	sampleEvents = 20 * batchEvents
)

// One node with ONCELOG_KEYS keys runs in a container with 1 GiB. "make keys" runs it. With EARLIER_PROGRAM, it also
// counts that program's reads. Nothing else should read from the disk of the temporary directory.
func BenchmarkManyKeys(b *testing.B) {
	keys, load := benchSize(b, keysVariable, 20_000_000), time.Duration(benchSize(b, loadVariable, 60))*time.Second
	dir := b.TempDir()
	var disk unix.Statfs_t
	require.NoError(b, unix.Statfs(dir, &disk))
	// The load adds keys too, and the rest is for its events, the Raft log and compactions.
	needed := 40*(int64(keys)+100_000*int64(load.Seconds())) + 3e9
	require.Greater(b, int64(disk.Bavail)*disk.Bsize, needed, "%s lacks free space", dir)
	readDevice(b, dir)

	l := newContainedLog(b, dir)
	l.fill(b, largeCustomers, sampleEvents)
	l.printSingles(b, "in a small log")
	sample := l.sent.Load()
	l.command(b, "retention", "set", rig.UsageTopic, "--max-bytes", "100MB", "--yes")
	lastLevel := l.grow(b, keys)

	if earlier := os.Getenv(earlierVariable); earlier != "" {
		l.start(b, earlier)
		l.printReads(b, "earlier program")
		l.stop(b, "TERM")
	}
	l.start(b, nodetest.Program(b))
	l.printReads(b, "this program")
	l.requireKnown(b, sample)
	l.printSingles(b, "in the large log")
	l.printBatches(b, load)
	left := slices.DeleteFunc(slices.Clone(lastLevel), func(path string) bool { return unix.Access(path, unix.F_OK) != nil })
	fmt.Printf("compactions have replaced %d of the last level's %d tables\n", len(lastLevel)-len(left), len(lastLevel))

	l.fill(b, largeCustomers, 50*batchEvents) // so there are entries to replay
	l.stop(b, "KILL")
	l.start(b, nodetest.Program(b))
	l.requireKnown(b, sample)
	l.stop(b, "TERM")
	if l.keyCacheMiB == 0 {
		l.printRatesByMemory(b, keys, min(load, 15*time.Second))
	}
	began := time.Now()
	l.command(b, "verify", "--data-dir", l.node.Dir())
	fmt.Printf("verified in %.0f s\n", time.Since(began).Seconds())
}

// grow adds the keys, stops the node, and returns the tables that it has generated for the last level.
func (l *containedLog) grow(b *testing.B, keys int) (lastLevel []string) {
	if os.Getenv(publishedVariable) != "" {
		l.measure(b, l.batches(largeCustomers), keys)
		require.NoError(b, l.Stop(b.Context()))
		return nil
	}
	require.NoError(b, l.Stop(b.Context()))
	// The generator needs the store's internals.
	cmd := exec.CommandContext(b.Context(), "go", "test", "-vet=off", "-tags", "long", "../../../raftfsm/store",
		"-run", "^$", "-bench", "^BenchmarkGrowKeys$", "-benchtime", "1x", "-timeout", "0")
	cmd.Env = append(os.Environ(), "ONCELOG_GROWN_STORE="+filepath.Dir(l.tableDir()), keysVariable+"="+strconv.Itoa(keys))
	out, err := cmd.CombinedOutput()
	fmt.Printf("%s", out)
	require.NoError(b, err)
	var count, first, last int
	_, err = fmt.Sscanf(string(regexp.MustCompile(`L6: .*`).Find(out)), "L6: %d keys in tables %d to %d", &count, &first, &last)
	require.NoError(b, err)
	for number := first; number <= last; number++ {
		lastLevel = append(lastLevel, filepath.Join(l.tableDir(), fmt.Sprintf("%06d.sst", number)))
	}
	return lastLevel
}

// printReads counts the reads for new events with an empty page cache. They are too few to cause a compaction.
func (l *containedLog) printReads(b *testing.B, name string) {
	// This loads all tables, and lets the memtables reach their full size.
	l.fill(b, largeCustomers, 200*batchEvents)
	l.awaitQuiet(b)
	const batches = 10
	device, process := readDevice(b, l.tableDir()), l.io(b)
	w := l.batches(largeCustomers)
	w.workers = 1
	for range batches {
		l.evict(b)
		w.most += batchEvents
		require.NoError(b, w.run(b.Context()))
	}
	deviceNow, processNow := readDevice(b, l.tableDir()), l.io(b)
	each := func(n uint64) float64 { return float64(n) / (batches * batchEvents) }
	fmt.Printf("%s, for a new event: %.2f reads and %.0f bytes at the device, %.0f of them the node's; %.2f calls for %.0f bytes\n",
		name, each(deviceNow.reads-device.reads), each(deviceNow.bytes-device.bytes), each(processNow.ReadBytes-process.ReadBytes),
		each(processNow.SyscR-process.SyscR), each(processNow.RChar-process.RChar))
}

// awaitQuiet waits until compactions have stopped reading.
func (l *containedLog) awaitQuiet(b *testing.B) {
	for {
		before := l.io(b)
		sleep.For(b.Context(), 2*time.Second)
		if l.io(b).RChar-before.RChar < 1<<20 {
			return
		}
	}
}

func (l *containedLog) io(b *testing.B) procfs.ProcIO {
	io, err := l.process.IO()
	require.NoError(b, err)
	return io
}

// printSingles publishes 300 events a second, for long enough that the node could warn if the load is long too.
func (l *containedLog) printSingles(b *testing.B, name string) {
	var times []time.Duration
	ticks := time.Tick(time.Second / 300)
	w := l.connected(1, 1, func(c *bareConn) error {
		<-ticks
		began := time.Now()
		err := c.post("/publish", func(dst []byte) []byte { return l.appendNext(dst, largeCustomers, "") })
		times = append(times, time.Since(began))
		return err
	})
	w.most = int64(300 * min(1+benchSize(b, loadVariable, 60)/10, 120))
	require.NoError(b, w.run(b.Context()))
	slices.Sort(times)
	fmt.Printf("single events %s: a median of %v at %.0f/s; %s\n", name, times[len(times)/2], w.rate(), l.warning(b))
}

func (l *containedLog) printBatches(b *testing.B, load time.Duration) {
	l.awaitQuiet(b)
	limit := l.randomReads(b)
	l.evict(b)
	w, before := l.batches(largeCustomers), readDevice(b, l.tableDir())
	w.runFor(b, load)
	reads := float64(readDevice(b, l.tableDir()).reads-before.reads) / w.took.Seconds()
	status, err := l.process.NewStatus()
	require.NoError(b, err)
	files, err := l.process.FileDescriptorsLen()
	require.NoError(b, err)
	fmt.Printf("batches: %.0f events/s, and %.0f reads/s including compactions; the disk allows %.0f\n", w.rate(), reads, limit)
	fmt.Printf("at most %d MiB; %d open files; %s\n", status.VmHWM>>20, files, l.warning(b))
}

// printRatesByMemory restarts the node with other key caches. The container always leaves as much for everything else,
// including the page cache.
func (l *containedLog) printRatesByMemory(b *testing.B, keys int, load time.Duration) {
	for _, bytesPerKey := range []float64{0.1, 0.25, 0.5, 1, 1.5} {
		l.keyCacheMiB = max(int(bytesPerKey*float64(keys))>>20, 1)
		l.memoryMiB = containerMiB*3/4 + l.keyCacheMiB
		l.start(b, nodetest.Program(b))
		l.printReads(b, fmt.Sprint(bytesPerKey, " bytes per key"))
		w := l.batches(largeCustomers)
		w.runFor(b, load)
		fmt.Printf("%v bytes per key, in batches: %.0f events/s\n", bytesPerKey, w.rate())
		l.stop(b, "TERM")
	}
}

func (l *containedLog) warning(b *testing.B) string {
	view, err := l.log.Cluster(b.Context())
	require.NoError(b, err)
	return cmp.Or(view.Nodes[0].MemoryWarning, "no warning")
}

// requireKnown repeats the events up to sample, which are in all levels, some of the later ones, and the newest.
func (l *containedLog) requireKnown(b *testing.B, sample int64) {
	var events []oncelog.Event
	for n, last := int64(1), l.sent.Load(); n <= last; n++ {
		if n <= sample || n%(last/sampleEvents) == 0 || n > last-batchEvents {
			var e oncelog.Event
			require.NoError(b, json.Unmarshal(appendEvent(nil, n, largeCustomers, ""), &e))
			events = append(events, e)
		}
	}
	for batch := range slices.Chunk(events, batchEvents) {
		receipts, err := l.log.PublishBatch(b.Context(), batch)
		require.NoError(b, err)
		for i, r := range receipts {
			require.Equal(b, oncelog.Duplicate, r.Status, batch[i].EventID)
		}
	}
	fmt.Printf("all %d retries were recognized\n", len(events))
}
