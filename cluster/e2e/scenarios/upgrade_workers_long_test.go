//go:build long

package scenarios

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// Workers of this version and of the last release form one team, with nodes of that release, of both versions, and
// of this one. Each time, a worker of this version is stuck in a job while the others continue.
func TestWorkersOfTwoVersionsFormOneTeam(t *testing.T) {
	t.Parallel()
	this, earlier := nodetest.Program(t), releases.Last.Build(t)
	c := rig.Start(t, earlier, cluster.Options{})
	transport := new(http.Transport)
	t.Cleanup(transport.CloseIdleConnections)
	q := newJobQueue(t, c, transport, oncelog.ConsumerSettings{})
	q.mayLoseClaims = true
	for _, upgraded := range [][]*cluster.Node{nil, c.Nodes()[:1], c.Nodes()[1:]} {
		for _, n := range upgraded {
			restartWith(t, c, this, n)
		}
		workInMixedTeam(t, q, earlier)
		requireViewOfJobs(t, q)
	}
}

// A worker gives lanes back, and the cluster then goes back to the last release, one node at a time. That release also
// replays these entries in a restore.
func TestGoingBackAfterSlowJobsAndViews(t *testing.T) {
	t.Parallel()
	this, earlier, place := nodetest.Program(t), releases.Last.Build(t), t.TempDir()
	c := startBackedUp(t, this, t.TempDir(), place, 3)
	transport := new(http.Transport)
	t.Cleanup(transport.CloseIdleConnections)
	q := newJobQueue(t, c, transport, oncelog.ConsumerSettings{})
	q.mayLoseClaims = true
	workInMixedTeam(t, q, earlier)
	for _, n := range c.Nodes() {
		requireViewOfJobs(t, q)
		restartWith(t, c, earlier, n)
		require.NoError(t, c.Check(t.Context()), "the digests after %s has gone back", n)
	}
	require.Zero(t, q.state().Lag)
	requireSameVerdict(t, c, this, earlier)
	requireSameRestore(t, c, place, this, earlier)
}

// requireViewOfJobs requires that a view has every job.
func requireViewOfJobs(t *testing.T, q *jobQueue) {
	t.Helper()
	log, err := q.cluster.Client()
	require.NoError(t, err)
	defer log.Close()
	view := client.NewView(log, oncelog.Query{}, func(count *int, _ oncelog.Record) { *count++ })
	err = view.Read(t.Context(), func(count *int) { require.Equal(t, q.published, *count) })
	require.NoError(t, err)
}

func workInMixedTeam(t *testing.T, q *jobQueue, earlier string) {
	t.Helper()
	// Both handlers get stuck, so the worker tries to give the other lanes back. Then one handler continues.
	first := uint64(q.published + 1)
	q.publish(40)
	var calls, givenBack atomic.Int64
	slow, finishSlow := context.WithCancel(t.Context())
	slower, finishSlower := context.WithCancel(t.Context())
	stop := q.work(func(body string, send func() (*http.Response, error)) (*http.Response, error) {
		response, err := send()
		if strings.Contains(body, `"keep"`) {
			givenBack.Add(1)
		}
		return response, err
	}, func(e client.Delivery) error {
		if e.ID == first {
			<-slower.Done()
		} else if calls.Add(1) == 1 {
			<-slow.Done()
		}
		return nil
	}, client.Concurrency(2), client.BatchSize(40))
	q.await("a request to give lanes back", func() bool { return givenBack.Load() > 0 })
	finishSlow()

	var hooks atomic.Int64
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var hook struct{ Data struct{ ID uint64 } }
		assert.NoError(t, json.NewDecoder(r.Body).Decode(&hook))
		q.noteStart(client.Delivery{Record: oncelog.Record{ID: hook.Data.ID}})
		hooks.Add(1)
	}))
	defer receiver.Close()
	ctx, kill := context.WithCancel(t.Context())
	old := exec.CommandContext(ctx, earlier, "consume", jobsName, "--concurrency", "4", "--to", receiver.URL,
		"--targets", strings.Join(q.cluster.Targets(), ","))
	old.Cancel = func() error { return old.Process.Signal(syscall.SIGTERM) }
	require.NoError(t, old.Start())
	defer func() {
		kill()
		_ = old.Wait()
	}()
	q.await("both versions process jobs", func() bool {
		q.publish(10)
		return hooks.Load() > 10 && calls.Load() > 10
	})
	q.await("only the slow lane is left", func() bool {
		state := q.state()
		return len(state.Claims) == 1 && len(state.Claims[0].Lanes) == 1 && int(state.Lag) <= (q.published-int(first))/4
	})
	finishSlower()
	q.await("all jobs are done", func() bool { return q.state().Lag == 0 })
	require.NoError(t, stop())
	require.Len(t, q.started(), q.published)
}
