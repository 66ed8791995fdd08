package serve

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/definitions"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/node"
)

var errInputClosed = errors.New("the temporary node stops, because its standard input is closed; " +
	"start it from a terminal, or with a pipe that stays open")

// serveTemporary runs a node in a new directory until ctx ends or the standard input closes.
func serveTemporary(ctx context.Context, c *console.Console, o *Options, flags *pflag.FlagSet) (err error) {
	for _, name := range []string{
		settings.ConfigFlag, "data-dir", "join", "bootstrap-expect", "raft-addr", "gossip-addr", "raft-advertise",
	} {
		if flags.Changed(name) {
			return cli.Usagef("--%s with --temporary: a temporary node runs alone, in a directory of its own", name)
		}
	}
	if err := cli.CheckEmpty(flags); err != nil {
		return err
	}
	if path := flags.Lookup(settings.ApplyFlag).Value.String(); path != "" {
		o.definitions, err = definitions.Read(path)
		if err != nil {
			return cli.UsageError{Err: err}
		}
	}
	if flags.Changed(settings.ClockFlag) {
		if o.node.TestClock, err = newTestClock(flags); err != nil {
			return err
		}
	}
	o.node.MayLoseReplies = true
	const freePort = "127.0.0.1:0"
	o.node.RaftAddr, o.node.GossipAddr = freePort, freePort
	if !flags.Changed("http-addr") {
		o.node.HTTPAddr = freePort
	}
	if !flags.Changed("log-level") {
		o.logLevel = "warn"
	}
	dir, err := os.MkdirTemp("", "oncelog-temporary-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	o.node.DataDir = dir
	if err := o.resolve(flags); err != nil {
		return err
	}

	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() { // A read can't be interrupted, so this may only end with the process.
		_, _ = io.Copy(io.Discard, c.In)
		stop(errInputClosed)
	}()
	return serve(ctx, c, *o)
}

func newTestClock(flags *pflag.FlagSet) (*node.TestClock, error) {
	for _, name := range []string{"backup-to", "cluster-name"} {
		if flags.Changed(name) {
			return nil, cli.Usagef("--%s with --clock: a node with a test clock must stay apart from real data; leave one out", name)
		}
	}
	text := flags.Lookup(settings.ClockFlag).Value.String()
	start, err := oncelog.ParseTimestamp(text)
	if err != nil {
		return nil, cli.Usagef("--clock %q: %w", text, err)
	}
	clock, err := node.NewTestClock(start)
	if err != nil {
		return nil, cli.Usagef("--clock %q: %w", text, err)
	}
	return clock, nil
}

// runTemporary runs a node, and prints its URL once it accepts events and has the definitions, which may be nil.
func runTemporary(ctx context.Context, c *console.Console, n *node.Node, url string, file *definitions.File) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() {
		defer stop()
		ended <- n.Run(ctx)
	}()
	switch err := prepare(ctx, c, n, file); {
	case err == nil:
		c.Print(`{"url":%q}`, url)
	// After the URL, closing the input is the usual way to stop the node, and needs no message.
	case errors.Is(context.Cause(ctx), errInputClosed):
		c.Say("%v", errInputClosed)
	case ctx.Err() == nil:
		stop()
		return errors.Join(err, <-ended)
	}
	return <-ended
}

// prepare waits until a new node is ready, and applies the definitions.
func prepare(ctx context.Context, c *console.Console, n *node.Node, file *definitions.File) error {
	for n.Ready(ctx) != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		time.Sleep(2 * time.Millisecond)
	}
	if file == nil {
		return nil
	}
	log, err := n.Client()
	if err != nil {
		return err
	}
	defer log.Close()
	plan, err := definitions.NewPlan(ctx, log, file)
	if err != nil {
		return err
	}
	const allowLoss = true // The node has nothing to lose.
	return plan.Apply(ctx, c, log, allowLoss)
}
