//go:build long

package benchmarks

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// containedLog is a node that begins as a process, and continues in a container with the same directory and addresses.
type containedLog struct {
	largeLog
	// name is the name of the container and of its empty image.
	name    string
	process procfs.Proc
	// These apply to the next start. A key cache of 0 means the default.
	memoryMiB, keyCacheMiB int
}

const containerMiB = 1024

func newContainedLog(b *testing.B, dir string) *containedLog {
	s := startSubjectWith(b, nodetest.Program(b), cluster.Options{Nodes: 1, Timeout: rig.Patience, Dir: dir, Pprof: true})
	l := &containedLog{largeLog: largeLog{subject: s, node: s.Nodes()[0]}, name: fmt.Sprint("oncelog-keys-", os.Getpid())}
	l.memoryMiB, l.keyCacheMiB = containerMiB, benchSize(b, keyCacheVariable, 0)
	empty := filepath.Join(b.TempDir(), "empty.tar")
	require.NoError(b, os.WriteFile(empty, make([]byte, 1024), 0o600))
	docker(b, "import", empty, l.name)
	b.Cleanup(func() {
		docker(b, "rm", "--force", l.name)
		docker(b, "rmi", l.name)
	})
	fmt.Printf("the node serves its profiles at %s\n", l.node.Addresses().Pprof)
	return l
}

func docker(b *testing.B, args ...string) string {
	out, err := exec.CommandContext(context.WithoutCancel(b.Context()), "docker", args...).CombinedOutput()
	require.NoError(b, err, "%s", out)
	return strings.TrimSpace(string(out))
}

// start runs a program with an empty page cache, and waits for its first receipt.
func (l *containedLog) start(b *testing.B, program string, flags ...string) {
	l.evict(b)
	at, memory, began := l.node.Addresses(), fmt.Sprint(l.memoryMiB, "m"), time.Now()
	args := []string{
		"run", "--detach", "--pull", "never", "--name", l.name, "--memory", memory, "--memory-swap", memory,
		"--network", "host", "--user", fmt.Sprintf("%d:%d", os.Getuid(), os.Getgid()),
		"--volume", program + ":/oncelog:ro", "--volume", l.node.Dir() + ":/data", l.name,
		"/oncelog", "serve", "--data-dir", "/data", "--key-cache-mib", strconv.Itoa(l.keyCacheMiB),
		"--http-addr", at.HTTP, "--raft-addr", at.Raft, "--gossip-addr", at.Gossip, "--pprof-addr", at.Pprof,
	}
	docker(b, append(args, flags...)...)
	pid, err := strconv.Atoi(docker(b, "inspect", "--format", "{{.State.Pid}}", l.name))
	require.NoError(b, err)
	event := l.appendNext(nil, largeCustomers, "")
	for {
		if l.process, err = procfs.NewProc(pid); err != nil || time.Since(began) > 10*time.Minute {
			b.Fatalf("the node didn't start:\n%s", docker(b, "logs", l.name))
		}
		w := l.posting(1, 1, "/publish", func(dst []byte) []byte { return append(dst, event...) })
		w.most = 1
		if w.run(b.Context()) == nil {
			break
		}
		sleep.For(b.Context(), 20*time.Millisecond)
	}
	fmt.Printf("the first receipt came after %.1f s and %d MiB of reads\n", time.Since(began).Seconds(), l.io(b).ReadBytes>>20)
}

// stop fails if the node has already ended, for example for lack of memory.
func (l *containedLog) stop(b *testing.B, signal string) {
	fmt.Printf("kill -%s\n", signal)
	docker(b, "kill", "--signal", signal, l.name)
	docker(b, "wait", l.name)
	docker(b, "rm", l.name)
}

func (l *containedLog) tableDir() string { return filepath.Join(l.node.Dir(), "store", "gen-000001") }

func (l *containedLog) tables(b *testing.B) []string {
	paths, err := filepath.Glob(filepath.Join(l.tableDir(), "*.sst"))
	require.NoError(b, err)
	return paths
}

// evict drops the tables from the page cache.
func (l *containedLog) evict(b *testing.B) {
	for _, path := range l.tables(b) {
		if file, err := os.Open(path); err == nil { // or else a compaction has deleted it
			require.NoError(b, unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED))
			require.NoError(b, file.Close())
		}
	}
}

// randomReads returns how many blocks the disk reads per second, with a lookup's concurrency.
func (l *containedLog) randomReads(b *testing.B) float64 {
	// Blocks aren't aligned, so nearly each of them touches two pages.
	const page, tablePages, concurrency = 4096, 1000, 128
	var files []*os.File
	for _, path := range l.tables(b) {
		if info, err := os.Stat(path); err != nil || info.Size() < tablePages*page {
			continue
		}
		file, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
		require.NoError(b, err)
		defer func() { _ = file.Close() }()
		files = append(files, file)
	}
	aligned, err := unix.Mmap(-1, 0, concurrency*2*page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	require.NoError(b, err)
	defer func() { _ = unix.Munmap(aligned) }()
	w := &workload{workers: concurrency, size: 1, most: 200_000}
	w.work = func(_ context.Context, i int, more func() bool) (err error) {
		for err == nil && more() {
			_, err = files[rand.IntN(len(files))].ReadAt(aligned[i*2*page:][:2*page], rand.Int64N(tablePages-1)*page)
		}
		return err
	}
	require.NoError(b, w.run(b.Context()))
	return w.rate()
}

type deviceCounts struct{ reads, bytes uint64 }

// readDevice returns what all programs have read from a directory's disk.
func readDevice(b *testing.B, dir string) deviceCounts {
	var info unix.Stat_t
	require.NoError(b, unix.Stat(dir, &info))
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(info.Dev), unix.Minor(info.Dev)))
	require.NoError(b, err, "TMPDIR must be on a disk")
	var reads, merges, sectors uint64
	_, err = fmt.Sscan(string(text), &reads, &merges, &sectors)
	require.NoError(b, err)
	return deviceCounts{reads, 512 * sectors}
}
