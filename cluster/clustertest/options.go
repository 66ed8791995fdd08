package clustertest

import (
	"crypto/rand"
	"net/http"
	"os"
	"time"

	"github.com/oncelog/oncelog/node"
)

// Option changes the cluster that [Start] starts.
type Option func(*settings)

type settings struct {
	nodes        int
	maxVoters    int
	zones        []string
	clusterName  string
	slowHandover bool
	start        *time.Time
	changes      []func(*node.Config)
	service      serviceFunc
}

// WithNodes sets the number of nodes at the start, 1 to 7. The default is 3.
func WithNodes(n int) Option { return func(s *settings) { s.nodes = n } }

// WithMaxVoters lets the votes move between the nodes, as [node.Config.MaxVoters] does. n is 3, 5 or 7. Use it
// with [Cluster.Add] and [Cluster.Retire].
func WithMaxVoters(n int) Option { return func(s *settings) { s.maxVoters = n } }

// WithZones puts n1 into the first failure zone, n2 into the second, and so on, in a circle. [Node.Zone] returns a
// node's zone.
func WithZones(zones ...string) Option { return func(s *settings) { s.zones = zones } }

// WithSlowHandover makes a slow leader hand over its leadership after a few seconds, as in production. Without
// it, a leader keeps its place, so that a busy machine can't move it in the middle of a test.
func WithSlowHandover() Option { return func(s *settings) { s.slowHandover = true } }

// WithConfig calls change with a node's settings before each of its starts, for example to set Index or
// Clock. It must keep the names, the directory and the addresses. It can't add a secret, because the links
// that [Cluster.Isolate] cuts must be able to read what the nodes send.
func WithConfig(change func(*node.Config)) Option {
	return func(s *settings) { s.changes = append(s.changes, change) }
}

func newSettings(options []Option) settings {
	s := settings{nodes: 3, clusterName: "temporary-" + rand.Text()}
	for _, option := range options {
		option(&s)
	}
	return s
}

// configure completes a node's settings before each of its starts.
func (c *Cluster) configure(config *node.Config) {
	c.t.Helper()
	config.TestClock = c.clock
	if c.clock == nil { // a test clock names its cluster
		config.ClusterName = c.settings.clusterName
	}
	// Only a node with a new directory may take the shortcut of a temporary one.
	err := os.Mkdir(config.DataDir, 0o700)
	config.Temporary = err == nil
	// Many clusters may run at the same time, and most store little.
	config.CacheBytes = 1 << 20
	config.FilterBytes = 1 << 20
	for _, change := range c.settings.changes {
		change(config)
	}
	if config.Security.HasSecret() || config.DisableHTTP {
		c.t.Fatal("clustertest: WithConfig can't set a secret or DisableHTTP; use package cluster or node for that")
	}
	own := config.Middleware
	config.Middleware = func(api http.Handler) http.Handler {
		if own != nil {
			api = own(api)
		}
		return c.front.wrap(api)
	}
}
