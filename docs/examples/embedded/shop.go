package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node"
)

const (
	// timeout limits each of the shop's requests.
	timeout = 5 * time.Second
	// workerPause is how long the worker waits after an error.
	workerPause = 5 * time.Second
)

// shop has what the replicas need from the outside, so that a test can replace it.
type shop struct {
	// mail confirms an order. After a crash, it may get the same order again.
	mail func(ctx context.Context, order oncelog.Event) error
	log  *slog.Logger
}

// serve runs one replica until ctx ends. Tests pass it to clustertest.WithService.
func (s shop) serve(ctx context.Context, n *node.Node, l net.Listener) error {
	events, err := n.Client(client.WithLogger(s.log))
	if err != nil {
		return err
	}
	defer events.Close()
	server := &http.Server{Handler: newRoutes(n, events), ReadTimeout: timeout}

	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.confirmOrders(ctx, events) })
	group.Go(func() error {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	group.Go(func() error {
		<-ctx.Done()
		return server.Shutdown(context.WithoutCancel(ctx)) // Each request has its own time limit.
	})
	return group.Wait()
}

// confirmOrders is this replica's worker. When ctx ends, it finishes the orders in progress.
func (s shop) confirmOrders(ctx context.Context, events *client.Client) error {
	settings := oncelog.ConsumerSettings{Topics: []string{"order"}, Lease: 10 * time.Second, MaxAttempts: 10}
	confirm := func(ctx context.Context, order client.Delivery) error {
		if err := s.mail(ctx, order.Event); err != nil {
			return err
		}
		// This event has the order's event_id, so it's stored once, even if the order is redelivered.
		confirmed := order.Event
		confirmed.Topic, confirmed.Payload = "confirmed", []byte("{}")
		_, err := events.Publish(ctx, confirmed)
		return err
	}
	// An error must not end the replica. It usually hits all workers, and fixing it takes a running cluster.
	for {
		team, err := events.Consumer(ctx, "mail", settings)
		if err == nil {
			err = team.Run(ctx, confirm)
		}
		if ctx.Err() != nil {
			return err
		}
		s.log.ErrorContext(ctx, "the worker will start again", "error", err)
		select {
		case <-time.After(workerPause):
		case <-ctx.Done():
			return nil
		}
	}
}
