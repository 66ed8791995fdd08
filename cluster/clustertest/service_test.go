package clustertest_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/node"
)

// farewells is a service that greets each connection, and keeps it open. When its context ends, it publishes an event,
// and says goodbye.
type farewells struct{ runs, ended atomic.Int64 }

func (f *farewells) serve(ctx context.Context, n *node.Node, l net.Listener) error {
	defer f.ended.Add(1)
	event := order(string(rune('0' + f.runs.Add(1))))
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "hello")
		_ = http.NewResponseController(w).Flush()
		<-ctx.Done()
		_, _ = io.WriteString(w, ", goodbye")
	})}
	go func() { _ = server.Serve(l) }()
	<-ctx.Done()
	last := context.WithoutCancel(ctx)
	_, err := n.Publish(last, event)
	return errors.Join(err, server.Shutdown(last))
}

func TestAServiceOnlyReportsItsWorkAfterAStop(t *testing.T) {
	t.Parallel()
	nodetest.SkipShort(t)
	test := func(t *testing.T) {
		var service farewells
		t.Cleanup(func() { require.Equal(t, service.runs.Load(), service.ended.Load(), "all runs end with the test") })
		c := clustertest.Start(t, clustertest.WithNodes(1), clustertest.WithService(service.serve))
		n := c.Nodes()[0]
		url := "http://" + c.ServiceAddr(n)
		get := func() (*http.Response, error) {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
			require.NoError(t, err)
			return c.HTTPClient().Do(req)
		}
		hearThrough := func(fault func(*clustertest.Node)) string {
			res, err := get()
			require.NoError(t, err)
			defer func() { _ = res.Body.Close() }()
			fault(n)
			heard, _ := io.ReadAll(res.Body)
			return string(heard)
		}

		require.NotContains(t, hearThrough(c.Crash), "goodbye")
		_, err := get()
		require.Error(t, err)
		c.Restart(n)
		require.Empty(t, c.Events())
		require.Equal(t, "hello, goodbye", hearThrough(c.Stop))
		c.Restart(n)
		require.Len(t, c.Events(), 1)
	}
	t.Run("on loopback", test)
	synctest.Test(t, test)
}

func TestACrashDoesNotWaitForAService(t *testing.T) {
	t.Parallel()
	nodetest.SkipShort(t)
	synctest.Test(t, func(t *testing.T) {
		stuck := func(context.Context, *node.Node, net.Listener) error {
			<-t.Context().Done()
			time.Sleep(10 * time.Minute)
			return nil
		}
		c := clustertest.Start(t, clustertest.WithService(stuck))
		begun, leader := time.Now(), c.Leader()
		c.Crash(leader)
		c.Restart(leader)
		require.Less(t, time.Since(begun), 10*time.Second)
	})
}

func TestAStopWaitsForALongJobOnVirtualTime(t *testing.T) {
	t.Parallel()
	nodetest.SkipShort(t)
	synctest.Test(t, func(t *testing.T) {
		var finished atomic.Int64
		slow := func(ctx context.Context, _ *node.Node, _ net.Listener) error {
			<-ctx.Done()
			time.Sleep(2 * time.Minute)
			finished.Add(1)
			return nil
		}
		c := clustertest.Start(t, clustertest.WithNodes(1), clustertest.WithService(slow))
		c.Restart(c.Nodes()[0])
		c.Stop(c.Nodes()[0])
		require.EqualValues(t, 2, finished.Load())
	})
}

func TestAServiceThatEndsEarlyFailsTheTest(t *testing.T) {
	t.Parallel()
	nodetest.SkipShort(t)
	for output, result := range map[string]error{"before its context ended": nil, "its service: a bug": errors.New("a bug")} {
		require.Contains(t, outputOf(t, func(t testing.TB) {
			started := make(chan struct{})
			service := func(context.Context, *node.Node, net.Listener) error {
				<-started
				return result
			}
			c := clustertest.Start(t, clustertest.WithNodes(1), clustertest.WithService(service))
			close(started)
			<-t.(*recorder).reported
			require.False(t, c.Nodes()[0].Alive())
		}), output)
	}
}
