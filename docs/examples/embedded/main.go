// Embedded is a shop whose replicas each contain a node. Each replica takes and shows orders, and they share
// the work of confirming them by mail. It starts with three replicas, and then follows any that come and go.
package main

import (
	"context"
	"flag"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node"
)

func main() {
	log := slog.Default()
	logMail := func(ctx context.Context, order oncelog.Event) error {
		log.InfoContext(ctx, "a real shop would send a mail now", "order", order.EventID)
		return nil
	}
	if err := run(shop{mail: logMail, log: log}); err != nil {
		log.Error("the replica has failed", "error", err)
		os.Exit(1)
	}
}

// run runs one replica until it gets a signal.
func run(s shop) error {
	config := node.Config{BootstrapExpect: 3, MaxVoters: 5, Logger: s.log}
	flag.StringVar(&config.Name, "name", "n1", "name of this replica")
	flag.StringVar(&config.DataDir, "dir", "shop/n1", "directory for its data")
	flag.StringVar(&config.RaftAddr, "raft", "127.0.0.1:7101", "its Raft address")
	flag.StringVar(&config.GossipAddr, "gossip", "127.0.0.1:7201", "its gossip address")
	flag.StringVar(&config.HTTPAddr, "api", "", "address for oncelog's own API and web page; none by default")
	flag.StringVar(&config.Security.SecretFile, "secret-file", "", "the cluster's secret, for replicas on several machines")
	flag.StringVar(&config.FailureZone, "zone", "", "its zone, for replicas in several zones")
	join := flag.String("join", "127.0.0.1:7201,127.0.0.1:7202,127.0.0.1:7203", "gossip addresses of the replicas")
	addr := flag.String("http", "127.0.0.1:8101", "the shop's own address")
	flag.Parse()
	config.Join = strings.Split(*join, ",")
	config.DisableHTTP = config.HTTPAddr == ""

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // A second signal ends the program immediately.
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", *addr)
	if err != nil {
		return err
	}
	return node.Serve(ctx, config, func(ctx context.Context, n *node.Node) error { return s.serve(ctx, n, l) })
}
