package cli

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

// EnvPrefix is the prefix of environment variables: ONCELOG_DATA_DIR sets --data-dir.
const EnvPrefix = "ONCELOG_"

// How a command finds the nodes.
const (
	defaultTarget   = "http://127.0.0.1:8080"
	TargetsFlag     = "targets"
	TargetsVariable = EnvPrefix + "TARGETS"
)

// Targets are the nodes that a client command uses.
type Targets struct {
	// List has the base URLs of the nodes. It is nil without --targets.
	List []string
	Identity
}

// Declare declares --targets and the flags of the identity.
func (t *Targets) Declare(flags *pflag.FlagSet) {
	flagtype.ListVar(flags, &t.List, TargetsFlag,
		"URLs of the nodes (default $"+TargetsVariable+" or "+defaultTarget+")")
	t.Identity.Declare(flags)
}

// Arguments returns the flags that make another command use the same nodes. They are for
// messages, so passwords are hidden.
func (t Targets) Arguments() (words []string) {
	if t.List != nil {
		words = append(words, "--"+TargetsFlag, flagtype.Join(t.Shown()...))
	}
	if t.CAFile != "" {
		words = append(words, "--ca-file", t.CAFile)
	}
	if t.TokenFile != "" {
		words = append(words, "--token-file", t.TokenFile)
	}
	return words
}

// URLs returns the targets from the flag, the environment variable or the default.
func (t Targets) URLs() []string {
	if t.List != nil {
		return t.List
	}
	if set := os.Getenv(TargetsVariable); set != "" {
		return flagtype.Split(set)
	}
	if t.HasAuthority() {
		return []string{strings.Replace(defaultTarget, "http", "https", 1)}
	}
	return []string{defaultTarget}
}

// Shown returns the targets without their passwords.
func (t Targets) Shown() []string { return NamesOf(t.URLs(), RedactURL) }

// Open returns a client for the targets, which waits for nodes that aren't running. The caller must
// close it.
func (t Targets) Open(options ...client.Option) (*client.Client, error) {
	return t.open(unwrapped, options)
}

func (t Targets) open(wrap func(transport) transport, options []client.Option) (*client.Client, error) {
	identity, err := t.clientOptions(wrap)
	if err != nil {
		return nil, err
	}
	c, err := client.New(t.URLs(), append(identity, options...)...)
	if err != nil {
		return nil, t.Invalid(err)
	}
	return c, nil
}

// CheckRunning returns an error if no node is running, or if a host name doesn't exist. The command
// itself reports other errors.
func (t Targets) CheckRunning(ctx context.Context) error {
	const timeout = time.Second
	log, err := t.Open(client.WithoutAwaitingNodes())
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

// Invalid returns the usage error for targets that a client has rejected with err.
func (t Targets) Invalid(err error) error {
	place := "--" + TargetsFlag
	if t.List == nil {
		place = TargetsVariable
	}
	// A comma cuts a password in two, and err would quote the first half as a host and port.
	cut := func(target string) bool { return strings.Contains(target, "@") && !urlScheme.MatchString(target) }
	if urls := t.URLs(); len(urls) > 1 && slices.ContainsFunc(urls[1:], cut) {
		err = errors.New("if a password contains a comma, write it as %2C")
	}
	return Usagef("%s: must be base URLs such as %s: %w", place, defaultTarget, err)
}

// ClientOptions are the flags that all client commands have.
type ClientOptions struct {
	Targets Targets
	Timeout time.Duration
	Output  string
}

// Declare declares the flags. --output accepts moreFormats in addition to table and json.
func (q *ClientOptions) Declare(flags *pflag.FlagSet, moreFormats ...string) {
	q.Targets.Declare(flags)
	flagtype.DurationVar(flags, &q.Timeout, "timeout", 10*time.Second, "how long to wait for a response")
	OutputVar(flags, &q.Output, moreFormats...)
}

// Open returns a client whose calls fail after the timeout. The caller must close it.
func (q *ClientOptions) Open(options ...client.Option) (*client.Client, error) {
	return q.open(q.Targets.Open, options)
}

func (q *ClientOptions) open(open func(...client.Option) (*client.Client, error), options []client.Option) (*client.Client, error) {
	if q.Timeout <= 0 {
		return nil, Usagef("--timeout %s: must be more than 0", q.Timeout)
	}
	return open(append(options, client.WithTimeout(q.Timeout))...)
}

// Command makes a command with these flags call ask with its arguments.
func (q *ClientOptions) Command(
	cmd *cobra.Command, ask func(context.Context, *client.Client, []string) error,
) *cobra.Command {
	q.Declare(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return q.Run(cmd.Context(), func(ctx context.Context, log *client.Client) error { return ask(ctx, log, args) })
	}
	return cmd
}

// Run calls ask with a client for nodes that are running. Its calls fail immediately if none is.
func (q *ClientOptions) Run(ctx context.Context, ask func(context.Context, *client.Client) error) error {
	log, err := q.Open(client.WithoutAwaitingNodes())
	if err != nil {
		return err
	}
	defer log.Close()
	return ask(ctx, log)
}

// IsLocal reports whether the base URL of a node belongs to this machine.
func IsLocal(base string) bool {
	u, err := url.Parse(base)
	return err == nil && security.IsLoopback(u.Host)
}
