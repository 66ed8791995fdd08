//go:build long

package senders

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/proxies"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

var realProxies = map[route]proxies.Proxy{
	nginx: proxies.Nginx, haproxy: proxies.HAProxy, caddy: proxies.Caddy, plainCaddy: proxies.Caddy.Without(proxies.CaddyBuffers),
}

// By default, this only posts one file through each proxy. ONCELOG_SENDERS=all runs the whole table, and
// the last release's version instead of all shows which needs that release meets.
func TestRealSendersGetWhatTheyNeed(t *testing.T) {
	selection := os.Getenv("ONCELOG_SENDERS")
	program := programFor(t, selection)
	shared := proxies.StartNodes(t, program, cluster.Options{Nodes: 1})
	for i, s := range table {
		if selection == "" && s.name != "file" {
			continue
		}
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			c := shared
			if s.stopAfter > 0 {
				c = proxies.StartNodes(t, program, cluster.Options{Nodes: 1})
			}
			topic, admin := fmt.Sprint("row", i), c.Nodes()[0].Client()
			token, err := admin.CreateToken(t.Context(), access.Settings{Name: topic, Can: []access.Right{access.Publish}, Rate: s.rate})
			require.NoError(t, err)
			conn, api := connect(t, c, s.via)
			stopped := make(chan error, 1)
			if s.stopAfter > 0 {
				n := c.Nodes()[0]
				go func() { stopped <- errors.Join(awaitStored(t.Context(), n, topic, s.stopAfter), n.Stop(t.Context())) }()
			}
			o := s.post(t, conn, api, token.Text, topic)
			if s.stopAfter > 0 {
				require.NoError(t, <-stopped)
				require.NoError(t, c.Nodes()[0].Start())
				require.NoError(t, c.WaitReady(t.Context()))
			}

			stored, err := storedIn(t.Context(), c.Nodes()[0], topic)
			require.NoError(t, err)
			// Without request_buffers, Caddy now and then drops any server's response that closely follows the
			// body. A node can only make sure that the body arrives. The virtual clock's test checks the results.
			if s.via == plainCaddy {
				require.Equal(t, s.body.lines, stored, "events in the log")
				return
			}
			s.requireNeeds(t, o, stored)
		})
	}
}

// The node has read the whole file when it dies, and a rate has held up most of its lines.
func TestNoProxyHidesThatAFileIsPartlyStored(t *testing.T) {
	for _, via := range []route{nginx, haproxy, caddy} {
		t.Run(string(via), func(t *testing.T) {
			t.Parallel()
			c := proxies.StartNodes(t, programFor(t, os.Getenv("ONCELOG_SENDERS")), cluster.Options{Nodes: 1})
			n := c.Nodes()[0]
			token, err := n.Client().CreateToken(t.Context(), access.Settings{Name: "t", Can: []access.Right{access.Publish}, Rate: 1})
			require.NoError(t, err)
			conn, api := connect(t, c, via)
			killed := make(chan error, 1)
			go func() { killed <- errors.Join(awaitStored(t.Context(), n, "t", 3), n.Kill()) }()
			o := sender{body: trickle, length: true}.post(t, conn, api, token.Text, "t")
			require.NoError(t, <-killed)
			require.False(t, o.status == http.StatusOK && o.err == nil, "%d lines look like the whole file", o.confirmed)
		})
	}
}

func storedIn(ctx context.Context, n *cluster.Node, topic string) (int, error) {
	stats, err := n.Client().Stats(ctx, oncelog.Linearizable)
	for _, counted := range stats.Topics {
		if counted.Topic == topic {
			return int(counted.Count), err
		}
	}
	return 0, err
}

// awaitStored waits until a topic has that many events.
func awaitStored(ctx context.Context, n *cluster.Node, topic string, events int) error {
	for range time.Tick(10 * time.Millisecond) {
		stored, err := storedIn(ctx, n, topic)
		if err != nil {
			return err
		}
		if stored >= events {
			break
		}
	}
	return nil
}

func programFor(t *testing.T, selection string) string {
	t.Helper()
	if selection == releases.Last.Version {
		return releases.Last.Build(t)
	}
	require.Contains(t, []string{"", "all"}, selection)
	return nodetest.Program(t)
}

// connect returns a connection over a route, and the URL of the API there.
func connect(t *testing.T, c *cluster.Cluster, via route) (net.Conn, string) {
	t.Helper()
	if via == direct {
		n, trusted := c.Nodes()[0], x509.NewCertPool()
		trusted.AppendCertsFromPEM(proxies.Secrets(t, c).APIAuthorities())
		dialer := tls.Dialer{Config: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: trusted}}
		conn, err := dialer.DialContext(t.Context(), "tcp", n.Addresses().HTTP)
		require.NoError(t, err)
		return conn, n.URL()
	}
	api, err := url.Parse(realProxies[via].Start(t, c))
	require.NoError(t, err)
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", api.Host)
	require.NoError(t, err)
	return conn, api.String()
}
