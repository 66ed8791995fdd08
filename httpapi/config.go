package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/oncelog/oncelog/httpapi/inbox"
	"github.com/oncelog/oncelog/internal/pin"
)

// Inbox receives the webhooks of one sender.
type Inbox = inbox.Inbox

// Config configures a server. Zero fields take their defaults.
type Config struct {
	// Log handles the requests. Required.
	Log Log
	// Consumers, Meters and Schemas handle the requests below the paths with their names.
	Consumers Consumers
	Meters    Meters
	Schemas   Schemas
	// Lineage returns the logs that this one continues, from the oldest to the latest, and then
	// this log itself.
	// Without Lineage, clients don't notice if the log was restored and has grown again.
	Lineage func() pin.Lineage
	// Serving returns a context that ends when the log begins to reject everything but stale reads.
	// Its cause is the reason. Requests that are in progress end then too. It may be nil.
	Serving func() context.Context
	// Node is the node's name, which the home page shows.
	Node string
	// Addr is the host:port that the home page shows to clients. The default is localhost:8080.
	Addr string
	// Names are the host names that clients may use for the node, in addition to localhost and the
	// host of Addr. See [CheckName].
	Names []string
	// Access decides who may use the API. By default, everyone may use it over plain HTTP.
	Access Access
	// Metrics handles GET /metrics. Without it, this path doesn't exist.
	Metrics http.Handler
	// OnInvalid is called for each event that is rejected while the rest of its request is stored,
	// such as an invalid line of a stream. It may be nil.
	OnInvalid func()
	// OnBackupReport records whether a nightly backup was saved.
	OnBackupReport func(saved bool) error
	// OnExportReport does the same for an export.
	OnExportReport func(name string, saved bool) error
	// Inboxes receive webhooks at POST /inbox/{name}.
	Inboxes []Inbox
	// Middleware wraps the handler of all requests, before any check. It may be nil.
	Middleware func(http.Handler) http.Handler
	// Clock returns the time that "now" and "today" mean in a query. The default is time.Now.
	Clock func() time.Time
	// TestClock, if set, serves /test/clock, and dates the events that have no timestamp.
	TestClock TestClock
	// MayLoseReplies turns on POST /test/lose-next-reply.
	MayLoseReplies bool
	// Logger receives internal errors. Required.
	Logger *slog.Logger
	// Audit receives who has changed the cluster and its tokens, and who was rejected. The default
	// is Logger.
	Audit *slog.Logger

	// RequestTimeout limits the wait for the Log: for a receipt, or for the first event of a
	// response. A client can set a shorter timeout with Request-Timeout. It doesn't limit the scan
	// of an aggregation. The default is 10 s.
	RequestTimeout time.Duration
	// StallTimeout limits how long a client may take for the header of a request, and for each
	// further 64 KiB of a body or a response. A client that reads nothing is disconnected after 24
	// times as long, or 3 times if it's reading totals. The default is 10 s.
	StallTimeout time.Duration
	// IdleTimeout limits the time between requests on one connection, and between the lines of one
	// stream. The default is 5 min.
	IdleTimeout time.Duration
	// ShutdownDelay is how long [Server.Drain] only lets GET /readyz fail, so that a load balancer can notice that.
	// By default, there is no such delay.
	ShutdownDelay time.Duration
	// MaxConnections limits the number of open connections. To accept one more, the server closes
	// the connection that has waited longest for its client. If all connections wait for the Log,
	// the new one waits too. The default is 2048.
	MaxConnections int
	// MaxHeaderBytes limits the header of a request. The default is 16 KiB.
	MaxHeaderBytes int
	// MaxBufferedBytes limits the memory of all request bodies. When it is used up, requests of
	// more than 8 KiB get a 429, and streams wait. It should be at least twice
	// oncelog.MaxBodyBytes, or the server always rejects the largest batches. Webhooks can use
	// another quarter of this size, and so can pages that clients read slowly. Requests with up to
	// 128 KiB of events have a 64th in reserve. The default is 128 MiB.
	MaxBufferedBytes int64
	// TempDir is where the results of lines wait for their clients, in unnamed files of up to 1 GiB in total. The
	// default is the system's directory for temporary files.
	TempDir string
	// TempSpace returns how many more bytes these files may take now. Results that get no room in a file wait in memory,
	// compressed, where they can use another half of MaxBufferedBytes. It may be nil.
	TempSpace func() int64
}

// withDefaults returns c with the default for each zero field.
func (c Config) withDefaults() Config {
	c.Addr = cmp.Or(c.Addr, "localhost:8080")
	c.Audit = cmp.Or(c.Audit, c.Logger)
	if c.OnInvalid == nil {
		c.OnInvalid = func() {}
	}
	if c.Middleware == nil {
		c.Middleware = func(h http.Handler) http.Handler { return h }
	}
	if c.TempSpace == nil {
		c.TempSpace = func() int64 { return maxSpoolBytes }
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.Lineage == nil {
		c.Lineage = func() pin.Lineage { return nil }
	}
	if c.Serving == nil {
		c.Serving = context.Background
	}
	if c.Access.Accepted == nil {
		c.Access.Accepted = context.Background
	}
	c.RequestTimeout = cmp.Or(c.RequestTimeout, 10*time.Second)
	c.StallTimeout = cmp.Or(c.StallTimeout, 10*time.Second)
	c.IdleTimeout = cmp.Or(c.IdleTimeout, 5*time.Minute)
	c.MaxConnections = cmp.Or(c.MaxConnections, 2048)
	c.MaxHeaderBytes = cmp.Or(c.MaxHeaderBytes, 16<<10)
	c.MaxBufferedBytes = cmp.Or(c.MaxBufferedBytes, 128<<20)
	return c
}

func (c *Config) validate() error {
	if c.Log == nil || c.Logger == nil {
		return errors.New("httpapi: a log and a logger are required")
	}
	if c.Access.IsRoot != nil && c.Access.Tokens == nil {
		return errors.New("httpapi: access with a root token needs other tokens too")
	}
	for _, name := range c.Names {
		if err := CheckName(name); err != nil {
			return fmt.Errorf("httpapi: name %q: %w", name, err)
		}
	}
	for i := range c.Inboxes {
		if err := c.Inboxes[i].Check(); err != nil {
			return fmt.Errorf("httpapi: inbox %q: %w", c.Inboxes[i].Name, err)
		}
	}
	leastSize := min(int64(c.MaxConnections), int64(c.MaxHeaderBytes), c.MaxBufferedBytes)
	if min(c.RequestTimeout, c.StallTimeout, c.IdleTimeout, c.ShutdownDelay) < 0 || leastSize < 0 {
		return errors.New("httpapi: a time limit or another limit is negative")
	}
	return nil
}
