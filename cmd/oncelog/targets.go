package main

import (
	"context"
	"errors"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/security"
)

// envPrefix is the prefix of environment variables: ONCELOG_DATA_DIR sets --data-dir.
const envPrefix = "ONCELOG_"

// How a command finds the nodes.
const (
	defaultTarget   = "http://127.0.0.1:8080"
	targetsFlag     = "targets"
	targetsVariable = envPrefix + "TARGETS"
)

// targets are the nodes that a client command uses.
type targets struct {
	// list has the base URLs of the nodes. It is nil without --targets.
	list []string
	identity
}

func (t *targets) declare(flags *pflag.FlagSet) {
	flagtype.ListVar(flags, &t.list, targetsFlag,
		"URLs of the nodes (default $"+targetsVariable+" or "+defaultTarget+")")
	t.identity.declare(flags)
}

// arguments returns the flags that make another command use the same nodes. They are for
// messages, so passwords are hidden.
func (t targets) arguments() (words []string) {
	if t.list != nil {
		words = append(words, "--"+targetsFlag, flagtype.Join(t.shown()...))
	}
	if t.caFile != "" {
		words = append(words, "--ca-file", t.caFile)
	}
	if t.tokenFile != "" {
		words = append(words, "--token-file", t.tokenFile)
	}
	return words
}

// urls returns the targets from the flag, the environment variable or the default.
func (t targets) urls() []string {
	if t.list != nil {
		return t.list
	}
	if set := os.Getenv(targetsVariable); set != "" {
		return flagtype.Split(set)
	}
	if t.hasAuthority() {
		return []string{strings.Replace(defaultTarget, "http", "https", 1)}
	}
	return []string{defaultTarget}
}

// shown returns the targets without their passwords.
func (t targets) shown() []string { return namesOf(t.urls(), redactURL) }

// open returns a client for the targets, which waits for nodes that aren't running. The caller must
// close it.
func (t targets) open(options ...client.Option) (*client.Client, error) {
	identity, err := t.options()
	if err != nil {
		return nil, err
	}
	c, err := client.New(t.urls(), append(identity, options...)...)
	if err != nil {
		return nil, t.bad(err)
	}
	return c, nil
}

// checkRunning returns an error if no node is running, or if a host name doesn't exist. The command
// itself reports other errors.
func (t targets) checkRunning(ctx context.Context) error {
	const timeout = time.Second
	log, err := t.open(client.WithoutAwaitingNodes())
	if err != nil {
		return err
	}
	defer log.Close()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err = log.Stats(ctx, oncelog.Stale)
	unknown, ok := errors.AsType[*net.DNSError](err)
	if errors.As(err, new(*client.NotListeningError)) || ok && unknown.IsNotFound && ctx.Err() == nil {
		return err
	}
	return nil
}

func (t targets) bad(err error) error {
	place := "--" + targetsFlag
	if t.list == nil {
		place = targetsVariable
	}
	// A comma cuts a password in two, and err would quote the first half as a host and port.
	cut := func(target string) bool { return strings.Contains(target, "@") && !urlScheme.MatchString(target) }
	if urls := t.urls(); len(urls) > 1 && slices.ContainsFunc(urls[1:], cut) {
		err = errors.New("if a password contains a comma, write it as %2C")
	}
	return usage("%s: must be base URLs such as %s: %w", place, defaultTarget, err)
}

// clientOptions are the flags that all client commands have.
type clientOptions struct {
	targets targets
	timeout time.Duration
	output  string
}

func (q *clientOptions) declare(flags *pflag.FlagSet, moreFormats ...string) {
	q.targets.declare(flags)
	flagtype.DurationVar(flags, &q.timeout, "timeout", 10*time.Second, "how long to wait for a response")
	outputVar(flags, &q.output, moreFormats...)
}

// open returns a client whose calls fail after the timeout. The caller must close it.
func (q *clientOptions) open(options ...client.Option) (*client.Client, error) {
	if q.timeout <= 0 {
		return nil, usage("--timeout %s: must be more than 0", q.timeout)
	}
	return q.targets.open(append(options, client.WithTimeout(q.timeout))...)
}

// command makes a command with these flags call ask with its arguments.
func (q *clientOptions) command(
	cmd *cobra.Command, ask func(context.Context, *client.Client, []string) error,
) *cobra.Command {
	q.declare(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return q.run(cmd.Context(), func(ctx context.Context, log *client.Client) error { return ask(ctx, log, args) })
	}
	return cmd
}

// run calls ask with a client for nodes that are running. Its calls fail immediately if none is.
func (q *clientOptions) run(ctx context.Context, ask func(context.Context, *client.Client) error) error {
	log, err := q.open(client.WithoutAwaitingNodes())
	if err != nil {
		return err
	}
	defer log.Close()
	return ask(ctx, log)
}

// isLocal reports whether the base URL of a node belongs to this machine.
func isLocal(base string) bool {
	u, err := url.Parse(base)
	return err == nil && security.IsLoopback(u.Host)
}
