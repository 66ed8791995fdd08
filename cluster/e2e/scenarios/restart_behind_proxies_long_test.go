//go:build long

package scenarios

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/proxies"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// Restarts each node in turn behind all proxies of the manual, with the settings that it gives to the nodes.
// Clients that never retry must see no error.
func TestNoProxyShowsARestart(t *testing.T) {
	t.Parallel()
	const clients = 10
	c := proxies.StartNodes(t, nodetest.Program(t), cluster.Options{Config: proxies.NodeSettings(t)})
	ctx, cancel := context.WithCancel(t.Context())
	var using sync.WaitGroup
	defer using.Wait()
	defer cancel()
	behind := make(map[string]*ordinary)
	for _, proxy := range []proxies.Proxy{proxies.Nginx, proxies.HAProxy, proxies.Caddy} {
		o := &ordinary{nodes: []string{proxy.Start(t, c)}, token: proxies.Secrets(t, c)[0].RootToken()}
		behind[proxy.Name] = o
		for i := range clients {
			using.Go(func() { o.useGo(ctx, &http.Transport{DisableKeepAlives: i%2 == 0}, fmt.Sprint(proxy.Name, i)) })
		}
	}
	awaitRequests := func() {
		for _, o := range behind {
			require.NoError(t, o.await(ctx, c, 2*clients))
		}
	}

	awaitRequests()
	for _, n := range c.Nodes() {
		since := time.Now()
		require.NoError(t, n.Stop(ctx))
		t.Logf("%s stopped in %s", n.Name(), time.Since(since).Round(time.Millisecond))
		require.NoError(t, n.Start())
		require.NoError(t, c.WaitReady(ctx))
		awaitRequests()
	}
	cancel()
	using.Wait()
	require.NoError(t, c.Kill()) // or each node would wait for its delay once more
	for name, o := range behind {
		t.Logf("%s: %d requests", name, o.served.Load())
		if len(o.failures) > 0 {
			t.Errorf("%s: %d errors, such as %s", name, len(o.failures), o.failures[0])
		}
	}
}
