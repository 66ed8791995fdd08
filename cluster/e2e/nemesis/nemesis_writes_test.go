//go:build long

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
)

const (
	// resumeTime limits how long a cluster without any fault may take to accept an event. Its nodes may
	// just have started.
	resumeTime = 30 * time.Second
	// stallTime is the limit while a majority has been healthy all along. It's shorter than Raft's
	// timeout for a request, which would end most stalls.
	stallTime = 5 * time.Second
)

// probe publishes an event at each of the nodes, and reports whether one of them accepted it.
func (m *nemesis) probe(ctx context.Context, nodes []*cluster.Node) bool {
	begin := time.Now()
	var accepted atomic.Bool
	var publishing sync.WaitGroup
	for _, n := range nodes {
		publishing.Go(func() {
			if m.publish(context.WithoutCancel(ctx), n) {
				accepted.Store(true)
				m.wrote.Store(&begin)
			}
		})
	}
	publishing.Wait()
	return accepted.Load()
}

// requireWrites returns an error unless one of the nodes accepts an event that is sent within a time.
func (m *nemesis) requireWrites(ctx context.Context, limit time.Duration, nodes []*cluster.Node) error {
	begin := time.Now()
	for !m.probe(ctx, nodes) {
		if time.Since(begin) > limit {
			return fmt.Errorf("%w: no event was accepted for %s\n%s",
				cluster.ErrBroken, time.Since(begin).Round(time.Second), m.cluster.Diagnose(context.WithoutCancel(ctx)))
		}
		time.Sleep(poll.Interval)
	}
	return nil
}

// resumesAfterProcesses checks that writes resume after a fault of processes. A failing link may be in the
// way, so the time limit only starts once that is over.
func (m *nemesis) resumesAfterProcesses(ctx context.Context) error {
	if m.probe(ctx, m.cluster.Alive()) {
		return nil
	}
	m.linkFaults.Lock()
	defer m.linkFaults.Unlock()
	return m.requireWrites(ctx, resumeTime, m.cluster.Alive())
}

// resumesAfterLinks checks that writes resume after a fault of links. It can't hold up a fault of processes,
// but the check after that fault counts for both.
func (m *nemesis) resumesAfterLinks(ctx context.Context) error {
	begin := time.Now()
	return m.cluster.Await(context.WithoutCancel(ctx), "writes to resume", func(ctx context.Context) error {
		if wrote := m.wrote.Load(); wrote != nil && wrote.After(begin) || m.err() != nil || m.probe(ctx, m.cluster.Alive()) {
			return nil
		}
		return errors.New("no node accepts an event")
	})
}
