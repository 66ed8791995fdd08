//go:build long

package senders

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/proxies"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/httpapi/access"
)

var realProxies = map[route]proxies.Proxy{
	nginx: proxies.Nginx, haproxy: proxies.HAProxy, caddy: proxies.Caddy, plainCaddy: proxies.Caddy.Without(proxies.CaddyBuffers),
}

// By default, this only posts one file through each proxy. ONCELOG_SENDERS=all runs the whole table, and
// ONCELOG_SENDERS=0.6.0, or a later version, shows which needs that release has met.
func TestRealSendersGetWhatTheyNeed(t *testing.T) {
	selection := os.Getenv("ONCELOG_SENDERS")
	c := proxies.StartNodes(t, programFor(t, selection), cluster.Options{Nodes: 1})
	for i, s := range table {
		if selection == "" && s.name != "file" {
			continue
		}
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			topic, admin := fmt.Sprint("row", i), c.Nodes()[0].Client()
			token, err := admin.CreateToken(t.Context(), access.Settings{Name: topic, Can: []access.Right{access.Publish}, Rate: s.rate})
			require.NoError(t, err)
			conn, api := connect(t, c, s.via)
			o := s.post(t, conn, api, token.Text, topic)

			stats, err := admin.Stats(t.Context(), oncelog.Linearizable)
			require.NoError(t, err)
			stored := 0
			for _, counted := range stats.Topics {
				if counted.Topic == topic {
					stored = int(counted.Count)
				}
			}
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

func programFor(t *testing.T, selection string) string {
	t.Helper()
	for _, release := range []releases.Release{releases.BeforeParquet, releases.BeforeJournal, releases.BeforeThresholds, releases.Last} {
		if release.Version == selection {
			return release.Build(t)
		}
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
