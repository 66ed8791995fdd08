package conns

import (
	"context"
	"slices"
	"time"
)

const (
	// notice is how long a node that stops waits for the next request on a connection, so that the
	// response can tell the client that the connection ends. Without that, the client could send a
	// request while the node closes the connection. It isn't a round number, because programs often
	// send a request every one or two seconds.
	notice = 2300 * time.Millisecond
	// lastRequests is how much time clients have to send a request if they connected just before
	// the node refused new connections.
	lastRequests = 100 * time.Millisecond
	// drainPoll is how often Drain checks the connections.
	drainPoll = 2 * time.Millisecond
)

// Drain waits until all clients that don't retry know that their connections end, which each response must tell them
// by now. It then refuses new connections, calls endStreams, and waits for the requests in progress, or until ctx ends.
func (c *Set) Drain(ctx context.Context, endStreams func()) {
	if !c.haveClients() {
		return
	}
	told, cancel := context.WithTimeout(ctx, notice)
	defer cancel()
	c.poll(told, func(waiting, _ int) bool { return waiting == 0 })
	c.refuse()
	last, cancel := context.WithTimeout(ctx, lastRequests)
	defer cancel()
	<-last.Done()
	endStreams()
	c.poll(ctx, func(_, _ int) bool { return c.closeEmpty() == 0 })
	c.poll(ctx, func(_, open int) bool { return open == 0 })
}

// haveClients reports whether a client that doesn't retry was connected recently, or may be in the
// queue. Some clients connect for each request.
func (c *Set) haveClients() bool {
	if _, open := c.endSilent(); open > 0 {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// On a busy machine, connections can wait in the queue for a while.
	hasQueue := func(l *listener) bool { return queued(l.Listener) }
	return slices.ContainsFunc(c.listeners, hasQueue) || time.Since(c.left) < notice
}

// poll calls endSilent until done returns true for its results, or ctx ends.
func (c *Set) poll(ctx context.Context, done func(waiting, open int) bool) {
	again := time.NewTicker(drainPoll)
	defer again.Stop()
	for !done(c.endSilent()) {
		select {
		case <-again.C:
		case <-ctx.Done():
			return
		}
	}
}

// endSilent ends each connection that has waited for a request for the time of a notice. It returns
// how many other connections wait for a request, and how many are open. It ignores clients that
// retry.
func (c *Set) endSilent() (waiting, open int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.open {
		if p.retries.Load() {
			continue
		}
		open++
		switch {
		case p.silentSince.IsZero():
		case time.Since(p.silentSince) < notice:
			waiting++
		default:
			// Unlike Close, this doesn't lose a request that net/http has begun to read.
			p.ended = p.conn.SetReadDeadline(time.Now()) == nil
		}
	}
	return waiting, open
}

// refuse makes the kernel refuse new connections. The server still accepts the connections in the
// queue.
func (c *Set) refuse() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.listeners {
		refuse(l.Listener)
	}
}

// closeEmpty closes the listeners without a queue. It returns how many may still accept a
// connection.
func (c *Set) closeEmpty() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.listeners {
		if !queued(l.Listener) {
			_ = l.Close()
		}
	}
	return len(c.listeners)
}
