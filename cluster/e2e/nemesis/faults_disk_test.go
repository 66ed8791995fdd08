//go:build long

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// strace injects disk faults into the system calls that make a node wait for its disk. If a machine
// has no strace, or doesn't let it trace, these faults are skipped.
const (
	syncCalls  = "fdatasync,fsync"
	writeCalls = "pwrite64"
)

// tamper makes strace inject a fault into a node's system calls until ctx or the node ends. It
// returns when strace has ended. If strace fails, tamper returns an errNotNow.
func tamper(ctx context.Context, n *cluster.Node, calls, how string) error {
	strace, err := exec.LookPath("strace")
	if err != nil {
		return fmt.Errorf("%w: %w", errNotNow, err)
	}
	tracer := exec.CommandContext(ctx, strace, "-f", "-qq", "-o", "/dev/null", "-p", strconv.Itoa(n.PID()),
		"-e", "trace="+calls, "-e", "inject="+calls+":"+how)
	tracer.SysProcAttr = launch.ProcessAttributes()
	// When strace gets a SIGTERM, it detaches from the node.
	tracer.Cancel = func() error { return tracer.Process.Signal(syscall.SIGTERM) }
	// While strace delays a call, it notices neither the end of the node nor a signal.
	tracer.WaitDelay = time.Second
	if err := tracer.Run(); err != nil && ctx.Err() == nil && rig.Running(n) {
		return fmt.Errorf("%w: strace: %w", errNotNow, err)
	}
	return nil
}

// slowDisk delays a node's syncs.
func slowDisk(ctx context.Context, m *nemesis, random *rand.Rand) error {
	n, d, each := m.any(random), rig.Between(random, time.Second, 4*time.Second), rig.Between(random, 20*time.Millisecond, 500*time.Millisecond)
	m.note("slow disk of %s for %s, %s a write", n, d.Round(time.Millisecond), each.Round(time.Millisecond))
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return delaySyncs(ctx, n, each)
}

// delaySyncs delays each of a node's syncs until ctx ends.
func delaySyncs(ctx context.Context, n *cluster.Node, each time.Duration) error {
	return tamper(ctx, n, syncCalls, fmt.Sprintf("delay_enter=%d", each.Microseconds()))
}

// failingDisk makes a node's sync fail. This must end the node.
func failingDisk(ctx context.Context, m *nemesis, random *rand.Rand) error {
	return m.doom(ctx, random, "failing disk", syncCalls, "error=EIO", "input/output error")
}

// fullDisk makes a node's writes to its Raft log fail for lack of space.
func fullDisk(ctx context.Context, m *nemesis, random *rand.Rand) error {
	return m.doom(ctx, random, "full disk", writeCalls, "error=ENOSPC", "no space left on device")
}

// hungDisk delays a sync for longer than a node waits.
func hungDisk(ctx context.Context, m *nemesis, random *rand.Rand) error {
	return m.doom(ctx, random, "hung disk", syncCalls, fmt.Sprintf("delay_enter=%d", time.Minute.Microseconds()), "the disk hangs")
}

// doomTime limits how long a node with a broken disk may take to end: 10 s until a write times out,
// 4 s to stop, and some reserve. A node that can't reach a leader writes nothing, and doesn't
// notice the fault.
const doomTime = 18 * time.Second

// doom breaks a node's disk. The node must end and log the reason. Later, doom restarts it with a
// working disk.
func (m *nemesis) doom(ctx context.Context, random *rand.Rand, name, calls, how, reason string) error {
	n := m.any(random)
	m.note("%s of %s", name, n)
	before, err := rig.CountLogged(n, reason)
	if err != nil {
		return err
	}
	m.setDoomed(n, true)
	defer m.setDoomed(n, false)
	waiting, cancel := context.WithTimeout(ctx, doomTime)
	defer cancel()
	if err := tamper(waiting, n, calls, how); err != nil {
		return err
	}
	if !endsSoon(ctx, n) {
		return fmt.Errorf("%w: %s has written nothing", errNotNow, n)
	}
	m.note("%s of %s: it has ended: %v", name, n, n.Err())
	if said, err := rig.CountLogged(n, reason); said == before || n.Err() == nil {
		err = errors.Join(err, n.Err(), n.Start())
		return fmt.Errorf("%w: %s ended and did not say %q: %w", cluster.ErrBroken, n, reason, err)
	}
	sleep.For(ctx, rig.Between(random, 0, 2*time.Second))
	err = n.Start()
	m.settle(ctx, random)
	return err
}

// endsSoon reports whether the node ends within 6 s and its end was reported. Strace no longer delays
// it, and a node takes up to 4 s to stop.
func endsSoon(ctx context.Context, n *cluster.Node) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 6*time.Second)
	defer cancel()
	select {
	case <-rig.Hooks.LastRun(n).Reported:
		return true
	case <-ctx.Done():
		return false
	}
}

func (m *nemesis) setDoomed(n *cluster.Node, doomed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.doomed[n] = doomed
}

// isDoomed reports whether a fault should end the node.
func (m *nemesis) isDoomed(n *cluster.Node) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.doomed[n]
}
