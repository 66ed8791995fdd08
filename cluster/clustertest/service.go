package clustertest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/hooks"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/node"
)

type serviceFunc = func(context.Context, *node.Node, net.Listener) error

// WithService runs service with each start of each node, as [node.Serve] does. l accepts the connections to
// [Cluster.ServiceAddr]. The test fails if service returns before its context ends, or fails during [Cluster.Stop].
//
// [Cluster.Stop] ends the service's context, and waits until service has returned: for up to a minute, or an hour
// inside synctest.Test. [Cluster.Crash] first breaks the service's connections and its node, so the service can't
// report its work. Go can't kill its goroutines, so they can still call your mocks, even after a restart. They must end
// when the test does.
func WithService(service func(ctx context.Context, n *node.Node, l net.Listener) error) Option {
	return func(s *settings) { s.service = service }
}

// ServiceAddr returns the host:port of a node's service, which stays the same through restarts. Inside
// synctest.Test, only [Cluster.HTTPClient] and [Cluster.DialContext] reach it.
func (c *Cluster) ServiceAddr(n *Node) string {
	c.t.Helper()
	if c.services == nil {
		c.t.Fatal("clustertest: the nodes have no service; pass WithService to Start")
	}
	return c.services.ports[n].Addr().String()
}

// services runs the service of each node.
type services struct {
	service serviceFunc
	listen  listenFunc
	ports   map[*Node]*servicePort
	// test ends with the test. The services then stop, but their nodes stay for the last check.
	test    context.Context
	endTest context.CancelFunc
	// running waits for all calls of node.Serve, including those of crashed nodes.
	running sync.WaitGroup
}

type listenFunc func(ctx context.Context, network, addr string) (net.Listener, error)

// addServices must be called before the nodes start.
func (c *Cluster) addServices(listen listenFunc) {
	c.t.Helper()
	if c.settings.service == nil {
		return
	}
	s := &services{service: c.settings.service, listen: listen, ports: make(map[*Node]*servicePort)}
	s.test, s.endTest = context.WithCancel(c.ctx)
	c.services = s
	c.t.Cleanup(c.awaitServices)
	for _, n := range c.nodes.Nodes() {
		c.addService(n)
	}
}

// addService must be called before the node starts.
func (c *Cluster) addService(n *Node) {
	c.t.Helper()
	s := c.services
	if s == nil {
		return
	}
	l, err := s.listen(c.ctx, "tcp", "127.0.0.1:0")
	c.must(err)
	port := newServicePort(l)
	s.ports[n] = port
	spec := hooks.Get[cluster.Cluster, cluster.Node, cluster.Links, cluster.Options]().Spec(n)
	spec.Embed = func(ctx context.Context, config node.Config) (launch.Embedded, error) {
		return s.start(ctx, config, port.open())
	}
}

func (c *Cluster) endServices() {
	if c.services != nil {
		c.services.endTest()
	}
}

// awaitServices runs after the nodes have ended.
func (c *Cluster) awaitServices() {
	for _, port := range c.services.ports {
		_ = port.Close()
	}
	limit := c.stopTimeout()
	returned := make(chan struct{})
	go func() {
		c.services.running.Wait()
		close(returned)
	}()
	select {
	case <-returned:
	case <-time.After(limit):
		c.t.Errorf("clustertest: a service still runs %s after the test; it must return when its context ends", limit)
	}
}

// stopTimeout limits the wait for a node or its service to end.
func (c *Cluster) stopTimeout() time.Duration {
	if c.services != nil && isInBubble() {
		return time.Hour // A job may sleep for long, which costs little on virtual time.
	}
	return timeout
}

// start starts one run of a node with its service.
func (s *services) start(ctx context.Context, config node.Config, l *serviceListener) (launch.Embedded, error) {
	started := make(chan *node.Node)
	// ended gets the first of two results: that of Serve, or that of a crash, which doesn't wait for the service.
	ended := make(chan error, 2)
	var hasCrashed atomic.Bool
	s.running.Go(func() {
		err := node.Serve(ctx, config, func(ctx context.Context, n *node.Node) error {
			started <- n
			return s.serve(ctx, n, l)
		})
		l.exit()
		if !hasCrashed.Load() {
			ended <- err
		}
	})
	select {
	case err := <-ended:
		return launch.Embedded{}, err
	case n := <-started:
		crash := func() {
			hasCrashed.Store(true)
			l.disconnect()
			ended <- n.Crash()
		}
		return launch.Embedded{Wait: func() error { return <-ended }, Crash: crash}, nil
	}
}

// serve runs the service, unless the test has ended.
func (s *services) serve(ctx context.Context, n *node.Node, l *serviceListener) error {
	if s.test.Err() != nil {
		<-ctx.Done()
		return nil
	}
	own, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.test, cancel)()
	err := s.service(own, n, l)
	switch {
	case s.test.Err() != nil || l.isDisconnected():
		<-ctx.Done() // A return would stop the node cleanly, before its last check or its crash.
		return nil
	case err != nil:
		return fmt.Errorf("its service: %w", err)
	case ctx.Err() == nil:
		return errors.New("its service has returned before its context ended")
	}
	return nil
}
