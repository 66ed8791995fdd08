package node

import (
	"context"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/internal/pin"
	"github.com/oncelog/oncelog/node/internal/follow"
)

// newAPI creates the HTTP API of this node, without serving it yet.
func (n *Node) newAPI() (*httpapi.Server, error) {
	files := openFiles()
	most, _ := shareOfFiles(files)
	if most < maxConnections {
		n.config.Logger.Warn("few open files are allowed, and so few connections: raise LimitNOFILE or ulimit -n",
			"files", files, "connections", most)
	}
	var testClock httpapi.TestClock
	if n.config.TestClock != nil {
		testClock = n.config.TestClock
	}
	return httpapi.New(httpapi.Config{
		Log:            n.service(),
		Schemas:        &n.schemas,
		Meters:         n.meters,
		Consumers:      n.consumers,
		Lineage:        n.lineage,
		Serving:        n.guard.Serving,
		Node:           n.config.Name,
		Addr:           n.Addr(),
		Names:          n.config.apiNames(),
		Access:         n.apiAccess(),
		Metrics:        n.metrics.Handler(),
		OnInvalid:      n.metrics.Publish.Invalid,
		OnBackupReport: n.recordBackup,
		OnExportReport: n.recordExport,
		Inboxes:        n.config.Inboxes,
		Clock:          n.agreedTime,
		TestClock:      testClock,
		MayLoseReplies: n.config.MayLoseReplies,
		Middleware:     n.config.Middleware,
		Logger:         n.config.Logger.With("component", "api"),
		Audit:          n.config.Logger.With("component", "audit"),
		RequestTimeout: n.config.RequestTimeout,
		IdleTimeout:    n.config.IdleTimeout,
		ShutdownDelay:  n.config.ShutdownDelay,
		MaxConnections: most,
		TempDir:        n.config.DataDir,
		TempSpace:      n.tempSpace,
	})
}

// tempSpace returns how much of the disk the API may use for waiting results. It leaves twice the reserve, because
// the events of these uploads need room too.
func (n *Node) tempSpace() int64 {
	free, err := n.disk.Free()
	if err != nil {
		return 0
	}
	return int64(free) - 2*n.config.DiskReserve
}

// apiAccess returns who may use the API. Without a secret, that is everyone.
func (n *Node) apiAccess() httpapi.Access {
	hosts := append([]string{n.Addr(), n.config.HTTPAddr}, n.config.apiNames()...)
	a := httpapi.Access{TLS: n.credentials.APITLS(hosts)}
	if n.credentials != nil {
		a.IsRoot = n.credentials.IsRoot
		a.Tokens = n.tokens
		a.CatchUp = n.asCluster().CatchUp
		a.Insecure = n.credentials.Insecure()
		a.SessionKeys, a.Accepted = n.credentials.SessionKeys, n.credentials.Accepted
	}
	return a
}

// apiNames returns the configured names, plus the machine's name if it is a valid host name.
func (c Config) apiNames() []string {
	machine, err := os.Hostname()
	if err != nil || httpapi.CheckName(machine) != nil {
		return c.APINames
	}
	return append([]string{machine}, c.APINames...)
}

// service is the node as the API's backend. The API has already validated the events it passes
// on, so service doesn't validate them again. Programs reach its methods through [Node.Client].
type service struct{ *Node }

func (n *Node) service() service { return service{n} }

// Await implements [httpapi.Reader].
func (s service) Await(ctx context.Context, q oncelog.Query, after uint64) (last uint64, err error) {
	waiter := follow.Waiter{Store: s.group.Store, Raft: s.group.Raft}
	return waiter.Await(ctx, q, after)
}

// Admit implements [httpapi.Publisher]. It returns the error that admit would return for size bytes
// now, or nil, so that the API can reject a request before reading the body.
func (s service) Admit(size int64, timeout time.Duration) error {
	if err := s.takesEvents(); err != nil {
		return err
	}
	return s.proposer.CheckCapacity(size, time.Now().Add(timeout))
}

// IsLeader implements [httpapi.Log].
func (s service) IsLeader() bool { return s.group.State() == raft.Leader }

// Publish implements [httpapi.Publisher].
func (s service) Publish(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	return s.publish(ctx, events)
}

// Continued returns the context for more events of a request whose first events are stored.
func (s service) Continued(ctx context.Context) context.Context {
	return context.WithValue(ctx, continuedKey{}, true)
}

// AsOneRead returns the context for a read that searches in several calls of Events.
func (s service) AsOneRead(ctx context.Context) context.Context { return s.aggregations.AsOneRead(ctx) }

// PublishWebhook implements [httpapi.Publisher].
func (s service) PublishWebhook(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	// Stripe changes a webhook between its attempts, and GitHub uses one id for several hooks.
	return s.storeEvents(ctx, events, true)
}

// Enqueue implements [httpapi.Publisher].
func (s service) Enqueue(ctx context.Context, events []oncelog.Event) error {
	if err := s.checkEvents(ctx, events); err != nil {
		return err
	}
	if err := s.keys.Check(ctx, events); err != nil {
		return err
	}
	if _, err := s.meters.Check(ctx, events, false); err != nil {
		return err
	}
	return s.enqueue(events)
}

// CheckRemoved implements [httpapi.Reader].
func (s service) CheckRemoved(_ context.Context, q oncelog.Query) error {
	return s.aggregations.CheckRemoved(q)
}

// Scan implements [httpapi.Reader].
func (s service) Scan(ctx context.Context, a oncelog.Aggregation, use pin.UseTotals) error {
	return s.aggregations.Run(ctx, a, use)
}
