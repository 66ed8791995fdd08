package relay

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/outbox"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/postgres"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/sleep"
)

// Options describe what a [Relay] does.
type Options struct {
	// Address and Table name the outbox.
	Address postgres.Address
	Table   postgres.Table
	// Open returns a client for the cluster. The relay calls it again if its token or its authority seems wrong.
	Open func(...client.Option) (*client.Client, error)
	// OpenLenient is Open for events that the cluster has accepted before.
	OpenLenient func(...client.Option) (*client.Client, error)
	// Targets names the nodes in messages.
	Targets string
	// Timeout is how long a node may be silent. It must not exceed [MaxTimeout].
	Timeout time.Duration
	// Keep is how long sent rows stay.
	Keep time.Duration
	// NewLog lets the relay start with a log that it doesn't know.
	NewLog bool
	// Say gets what people should know. A scrape of the metrics calls it on another goroutine.
	Say func(format string, args ...any)
}

// A transaction stays open while the relay waits for the cluster, so that wait must be short.
const (
	// MaxTimeout is the longest [Options.Timeout].
	MaxTimeout = 10 * time.Second
	// requestsTimeout limits all requests of a transaction. It's longer than MaxTimeout, because a client
	// only avoids a silent node if the call's own deadline hasn't passed.
	requestsTimeout    = MaxTimeout + time.Second
	transactionTimeout = 15 * time.Second
)

// peekTimeout is short, because only a transaction can name a lock as the cause of a wait.
const peekTimeout = 2 * time.Second

// These are the times from the start of one poll to the next.
const (
	busyInterval = 25 * time.Millisecond
	// idleInterval applies after idleAfter without rows.
	idleInterval = 300 * time.Millisecond
	idleAfter    = 10 * time.Second
	// standbyInterval applies while another relay has the lock.
	standbyInterval = 500 * time.Millisecond
)

// longestBackoff is the pause after several failures in a row.
const longestBackoff = time.Second

// Relay publishes the rows of an outbox.
type Relay struct {
	Options
	outbox *outbox.Outbox
	// checker retries its requests. publisher doesn't, because a retry could reach a restored log.
	checker, publisher *client.Client
	// resender is the publisher for lost rows. A log has accepted them once, so a balance must not reject them now.
	resender *client.Client

	size    batchSize
	standby standby
	// pending is the request that is in progress between two transactions, or nil.
	pending *request
	// isEmpty is set while the last poll has found no rows.
	isEmpty bool
	// upkeepAt is when [Relay.upkeep] is due, and busyAt when the relay last found rows.
	upkeepAt, busyAt time.Time
	// hasConnected is set once the database has accepted the relay, and hasLog once the log has passed a check.
	hasConnected, hasLog bool
	sent                 atomic.Uint64

	reports
}

// New returns a relay that isn't connected yet.
func New(o Options) (*Relay, error) {
	r := &Relay{Options: o, outbox: outbox.New(o.Address, o.Table), size: fullSize, reports: reports{say: o.Say}}
	return r, r.openClients()
}

// openClients replaces the clients, or keeps them if that fails.
func (r *Relay) openClients() error {
	checker, err := r.Open(client.WithoutAwaitingNodes(), client.WithPatience(r.Timeout))
	if err != nil {
		return err
	}
	publisher, err := r.Open(client.WithoutRetries(), client.WithPatience(r.Timeout))
	if err != nil {
		return err
	}
	resender, err := r.OpenLenient(client.WithoutRetries(), client.WithPatience(r.Timeout))
	if err != nil {
		return err
	}
	r.closeClients()
	r.checker, r.publisher, r.resender = checker, publisher, resender
	return nil
}

func (r *Relay) publisherOf(b *batch) *client.Client {
	if b.state.HasLost {
		return r.resender
	}
	return r.publisher
}

func (r *Relay) closeClients() {
	if r.checker != nil {
		r.checker.Close()
		r.publisher.Close()
		r.resender.Close()
	}
}

// Run relays rows until ctx ends. It only returns an error if it can't start without a person's help, or if the log or
// the tables may be the wrong ones. After any other error, it waits and retries.
func (r *Relay) Run(ctx context.Context) error {
	defer r.closeClients()
	defer r.outbox.Close()
	defer r.abandon()
	for backoff := busyInterval; ; {
		begun, wasPending := time.Now(), r.pending != nil
		interval, err := r.round(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil && r.pending != nil && !wasPending:
			// The round has only started a request, so an earlier failure may not be over.
		case err == nil:
			r.reportSuccess()
			backoff = busyInterval
			sleep.For(ctx, interval-time.Since(begun))
		case r.isFatal(err):
			return err
		default:
			r.abandon()
			r.isEmpty = false
			r.reportFailure(r.prepareRetry(err), begun)
			r.upkeepAt = time.Time{} // It waits for the cluster without a transaction.
			sleep.For(ctx, backoff)
			backoff = min(2*backoff, longestBackoff)
		}
	}
}

// clusterError is an error of the cluster. All other errors are the database's.
type clusterError struct{ error }

func (e clusterError) Unwrap() error { return e.error }

// isFatal reports whether an error ends the relay. A wrong URL or a missing table only does that at the start.
func (r *Relay) isFatal(err error) bool {
	if errors.As(err, new(*OtherLogError)) || errors.As(err, new(*outbox.CopyError)) || errors.Is(err, outbox.ErrFirstVersion) {
		return true
	}
	mayPass := postgres.MayPass(err) || postgres.IsForbidden(err) || errors.Is(err, outbox.ErrIncomplete)
	return !r.hasConnected && !mayPass
}

// prepareRetry rereads the token and the authority if one of them may be wrong, and returns the reason for the wait.
func (r *Relay) prepareRetry(err error) error {
	var remedy string
	switch {
	case !errors.As(err, new(clusterError)):
		return err
	case errors.Is(err, oncelog.ErrUnauthorized), errors.Is(err, oncelog.ErrForbidden):
		remedy = "give --token-file a token that can publish and read all topics of the outbox"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		remedy = `give --ca-file what "oncelog secret ca" prints`
	default:
		return err
	}
	if unreadable := r.openClients(); unreadable != nil {
		return clusterError{unreadable}
	}
	return fmt.Errorf("%w; %s", err, remedy)
}

// round does the work that is due, and returns the time from its start to the next round.
func (r *Relay) round(ctx context.Context) (interval time.Duration, err error) {
	if !time.Now().Before(r.upkeepAt) {
		if err := r.upkeep(ctx); err != nil {
			return 0, err
		}
	}
	begun := time.Now()
	// If deleted rows slow a poll down, this leaves the database idle for half of the time.
	rest := func() time.Duration { return max(r.interval(), 2*time.Since(begun)) }
	if r.isEmpty {
		if err := r.peek(ctx); err != nil || r.isEmpty {
			return rest(), err
		}
	}
	err = r.transact(ctx, func(ctx context.Context, s outbox.State) error {
		rows, err := r.poll(ctx, s)
		if err != nil {
			return err
		}
		interval = rest()
		return r.deliver(ctx, newBatch(s, rows, r.size.bytes))
	})
	if r.pending != nil {
		return 0, err
	}
	return interval, err
}

// peek finds out whether the outbox is still empty, which takes one statement instead of a transaction.
func (r *Relay) peek(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, peekTimeout)
	defer cancel()
	begun := time.Now()
	r.isEmpty = r.outbox.IsEmpty(ctx)
	if !r.isEmpty {
		return nil
	}
	return r.explainSlowPoll(ctx, time.Since(begun))
}

// transact calls body in a transaction.
func (r *Relay) transact(ctx context.Context, body func(context.Context, outbox.State) error) error {
	ctx, cancel := context.WithTimeout(ctx, transactionTimeout)
	defer cancel()
	s, err := r.outbox.Begin(ctx)
	if err != nil {
		return err
	}
	err = body(ctx, s)
	if ended := r.outbox.End(ctx); err == nil {
		return ended
	}
	return err
}

// poll returns the rows for the next batch.
func (r *Relay) poll(ctx context.Context, s outbox.State) ([]outbox.Row, error) {
	r.reportResent(s)
	if err := r.watchLock(ctx, s); err != nil || r.standby.isWaiting {
		return nil, err
	}
	begun := time.Now()
	rows, err := r.outbox.Read(ctx, s, r.size.rows, r.size.bytes, r.pendingRows())
	if err != nil {
		return nil, err
	}
	r.isEmpty = len(rows) == 0 && r.pending == nil
	if len(rows) > 0 {
		r.busyAt = time.Now()
	}
	if err := r.explainSlowPoll(ctx, time.Since(begun)); err != nil {
		return nil, err
	}
	return rows, nil
}

func (r *Relay) interval() time.Duration {
	switch {
	case r.standby.isWaiting:
		return standbyInterval
	case time.Since(r.busyAt) > idleAfter:
		return idleInterval
	}
	return busyInterval
}

// deliver publishes a batch, and records the outcomes. Nothing slow may come between the check and the request, so the
// batch is already prepared.
func (r *Relay) deliver(ctx context.Context, b *batch) error {
	if r.pending != nil {
		return r.advance(ctx, b)
	}
	if len(b.read) == 0 {
		return nil
	}
	requests, cancel := context.WithTimeout(ctx, requestsTimeout)
	defer cancel()
	change, err := r.check(requests, b.state)
	if err != nil {
		return err
	}
	if change != nil {
		return r.adopt(ctx, b.state, change)
	}
	if b.mayOverlap() {
		r.start(ctx, b)
		return nil
	}
	return r.finish(ctx, b, r.publish(requests, b))
}

// finish records the outcomes of a batch, and then returns its request's failure.
func (r *Relay) finish(ctx context.Context, b *batch, failure error) error {
	finished, err := r.outbox.Finish(ctx, b.state, b.read)
	if postgres.IsBadEscape(err) && b.blameZeros() {
		err = r.transact(ctx, func(ctx context.Context, _ outbox.State) (err error) {
			finished, err = r.outbox.Finish(ctx, b.state, b.read)
			return err
		})
	}
	if err != nil {
		return err
	}
	r.reportFinished(finished, r.sent.Add(uint64(finished.Sent)), b.isLarge())
	return failure
}
