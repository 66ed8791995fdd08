package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"sync"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/semaphore"

	"github.com/oncelog/oncelog"
)

var (
	// ErrNotSent means that no byte of the call was sent, so it will never be executed.
	ErrNotSent = errors.New("the call was not sent")
	// ErrNoReply means that the call may have been sent. The other node may have executed it, or
	// may still do so.
	ErrNoReply = errors.New("no reply came")

	errClosed = errors.New("the client is closed")
)

// dialTimeout limits the time for dialing another node.
const dialTimeout = 2 * time.Second

// Transport carries calls to other nodes.
type Transport interface {
	// Call has another node execute a method, and returns its reply. It doesn't retain body. Every
	// error is an [ErrNotSent] or an [ErrNoReply]. The other node learns ctx's deadline, but if ctx
	// is canceled earlier, the other node continues the call.
	Call(ctx context.Context, to uuid.UUID, m Method, body []byte) (Reply, error)
	// Close ends all connections and their calls. It can be called more than once.
	Close() error
}

// Client makes calls to other nodes over a Transport, and converts their errors to those of package
// oncelog.
type Client struct{ Transport }

// NewClient returns a client that keeps one connection to each node that it has called. It uses
// dial to connect, and never dials the same node twice at the same time.
func NewClient(dial func(ctx context.Context, to uuid.UUID) (net.Conn, error)) *Client {
	p := &pool{dial: dial, conns: make(map[uuid.UUID]*clientConn)}
	p.open, p.close = context.WithCancel(context.Background())
	return &Client{p}
}

// Post sends body to a node and returns its reply. The error is an oncelog.ErrNotApplied if the
// node definitely didn't execute the call. If the node replied with an error, Post returns that
// error. Otherwise, the error is an oncelog.ErrOutcomeUnknown.
func (c *Client) Post(ctx context.Context, to uuid.UUID, m Method, body []byte) ([]byte, error) {
	reply, err := c.Call(ctx, to, m, body)
	switch {
	case errors.Is(err, ErrNotSent):
		return nil, fmt.Errorf("%w: %w", oncelog.ErrNotApplied, err)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", oncelog.ErrOutcomeUnknown, err)
	case reply.Status != statusOK:
		return nil, replyError(reply)
	}
	return reply.Body, nil
}

// PostJSON is like Post, but sends in as JSON, and decodes the JSON reply into out.
func (c *Client) PostJSON(ctx context.Context, to uuid.UUID, m Method, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	data, err := c.Post(ctx, to, m, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, out)
}

// pool is the Transport for real connections. It keeps one connection to each node.
type pool struct {
	dial func(ctx context.Context, to uuid.UUID) (net.Conn, error)
	// open is the context for all dialing. Close ends it.
	open  context.Context
	close context.CancelFunc

	// mu guards conns, and the end of open.
	mu sync.Mutex
	// conns contains each connection from the first call to its node until it ends.
	conns map[uuid.UUID]*clientConn

	// tasks are the goroutines of the connections.
	tasks sync.WaitGroup
}

// Call implements Transport.
func (p *pool) Call(ctx context.Context, to uuid.UUID, m Method, body []byte) (Reply, error) {
	conn, err := p.connTo(to)
	if err != nil {
		return Reply{}, err
	}
	select {
	case <-conn.ready:
	case <-ctx.Done():
		return Reply{}, fmt.Errorf("%w: %w", ErrNotSent, context.Cause(ctx))
	}
	if conn.err != nil {
		return Reply{}, fmt.Errorf("%w: %w", ErrNotSent, conn.err)
	}
	return conn.call(ctx, m, body)
}

// Close implements Transport.
func (p *pool) Close() error {
	p.mu.Lock()
	p.close()
	for _, cc := range p.conns {
		if cc.conn != nil {
			cc.conn.end(errClosed)
		}
	}
	p.mu.Unlock()
	p.tasks.Wait()
	return nil
}

// connTo returns the connection to a node, which may still be in the process of dialing.
func (p *pool) connTo(to uuid.UUID) (*clientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open.Err() != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotSent, errClosed)
	}
	cc := p.conns[to]
	if cc == nil {
		cc = &clientConn{ready: make(chan struct{}), waiting: make(map[uint64]chan<- Reply)}
		p.conns[to] = cc
		p.tasks.Go(func() { p.run(to, cc) })
	}
	return cc, nil
}

// run dials a node and passes its replies to the callers, until the connection ends.
func (p *pool) run(to uuid.UUID, cc *clientConn) {
	cc.err = p.connect(to, cc)
	if cc.err != nil {
		p.drop(to)
		close(cc.ready)
		return
	}
	close(cc.ready)
	cc.run()
	p.drop(to)
}

// connect dials a node. It fails if the client is closed in the meantime.
func (p *pool) connect(to uuid.UUID, cc *clientConn) error {
	ctx, cancel := context.WithTimeout(p.open, dialTimeout)
	defer cancel()
	socket, err := p.dial(ctx, to)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open.Err() != nil {
		_ = socket.Close()
		return errClosed
	}
	cc.conn = newConn(socket, semaphore.NewWeighted(math.MaxInt64))
	return nil
}

// drop removes the connection to a node, so that the next call dials again.
func (p *pool) drop(to uuid.UUID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, to)
}
