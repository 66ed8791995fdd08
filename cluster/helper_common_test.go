package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/hooks"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/node/backup"
)

// setSchema sets a schema, and returns when all nodes have it.
func setSchema(t testing.TB, c *Cluster, s oncelog.Schema) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), "a schema on all nodes", func(ctx context.Context) error {
		pending, err := c.nodes[0].Client().SetSchema(ctx, s)
		if len(pending) > 0 {
			return fmt.Errorf("pending: %v", pending)
		}
		return err
	}))
}

// walkFiles calls visit with each file below a directory. It skips files that are deleted in the
// meantime.
func walkFiles(dir string, visit func(path string, d fs.DirEntry) error) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			err = visit(path, d)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// pending returns the nodes that have yet to purge erased events.
func (c *Cluster) pending(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	e, err := c.Alive()[0].Client().Erasures(ctx)
	return e.Pending, err
}

// sees returns an error if this node's gossip reports another status than want for the other node.
func (n *Node) sees(ctx context.Context, other *Node, want oncelog.Liveness) error {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	view, err := n.Client().Cluster(ctx)
	if err != nil {
		return err
	}
	for _, m := range view.Nodes {
		if m.Name == other.Name() && m.Status != want {
			return fmt.Errorf("it sees %s %s", m.Name, m.Status)
		}
	}
	return nil
}

// awaitStopped waits until a node has stopped on its own.
func (c *Cluster) awaitStopped(t *testing.T, n *Node) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), n.Name()+" to stop", func(context.Context) error {
		if n.running() {
			return fmt.Errorf("%s runs", n)
		}
		return nil
	}))
}

// logged returns how many times a node's output contains a text.
func logged(t *testing.T, n *Node, text string) int {
	t.Helper()
	count, err := n.said(text)
	require.NoError(t, err)
	return count
}

// said is like logged, but returns an error.
func (n *Node) said(text string) (count int, err error) {
	log, err := os.ReadFile(n.LogPath())
	return strings.Count(string(log), text), err
}

// mustLead waits until there is a leader, and returns it.
func (c *Cluster) mustLead(t *testing.T) *Node {
	t.Helper()
	n, err := c.Leader(t.Context())
	require.NoError(t, err)
	return n
}

// numberFrom returns the number in an environment variable, or otherwise if the variable isn't set.
func numberFrom(t *testing.T, variable string, otherwise int) int {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	require.NoError(t, err, variable)
	require.Positive(t, n, variable)
	return n
}

// others returns all nodes except n.
func (c *Cluster) others(n *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(o *Node) bool { return o == n })
}

// restore starts a cluster of three nodes, whose first node has the content of a backup.
func restore(t *testing.T, path string, info backup.Info) *Cluster {
	t.Helper()
	f, err := backup.Open(t.Context(), path)
	require.NoError(t, err)
	require.Equal(t, info, f.Info)
	dir := t.TempDir()
	_, err = f.Restore(filepath.Join(dir, "n1"), "n1")
	require.NoError(t, err)
	require.NoError(t, f.Close())
	c, err := StartProcesses(t.Context(), nodetest.Program(t), Options{Timeout: patience, Dir: dir})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	stats, err := c.WaitCaughtUp(t.Context())
	require.NoError(t, err)
	for _, s := range stats {
		require.Equal(t, info.Events, s.Unique, s.Node)
		require.Equal(t, info.Received, s.Received, s.Node)
	}
	return c
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// between returns a random duration that is at least least and less than most.
func between(random *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(random.Int64N(int64(most-least)))
}

func positionsOf(events iter.Seq2[oncelog.Record, error]) (positions []uint64, _ error) {
	for r, err := range events {
		if err != nil {
			return positions, err
		}
		positions = append(positions, r.ID)
	}
	return positions, nil
}

// testsHooks does what package cluster doesn't offer to its users.
var testsHooks = hooks.Get[Cluster, Node, Links]()

// specOf returns the settings for a node's next start, which the caller may change while the node is down.
func specOf(n *Node) *launch.Spec { return testsHooks.Spec(n) }

// running reports whether the node is running, even if it's paused.
func (n *Node) running() bool { return testsHooks.LastRun(n).Running }

// wasStarted reports whether the node was ever started.
func (n *Node) wasStarted() bool { return testsHooks.LastRun(n).Started }

// checkReady returns an error unless the node is ready.
func (n *Node) checkReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	return n.Client().Ready(ctx)
}

// askForStats returns a node's counters, or an error if it doesn't respond soon.
func (n *Node) askForStats(ctx context.Context, consistency oncelog.Consistency) (oncelog.Stats, error) {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	return n.Client().Stats(ctx, consistency)
}
