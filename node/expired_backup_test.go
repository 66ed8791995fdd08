package node

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// removeAPassword publishes a password among kept events, and has --max-events remove it.
func removeAPassword(t *testing.T, n *Node, name string) {
	t.Helper()
	ctx, before := t.Context(), n.group.Store.RemovedEvents()
	require.NoError(t, n.service().SetRetention(ctx, oncelog.RetentionRule{Topic: "signup", MaxEvents: 1}))
	_, err := n.service().PublishBatch(ctx, sharedBlock(name))
	require.NoError(t, err)
	newest := someEvent(name + "-newest")
	newest.Topic = "signup"
	_, err = n.Publish(ctx, newest)
	require.NoError(t, err)
	require.NoError(t, n.retention.Work(ctx))
	require.NoError(t, n.group.CatchUp(ctx))
	require.Greater(t, n.group.Store.RemovedEvents(), before)
}

// startAfterFirstRound starts a node whose next round is a day away.
func startAfterFirstRound(t *testing.T, c Config) *Node {
	t.Helper()
	n := startReady(t, c)
	removeAPassword(t, n, "first")
	awaitRound(t, n)
	return n
}

func backupHasPassword(t *testing.T, n *Node, c oncelog.Consistency) bool {
	t.Helper()
	backup, _, err := n.local().Backup(t.Context(), c)
	require.NoError(t, err)
	content, err := io.ReadAll(backup)
	require.NoError(t, errors.Join(err, backup.Close()))
	return bytes.Contains(content, []byte(password))
}

func TestABackupHasNoPayloadsThatWereRemovedBeforeIt(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	n := startAfterFirstRound(t, testNode(t, "alone"))
	removeAPassword(t, n, "second")
	require.True(t, backupHasPassword(t, n, oncelog.Stale), "a stale backup doesn't wait")
	require.False(t, backupHasPassword(t, n, oncelog.Linearizable))

	removeAPassword(t, n, "third")
	file := backUp(t, n)
	state, digest := n.group.FSM.State()
	require.Equal(t, digest.String(), file.Info.Digest)
	c := testNode(t, "alone")
	_, err := file.Restore(c.DataDir, c.Name)
	require.NoError(t, err)
	require.False(t, hasPassword(t, c.DataDir))
	require.True(t, hasPassword(t, n.config.DataDir), "the Raft log waits for the next round")
	require.NoError(t, n.Close())
	restored, _ := startReady(t, c).group.FSM.State()
	require.Equal(t, state.Topics, restored.Topics)
}

// startWithStalledSweep starts a node whose next sweep waits until the returned backup is closed.
func startWithStalledSweep(t *testing.T) (n *Node, running io.Closer) {
	t.Helper()
	c, free := nodeWithMeasuredDisk(t)
	c.DiskReserve, c.RequestTimeout = 1<<20, 5*time.Second
	free.Store(2 << 20) // only on such a tight disk does a sweep wait
	n = startAfterFirstRound(t, c)
	removeAPassword(t, n, "second")
	running, err := n.newBackup()
	require.NoError(t, err)
	return n, running
}

func TestABackupThatIsAbandonedDuringItsSweepBlocksNoOther(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, running := startWithStalledSweep(t)
		defer func() { require.NoError(t, running.Close()) }()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := statusOfBackup(ctx, n, oncelog.Linearizable)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		time.Sleep(5 * time.Second)

		status, err := statusOfBackup(t.Context(), n, oncelog.Stale)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, status)
	})
}

func statusOfBackup(ctx context.Context, n *Node, c oncelog.Consistency) (int, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, n.url()+"/backup?consistency="+c.String(), nil)
	if err != nil {
		return 0, err
	}
	response, err := httpClientOf(n).Do(r)
	if err != nil {
		return 0, err
	}
	return response.StatusCode, response.Body.Close()
}

// If the sweep had a deadline, each retry would have to wait for newer removals.
func TestTheSweepBeforeABackupOutlastsTheRequestTimeout(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, running := startWithStalledSweep(t)
		const delay = 12 * time.Second
		time.AfterFunc(delay, func() { _ = running.Close() })

		begun := time.Now()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.url()+"/backup", nil)
		require.NoError(t, err)
		r.Header.Set("Request-Timeout", "1")
		response, err := httpClientOf(n).Do(r)
		require.NoError(t, err)
		content, err := io.ReadAll(response.Body)
		require.NoError(t, errors.Join(err, response.Body.Close()))
		require.Equal(t, http.StatusOK, response.StatusCode)
		require.GreaterOrEqual(t, time.Since(begun), delay)
		require.False(t, bytes.Contains(content, []byte(password)))
	})
}
