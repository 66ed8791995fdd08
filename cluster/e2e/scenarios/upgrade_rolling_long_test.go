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
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// Upgrades three nodes of the last release to this version, one after another, and then downgrades
// them again, while clients publish. Each time, no client may see an error, and every node must
// have every event once.
//
// If only the downgrade fails, the last release can't read what this version writes.
// docs/formats.md allows that if CHANGELOG.md mentions it.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	this, released := nodetest.Program(t), releases.Last.Build(t)
	c := rig.Start(t, released, cluster.Options{SecretFile: newSecretFile(t)})
	t.Logf("from %s to %s", releases.Last.Version, versionOf(t, this))
	replaceUnderLoad(t, c, this)
	requireSameVerdict(t, c, this, released)
	replaceUnderLoad(t, c, released)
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

// Consumers, claims and dead letters must survive a rolling upgrade, and workers of the last release
// must keep working.
func TestRollingUpgradeWithConsumers(t *testing.T) {
	t.Parallel()
	earlier, this := releases.Last.Build(t), nodetest.Program(t)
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

	// A worker of the last release dead-letters one event, and works until the end. Another
	// worker has a claim.
	var done strings.Builder
	worker := exec.CommandContext(ctx, earlier, "consume", "orders", "--topic", "order", "--attempts", "2", "--", "sh", "-c",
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
		restartWith(t, c, this, n)
		publish("order", 40+10*i, 50+10*i)
	}
	after, err := log.ConsumerState(ctx, "mailer")
	require.NoError(t, err)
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

	orders, err := log.Consumer(ctx, "orders", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	require.Equal(t, 2, orders.MaxAttempts)
	retried := 0
	require.NoError(t, orders.RunDead(ctx, func(_ context.Context, e client.Delivery) error {
		require.Equal(t, "order7", e.EventID)
		retried++
		return nil
	}))
	require.Equal(t, 1, retried)
	require.Empty(t, letters())
}
