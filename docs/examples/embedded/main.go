// Embedded is a shop whose three replicas each contain a node, and share the work of writing invoices.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"net/http"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node"
)

func main() {
	config := node.Config{BootstrapExpect: 3, DisableHTTP: true}
	flag.StringVar(&config.Name, "name", "n1", "name of this replica")
	flag.StringVar(&config.DataDir, "dir", "shop/n1", "directory for its data")
	flag.StringVar(&config.RaftAddr, "raft", "127.0.0.1:7101", "its Raft address")
	flag.StringVar(&config.GossipAddr, "gossip", "127.0.0.1:7201", "its gossip address")
	join := flag.String("join", "127.0.0.1:7201,127.0.0.1:7202,127.0.0.1:7203", "all gossip addresses")
	addr := flag.String("http", "127.0.0.1:8101", "the shop's own address")
	flag.Parse()
	config.Join = strings.Split(*join, ",")

	n, err := node.New(config)
	if err != nil {
		log.Fatal(err)
	}
	go func() { _ = n.Run(context.Background()) }() // After a failure, Run closes the node, which ends the worker.
	err = serve(n, *addr)
	if errors.Is(err, context.Canceled) || errors.Is(err, http.ErrServerClosed) { // a signal
		err = nil
	}
	if err := errors.Join(err, n.Close()); err != nil { // The node stops last, because the worker needs it.
		log.Fatal(err)
	}
}

func serve(n *node.Node, addr string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	log.Print("waiting for the other replicas")
	if err := n.WaitReady(ctx); err != nil {
		return err
	}
	events, err := n.Client()
	if err != nil {
		return err
	}
	orders, err := events.Consumer(ctx, "invoicing", oncelog.ConsumerSettings{Topics: []string{"order"}, Lease: 5 * time.Second})
	if err != nil {
		return err
	}
	// After a crash, an order may be redelivered. Its invoice has the same event_id, so it's stored once.
	writeInvoice := func(ctx context.Context, order client.Delivery) error {
		invoice := order.Event
		invoice.Topic = "invoice"
		_, err := events.Publish(ctx, invoice)
		return err
	}

	http.Handle("/oncelog/", http.StripPrefix("/oncelog", n.Handler()))
	server := &http.Server{Addr: addr, ReadHeaderTimeout: 10 * time.Second}
	group, ctx := errgroup.WithContext(ctx)
	context.AfterFunc(ctx, func() { _ = server.Close() })
	group.Go(func() error { return orders.Run(ctx, writeInvoice) })
	group.Go(server.ListenAndServe)
	return group.Wait()
}
