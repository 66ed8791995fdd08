package rig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/node/datadir"
)

// Running reports whether the node is running, even if it's paused.
func Running(n *cluster.Node) bool { return Hooks.LastRun(n).Running }

// Started reports whether the node was ever started.
func Started(n *cluster.Node) bool { return Hooks.LastRun(n).Started }

// CheckReady returns an error unless the node is ready.
func CheckReady(ctx context.Context, n *cluster.Node) error {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	return n.Client().Ready(ctx)
}

// Stats returns a node's counters, or an error if it doesn't respond soon.
func Stats(ctx context.Context, n *cluster.Node, consistency oncelog.Consistency) (oncelog.Stats, error) {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	return n.Client().Stats(ctx, consistency)
}

// CheckVotes returns an error unless node n sees each of the wanted nodes as a member exactly
// once, with a vote and under another id than old.
func CheckVotes(ctx context.Context, n *cluster.Node, wanted []*cluster.Node, old string) error {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	view, err := n.Client().Cluster(ctx)
	if err != nil {
		return err
	}
	for _, w := range wanted {
		found := 0
		for _, member := range view.Nodes {
			if member.Name != w.Name() || member.Status == oncelog.Left {
				continue
			}
			if found++; member.Role == oncelog.Nonvoter || member.ID == old {
				return fmt.Errorf("%s is a %s, id %s", w.Name(), member.Role, member.ID)
			}
		}
		if found != 1 {
			return fmt.Errorf("%s is a member %d times", w.Name(), found)
		}
	}
	return nil
}

// CheckSees returns an error if node n's gossip reports another status than want for the other node.
func CheckSees(ctx context.Context, n, other *cluster.Node, want oncelog.Liveness) error {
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

// IndexedThrough returns the position up to which a node has indexed the events, or 0 if it doesn't say.
func IndexedThrough(ctx context.Context, n *cluster.Node) uint64 {
	view, _ := n.Client().Cluster(ctx)
	for _, m := range view.Nodes {
		if m.Name == n.Name() && m.Index != nil {
			return m.Index.Through
		}
	}
	return 0
}

// Logged returns how many times a node's output contains a text.
func Logged(t *testing.T, n *cluster.Node, text string) int {
	t.Helper()
	count, err := CountLogged(n, text)
	require.NoError(t, err)
	return count
}

// CountLogged is like Logged, but returns an error.
func CountLogged(n *cluster.Node, text string) (count int, err error) {
	log, err := os.ReadFile(n.LogPath())
	return strings.Count(string(log), text), err
}

// HTTPClient returns a client that reaches a node's cluster, even on a simulated network. It keeps no connection open.
func HTTPClient(n *cluster.Node) *http.Client {
	transport := &http.Transport{DisableKeepAlives: true}
	if hosts := Spec(n).Hosts; hosts != nil {
		transport.DialContext = hosts(launch.ClientHost).DialContext
	}
	return &http.Client{Transport: transport}
}

// Metrics returns the node's metrics as text.
func Metrics(t testing.TB, n *cluster.Node) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.URL()+"/metrics", http.NoBody)
	require.NoError(t, err)
	res, err := HTTPClient(n).Do(r)
	require.NoError(t, err)
	text, err := io.ReadAll(res.Body)
	require.NoError(t, errors.Join(err, res.Body.Close()))
	return string(text)
}

// Metric returns the value of a node's metric.
func Metric(tb testing.TB, n *cluster.Node, name string) float64 {
	tb.Helper()
	_, rest, found := strings.Cut(Metrics(tb, n), "\n"+name+" ")
	require.True(tb, found, "%s has no metric %s", n.Name(), name)
	value, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
	require.NoError(tb, err)
	return value
}

// NodeID reads a node's id from its data directory.
func NodeID(n *cluster.Node) (string, error) {
	own, err := Identity(n)
	return own.NodeID.String(), err
}

// Identity reads the identity in a node's data directory.
func Identity(n *cluster.Node) (s datadir.Identity, err error) {
	data, err := os.ReadFile(filepath.Join(n.Dir(), datadir.IdentityFile))
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal(data, &s)
}

// BackUp saves a backup from a node to a file, and opens it.
func BackUp(ctx context.Context, n *cluster.Node, path string) (*backup.File, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	content, _, err := n.Client().Backup(ctx, oncelog.Linearizable)
	if err != nil {
		return nil, err
	}
	_, _, err = backup.Save(ctx, path, content)
	if err = errors.Join(err, content.Close()); err != nil {
		return nil, err
	}
	return backup.Open(context.WithoutCancel(ctx), path)
}
