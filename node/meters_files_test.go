package node

import (
	"log/slog"
	"net/url"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node/backup"
)

// startMetered starts a node with tokensMeter, and returns a client too.
func startMetered(t *testing.T, c Config) (*Node, *client.Client) {
	t.Helper()
	n := start(t, c)
	awaitReady(t, n)
	log, err := client.New([]string{"http://" + n.Addr()}, client.WithDialer(dialerOf(n)))
	require.NoError(t, err)
	t.Cleanup(log.Close)
	_, err = log.CreateMeter(t.Context(), tokensMeter)
	require.NoError(t, err)
	return n, log
}

func TestAForgottenCustomerIsInNoFileOrJournal(t *testing.T) {
	t.Parallel()
	c, journal, ctx := testNode(t, "alone"), new(testlog.Buffer), t.Context()
	c.Logger = slog.New(slog.NewTextHandler(journal, &slog.HandlerOptions{Level: slog.LevelDebug}))
	n, log := startMetered(t, c)
	where := []string{"customer=" + password}
	forget := func(rows uint64) {
		t.Helper()
		require.True(t, hasPassword(t, c.DataDir))
		done, err := log.ForgetRows(ctx, "tokens", where)
		require.NoError(t, err)
		require.Equal(t, rows, done.Rows)
		awaitPending(t, n)
		require.False(t, hasPassword(t, c.DataDir))
	}

	stored, err := log.Publish(ctx, usageEvent("stored", password, 60, "100"))
	require.NoError(t, err)
	_, err = log.MeterTotals(ctx, "tokens", oncelog.MeterQuery{Where: where}, oncelog.Linearizable)
	require.NoError(t, err)
	eraseAndPurge(t, n, oncelog.Erasure{IDs: []uint64{stored.ID}})
	forget(1)

	// A refused event has no row. It's only in the Raft log.
	_, err = log.Publish(ctx, usageEvent("refused", password, 101, "100"))
	require.ErrorIs(t, err, oncelog.ErrOverLimit)
	forget(0)

	// So is the payload of a hold.
	_, err = log.Hold(ctx, usageHold("held", password, 1, "100"))
	require.NoError(t, err)
	forget(0)

	_, err = log.Publish(ctx, usageEvent("mistake", password, 1, "lots"))
	require.ErrorIs(t, err, oncelog.ErrInvalid)
	_, err = log.ForgetRows(ctx, "tokens", []string{"client=" + password})
	require.ErrorIs(t, err, oncelog.ErrInvalidQuery)
	require.Contains(t, journal.String(), "rows of a meter forgotten")
	require.NotContains(t, journal.String(), password)
	require.NotContains(t, journal.String(), url.QueryEscape(password))
}

// restoredFrom saves a backup of a node, closes the node, and starts a new one from the backup.
func restoredFrom(t *testing.T, old *Node, log *client.Client) *Node {
	t.Helper()
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "backup")
	content, _, err := log.Backup(ctx, oncelog.Linearizable)
	require.NoError(t, err)
	_, _, err = backup.Save(ctx, path, content)
	require.NoError(t, err)
	require.NoError(t, content.Close())
	require.NoError(t, old.Close()) // otherwise, it would fence the restored node

	c := testNode(t, "alone")
	f, err := backup.Open(ctx, path)
	require.NoError(t, err)
	_, err = f.Restore(c.DataDir, c.Name)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	n := start(t, c)
	awaitReady(t, n)
	return n
}

func TestARestoredClusterKeepsTotalsRefusalsAndHolds(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	old, log := startMetered(t, testNode(t, "alone"))
	events := []oncelog.Event{usageEvent("1", "acme", 60, "100"), usageEvent("2", "acme", 60, "100")}
	_, err := log.PublishBatch(ctx, events)
	require.ErrorIs(t, err, oncelog.ErrOverLimit)
	hold := usageHold("5", "bolt", 70, "100")
	_, err = log.Hold(ctx, hold)
	require.NoError(t, err)
	n := restoredFrom(t, old, log)
	receipts, err := n.service().PublishBatch(ctx, []oncelog.Event{
		usageEvent("1", "acme", 60, "100"), usageEvent("2", "acme", 60, "1000"),
		usageEvent("3", "acme", 41, "100"), usageEvent("4", "acme", 40, "100"),
	})
	require.NoError(t, err)
	var got []string
	for _, r := range receipts {
		got = append(got, r.Status.String()+" "+r.Totals.String())
	}
	want := []string{"duplicate tokens=60", "refused tokens=60", "refused tokens=60", "stored tokens=100"}
	require.Equal(t, want, got)
	m, err := n.meters.Meter(ctx, "tokens", oncelog.Linearizable)
	require.NoError(t, err)
	require.Equal(t, oncelog.MeterStatus{Meter: tokensMeter, Ready: true, Refused: 2, Rows: new(uint64(1))}, m)

	_, err = n.local().Hold(ctx, usageHold("5", "bolt", 1, "100"))
	require.ErrorIs(t, err, oncelog.ErrAlreadyHeld)
	rival := usageHold("6", "bolt", 31, "100")
	_, err = n.local().Hold(ctx, rival)
	require.ErrorIs(t, err, oncelog.ErrOverLimit)
	require.NoError(t, n.service().Release(ctx, hold.Key(), hold.Holder))
	_, err = n.local().Hold(ctx, rival)
	require.NoError(t, err)
}
