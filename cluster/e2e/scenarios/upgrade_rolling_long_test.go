//go:build long

package scenarios

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Upgrades three nodes of an earlier version to this one, one after another, and then downgrades
// them again, while clients publish. Each time, no client may see an error, and every node must
// have every event once.
//
// If only the downgrade fails, the earlier version can't read what this version writes.
// docs/formats.md allows that if CHANGELOG.md mentions it.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	this := nodetest.Program(t)
	for name, earlier := range map[string]releases.Release{
		"the first release": releases.First, "the version before fences": releases.BeforeFences,
		"the version before meters": releases.BeforeMeters, "the version before holds": releases.BeforeHolds,
		"the version before balances": releases.BeforeBalances, "the version before statements": releases.BeforeStatements,
		"the version before Parquet": releases.BeforeParquet, "the version before the journal": releases.BeforeJournal,
		"the version before thresholds": releases.BeforeThresholds, "the version before changes of meters": releases.BeforeChanges,
		"the version before refunds": releases.BeforeRefunds, "the version before views": releases.BeforeViews,
		"the last release": releases.Last,
	} {
		t.Run("from "+name, func(t *testing.T) {
			released := earlier.Build(t)
			c := rig.Start(t, released, cluster.Options{SecretFile: newSecretFile(t)})
			t.Logf("from %s, commit %s, to %s", earlier.Version, earlier.Commit, versionOf(t, this))
			if earlier == releases.BeforeMeters {
				t.Run("meters wait for all nodes", func(t *testing.T) { requireNoMeters(t, c, this) })
				t.Run("conditions and new rules wait for all nodes", func(t *testing.T) { requireNoFilters(t, c) })
			}
			if earlier == releases.BeforeHolds {
				t.Run("holds wait for all nodes", func(t *testing.T) { requireNoHolds(t, c, this) })
			}
			if earlier == releases.BeforeBalances {
				t.Run("balances wait for all nodes", func(t *testing.T) { requireNoBalances(t, c, this) })
			}
			if earlier == releases.BeforeRefunds {
				t.Run("refunds need one upgraded node", func(t *testing.T) { requireRefundsAtOneNode(t, c, this) })
			}
			if t.Run("to this version", func(t *testing.T) { replaceUnderLoad(t, c, this) }) {
				if earlier != releases.First {
					t.Run("both compute the same digest", func(t *testing.T) { requireSameVerdict(t, c, this, released) })
				}
				t.Run("and back", func(t *testing.T) { replaceUnderLoad(t, c, released) })
			}
		})
	}
}

// requireRefundsAtOneNode upgrades one node. A refund is an ordinary event, so the others only have to store it.
func requireRefundsAtOneNode(t *testing.T, c *cluster.Cluster, this string) {
	t.Helper()
	ctx, upgraded, charge := t.Context(), c.Nodes()[0], rig.Event("charge", "r1")
	charge.Payload = []byte(`{"usd":10}`)
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	_, err = log.CreateMeter(ctx, oncelog.Meter{Name: "bill", Topics: []string{"charge", "refund"}, Sum: "usd"})
	require.NoError(t, err)
	_, err = log.Publish(ctx, charge)
	require.NoError(t, err)
	_, err = log.Refund(ctx, oncelog.Refund{Key: charge.Key()})
	require.ErrorContains(t, err, "can't refund events: upgrade it")
	require.NotErrorIs(t, err, oncelog.ErrNotFound, "that would mean that nothing was charged")

	require.NoError(t, upgraded.Stop(ctx))
	rig.Spec(upgraded).Binary = this
	require.NoError(t, c.Start(ctx))
	receipt, err := log.Refund(ctx, oncelog.Refund{Key: charge.Key()})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"bill": "10"}, receipt.Amounts)
	_, err = log.Refund(ctx, oncelog.Refund{Key: oncelog.Key{Topic: "charge", EventID: "r2"}, DryRun: true})
	require.ErrorIs(t, err, oncelog.ErrNotFound)
}

// requireSameVerdict has two programs verify the data directory of a node that is stopped for that.
func requireSameVerdict(t *testing.T, c *cluster.Cluster, this, earlier string) {
	t.Helper()
	n := c.Nodes()[0]
	require.NoError(t, n.Stop(t.Context()))
	verify := func(program string) (found struct{ Digest string }) {
		var said strings.Builder
		cmd := exec.CommandContext(t.Context(), program, "verify", "--data-dir", n.Dir(), "--output", "json")
		cmd.Stderr = &said
		out, err := cmd.Output()
		require.NoError(t, err, said.String())
		require.NoError(t, json.Unmarshal(out, &found))
		require.NotEmpty(t, found.Digest)
		return found
	}
	require.Equal(t, verify(this), verify(earlier))
	require.NotEmpty(t, recordedKinds(t, n), "the directory contains what the earlier version doesn't know")
	require.NoError(t, c.Start(t.Context()))
}

// replaceUnderLoad replaces the program of one node after another, and verifies what clients have
// published in the process.
func replaceUnderLoad(t *testing.T, c *cluster.Cluster, program string) {
	t.Helper()
	const between = 500
	tr := newTrial(t, c, steady)
	report := tr.run(t, func(ctx context.Context) {
		require.NoError(t, tr.meter.WaitAcked(ctx, between))
		for _, n := range c.Nodes() {
			require.NoError(t, n.Stop(ctx))
			rig.Spec(n).Binary = program
			require.NoError(t, n.Start())
			require.NoError(t, c.WaitReady(ctx))
			require.NoError(t, tr.meter.WaitAcked(ctx, tr.meter.Acked()+between), "writes go on")
		}
	})
	require.Empty(t, report.Errors, "no client sees an error")
	tr.verify(t, report)
	version := versionOf(t, program)
	require.NoError(t, c.Await(t.Context(), "all nodes to know that all have version "+version, func(ctx context.Context) error {
		return poll.Each(c.Alive(), func(n *cluster.Node) error { return checkVersion(ctx, n, version) })
	}))
}

// checkVersion returns an error unless the node sees that all members have the given version.
func checkVersion(ctx context.Context, n *cluster.Node, version string) error {
	state, err := n.Client().Cluster(ctx)
	if err != nil {
		return err
	}
	for _, m := range state.Nodes {
		if m.Version != version {
			return fmt.Errorf("%s has version %q", m.Name, m.Version)
		}
	}
	return nil
}

// versionOf returns the version that a program prints.
func versionOf(t *testing.T, program string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), program, "version", "--output", "json").Output()
	require.NoError(t, err)
	var said struct{ Version string }
	require.NoError(t, json.Unmarshal(out, &said))
	return said.Version
}

// Consumers, claims and dead letters must survive a rolling upgrade, and workers of the earlier
// version must keep working. Only consumers that are created afterwards retry without a limit.
func TestRollingUpgradeWithConsumers(t *testing.T) {
	t.Parallel()
	earlier, this := releases.BeforeRetries.Build(t), nodetest.Program(t)
	c := rig.Start(t, earlier, cluster.Options{})
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	ctx := t.Context()
	publish := func(topic string, from, to int) {
		t.Helper()
		for n := from; n < to; n++ {
			_, err := log.Publish(ctx, oncelog.Event{Topic: topic, EventID: fmt.Sprint(topic, n), Source: "test", Timestamp: time.Unix(1, 0), Payload: []byte("{}")})
			require.NoError(t, err)
		}
	}
	publish("order", 0, 40)
	publish("mail", 0, 4)

	// A worker of the earlier version dead-letters one event, and works until the end. Another
	// worker has a claim.
	var done strings.Builder
	worker := exec.CommandContext(ctx, earlier, "consume", "orders", "--topic", "order", "--", "sh", "-c",
		`if [ "$ONCELOG_EVENT_ID" = order7 ]; then echo unknown >&2; exit 1; fi; echo "$ONCELOG_EVENT_ID"`)
	worker.Env = append(os.Environ(), "ONCELOG_TARGETS="+strings.Join(c.Targets(), ","))
	worker.Stdout = &done
	require.NoError(t, worker.Start())
	_, err = log.Consumer(ctx, "mailer", oncelog.ConsumerSettings{Topics: []string{"mail"}, Lease: time.Hour})
	require.NoError(t, err)
	post := func(path, body string) string {
		t.Helper()
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.Targets()[0]+path, strings.NewReader(body))
		require.NoError(t, err)
		r.Header.Set("Content-Type", "application/json")
		res, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		text, err := io.ReadAll(res.Body)
		require.NoError(t, errors.Join(err, res.Body.Close()))
		require.Equal(t, 200, res.StatusCode, string(text))
		return string(text)
	}
	require.Contains(t, post("/consumers/mailer/claim", `{"member":"host-1.7c1f"}`), `"claim":`)
	before, err := log.ConsumerState(ctx, "mailer")
	require.NoError(t, err)
	require.Len(t, before.Claims, 1)
	letters := func() (all []oncelog.DeadLetter) {
		t.Helper()
		for l, err := range log.DeadLetters(ctx, "orders") {
			require.NoError(t, err)
			all = append(all, l)
		}
		return all
	}
	require.NoError(t, c.Await(ctx, "a dead letter", func(ctx context.Context) error {
		s, err := log.ConsumerState(ctx, "orders")
		if err == nil && s.Dead == 0 {
			err = errors.New("there is none")
		}
		return err
	}))
	given := letters()

	for i, n := range c.Nodes() {
		require.NoError(t, n.Stop(ctx))
		rig.Spec(n).Binary = this
		require.NoError(t, n.Start())
		require.NoError(t, c.WaitReady(ctx))
		publish("order", 40+10*i, 50+10*i)
		if i == 0 { // a node of the earlier version would stop if there were a consumer without a limit
			mixed, err := log.Consumer(ctx, "mixed", oncelog.ConsumerSettings{})
			require.NoError(t, err)
			require.Equal(t, 5, mixed.MaxAttempts)
		}
	}
	after, err := log.ConsumerState(ctx, "mailer")
	require.NoError(t, err)
	require.Equal(t, 5, after.MaxAttempts)
	require.Equal(t, before.Claims[0].Claim, after.Claims[0].Claim)
	require.Contains(t, post("/consumers/mailer/ack", fmt.Sprintf(`{"claim":%d,"through":%d}`, after.Claims[0].Claim, after.Claims[0].Through)), `"left":0`)
	require.Equal(t, given, letters())
	require.NoError(t, c.Await(ctx, "the worker to do the rest", func(ctx context.Context) error {
		s, err := log.ConsumerState(ctx, "orders")
		if err == nil && s.Lag > 0 {
			err = fmt.Errorf("%d to do", s.Lag)
		}
		return err
	}))
	require.NoError(t, worker.Process.Signal(os.Interrupt))
	require.NoError(t, worker.Wait())
	require.Len(t, slices.Compact(slices.Sorted(strings.Lines(done.String()))), 69, "all but the dead letter")

	created := 0
	require.NoError(t, c.Await(ctx, "new consumers to have no limit", func(ctx context.Context) error {
		created++ // the nodes exchange what they know once a second
		s, err := log.Consumer(ctx, fmt.Sprint("new-", created), oncelog.ConsumerSettings{})
		if err == nil && s.MaxAttempts != oncelog.NoLimit {
			err = fmt.Errorf("the limit is %d", s.MaxAttempts)
		}
		return err
	}))
	orders, err := log.Consumer(ctx, "orders", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	require.Equal(t, 5, orders.MaxAttempts)
	retried := 0
	require.NoError(t, orders.RunDead(ctx, func(_ context.Context, e client.Delivery) error {
		require.Equal(t, "order7", e.EventID)
		retried++
		return nil
	}))
	require.Equal(t, 1, retried)
	require.Empty(t, letters())
}

// recordedKinds reads from a stopped node's store which kinds of commands the members know.
func recordedKinds(t *testing.T, n *cluster.Node) raftfsm.Kinds {
	t.Helper()
	s, err := store.Open(filepath.Join(n.Dir(), "store"), store.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	fsm, err := raftfsm.New(s, func(err error) { t.Error(err) })
	require.NoError(t, err)
	return fsm.Kinds()
}

// One member goes back to a version that knows consumers, but would stop at one without a limit of
// attempts. The cluster refuses such a consumer until that member is upgraded again.
func TestACommandThatAMemberDoesNotKnowIsRefused(t *testing.T) {
	t.Parallel()
	earlier, ctx := releases.BeforeRetries.Build(t), t.Context()
	c := rig.Processes(t)
	older, upgraded := c.Nodes()[2], c.Nodes()[:2]
	replace := func(program string) {
		require.NoError(t, older.Stop(ctx))
		rig.Spec(older).Binary = program
		require.NoError(t, c.Start(ctx))
	}
	// put returns the final response to a request for a consumer, from a node that knows the kind.
	put := func(n *cluster.Node, name string, attempts int) (result error) {
		require.NoError(t, c.Await(ctx, "a response that isn't about an election", func(ctx context.Context) error {
			_, result = n.Client().Consumer(ctx, name, oncelog.ConsumerSettings{MaxAttempts: attempts})
			if errors.Is(result, oncelog.ErrNotReady) {
				return nil
			}
			return result
		}))
		return result
	}
	requireRefused := func(when string) {
		t.Helper()
		for _, n := range upgraded {
			problem, ok := errors.AsType[*wire.Problem](put(n, "unlimited", oncelog.NoLimit))
			require.True(t, ok, when)
			require.Equal(t, http.StatusServiceUnavailable, problem.Status, when)
			require.Contains(t, problem.Detail, "node n3 runs an earlier version", when)
			require.NoError(t, put(n, "limited", 5), when)
		}
	}

	awaitRecord(t, c, raftfsm.LatestKind)
	replace(earlier)
	require.NoError(t, put(upgraded[0], "limited", 5))
	requireRefused("with a consumer")
	restartOnly(t, c, c.Nodes()...)
	requireRefused("after a full restart")
	require.NoError(t, older.Stop(ctx))
	requireRefused("while the member is down")
	awaitRecord(t, c, raftfsm.KindConsumers) // the older member may have led so far, and records nothing
	restartOnly(t, c, upgraded...)
	requireRefused("after a full restart without the member")

	require.NoError(t, c.Start(ctx))
	_, err := c.WaitCaughtUp(ctx)
	require.NoError(t, err)
	require.Len(t, c.Alive(), 3, "no node has stopped")
	replace(nodetest.Program(t))
	require.NoError(t, c.Await(ctx, "the consumer to be accepted", func(context.Context) error {
		return put(upgraded[0], "unlimited", oncelog.NoLimit)
	}))
	require.NoError(t, c.Check(ctx))
}
