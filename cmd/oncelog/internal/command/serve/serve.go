package serve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/version"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/definitions"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Name is the name of the command that runs a node.
const Name = "serve"

// Options are the flags of serve.
type Options struct {
	node      node.Config
	memory    memoryOptions
	security  securityOptions
	backup    backupOptions
	journal   bool
	pprofAddr string
	config    string
	logLevel  string
	logFormat string
	// definitions has the file of --apply, or is nil.
	definitions *definitions.File
}

// The formats of the node's output.
const (
	logText = "text"
	logJSON = "json"
)

// NewCommand returns the command "oncelog serve".
func NewCommand(c *console.Console) *cobra.Command {
	var o Options
	cmd := &cobra.Command{
		Use:   Name,
		Short: "Run a node, on its own or as part of a cluster",
		Long: `Run a node, on its own or as part of a cluster.

Without flags, the node forms a cluster of its own. You can also configure it
with environment variables, such as ONCELOG_DATA_DIR for --data-dir, and with a
TOML file (--config). Flags override environment variables, and environment
variables override the file.

With --temporary, the node is for a test. It uses free loopback ports and a new
directory, ignores ONCELOG_* variables, and prints {"url":"..."} when it's
ready. When its standard input closes, it stops and removes the directory. With
--apply, it first sets the definitions of a file, like "oncelog apply". With
--clock, it starts at a date, and POST /test/clock lets time pass.`,
		Example: `  oncelog serve
  oncelog serve --name n1 --bootstrap-expect 3 --join 127.0.0.1:7947,127.0.0.1:7948`,
		Args: cli.MaxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.node.Temporary {
				return serveTemporary(cmd.Context(), c, &o, cmd.Flags())
			}
			if cmd.Flags().Changed(settings.ApplyFlag) {
				return cli.Usagef(`--apply needs --temporary; for any other node, run "oncelog apply"`)
			}
			if cmd.Flags().Changed(settings.ClockFlag) {
				return cli.Usagef("--clock needs --temporary, because advancing a clock deletes data")
			}
			if err := o.complete(cmd.Flags()); err != nil {
				return err
			}
			return serve(cmd.Context(), c, o)
		},
	}
	o.Declare(cmd.Flags())
	cmd.Flags().BoolVar(&o.node.Temporary, settings.TemporaryFlag, false,
		"run a node for a test, and remove its data at the end")
	cmd.Flags().String(settings.ApplyFlag, "", "with --temporary: start with the definitions in this `file`")
	cmd.Flags().String(settings.ClockFlag, "", "with --temporary: start a test clock at this `date`, such as 2030-01-15")
	return cmd
}

// Declare declares a flag for each of a node's settings.
func (o *Options) Declare(flags *pflag.FlagSet) {
	flags.StringVar(&o.node.Name, "name", "n1", "name of the node, unique in the cluster")
	flags.StringVar(&o.node.DataDir, "data-dir", "", "directory for the node's data (default oncelog-data/NAME)")
	flags.StringVar(&o.node.HTTPAddr, "http-addr", "127.0.0.1:8080", "API address, host:port")
	flags.StringVar(&o.node.RaftAddr, "raft-addr", "127.0.0.1:7000", "Raft address for the other nodes, host:port")
	flags.StringVar(&o.node.GossipAddr, "gossip-addr", "127.0.0.1:7946",
		"gossip address for the other nodes, host:port, TCP and UDP")
	flags.StringVar(&o.node.AdvertiseHost, "advertise-host", "",
		"host name or IP address at which clients and nodes reach this node (default the host of each address)")
	flagtype.ListVar(flags, &o.node.APINames, "api-names", "additional host names that clients use for the API (IP "+
		"addresses, localhost, the advertised host and the machine's name always work)")
	flagtype.DurationVar(flags, &o.node.IdleTimeout, "idle-timeout", 5*time.Minute,
		"how long a client's connection stays open between requests, or between the lines of a stream")
	flagtype.DurationVar(flags, &o.node.ShutdownDelay, "shutdown-delay", 0,
		"how long a node that stops keeps serving while /readyz fails, so that a load balancer notices")
	flags.StringVar(&o.node.RaftAdvertise, "raft-advertise", "",
		"host:port at which other nodes reach --raft-addr, such as the address of a proxy")
	flags.IntVar(&o.node.BootstrapExpect, "bootstrap-expect", 0, "number of new nodes that create a cluster together, "+
		"1 to 7 (default 1 without --join; with --join, the node joins an existing cluster)")
	flags.StringVar(&o.node.ClusterName, "cluster-name", "",
		"name that separates this cluster from others, such as production; must be the same on all nodes")
	flagtype.ListVar(flags, &o.node.Join, "join", "gossip addresses of other nodes, host:port")
	flags.StringVar(&o.pprofAddr, "pprof-addr", "", "loopback address for \"go tool pprof\", host:port (default none)")
	flags.StringVar(&o.config, "config", "", "TOML configuration file")
	declareVotes(flags, &o.node)
	o.security.declare(flags)
	o.memory.declare(flags)
	o.backup.declare(flags)
	flagtype.ListVar(flags, &o.node.Index, "index",
		"up to 4 fields to index, such as customer, so that queries for one value need no scan")
	flagtype.ListVar(flags, &o.node.Columns, "columns",
		"up to 16 fields to keep as columns, such as customer,tokens, so that their totals need no scan")
	flags.IntVar(&o.node.MaxTopics, "max-topics", 100_000,
		"maximum number of topics; each topic permanently uses memory on every node")
	flagtype.ChoiceVar(flags, (*string)(&o.node.RaftProfile), "raft-profile",
		"Raft timeouts, which must be the same on all nodes",
		string(node.RaftDefault), string(node.RaftFast), string(node.RaftSlow))
	flags.BoolVar(&o.node.DisableSlowHandover, "disable-slow-handover", false,
		"keep leading even if another node would be much faster")
	flags.BoolVar(&o.journal, "raft-journal", true, "commit small writes with one sync instead of two")
	flagtype.ChoiceVar(flags, &o.logLevel, "log-level", "minimum level of the node's messages",
		"info", "debug", "warn", "error")
	flagtype.ChoiceVar(flags, &o.logFormat, "log-format", "format of the node's messages", logText, logJSON)
}

// complete applies the environment and the configuration file, and validates the result.
func (o *Options) complete(flags *pflag.FlagSet) (err error) {
	if o.node.Inboxes, err = settings.Apply(flags); err != nil {
		return err
	}
	return o.resolve(flags)
}

// resolve validates the settings, and fills in the derived ones.
func (o *Options) resolve(flags *pflag.FlagSet) error {
	place := func(name string) string { return settings.PlaceOf(flags, name) }
	if o.node.DataDir == "" {
		if filepath.Base(o.node.Name) != o.node.Name || !filepath.IsLocal(o.node.Name) {
			return cli.Usagef("%s %q: cannot be used as the name of a directory; set --data-dir", place("name"), o.node.Name)
		}
		o.node.DataDir = filepath.Join(DefaultDataDir, o.node.Name)
	}
	for _, name := range []string{"http-addr", "raft-addr", "gossip-addr", "raft-advertise"} {
		if addr := flags.Lookup(name).Value.String(); addr != "" {
			if err := checkAddr(place(name), addr); err != nil {
				return err
			}
		}
	}
	if err := o.security.complete(flags, "http-addr", "raft-addr", "gossip-addr"); err != nil {
		return err
	}
	o.node.Security = o.security.Config
	o.node.DisableJournal = !o.journal
	if addr := o.pprofAddr; addr != "" {
		if err := checkProfilesAddr(place("pprof-addr"), addr); err != nil {
			return err
		}
		taken := []string{o.node.HTTPAddr, o.node.RaftAddr, o.node.GossipAddr}
		if slices.Contains(taken, addr) && !strings.HasSuffix(addr, ":0") {
			return cli.Usagef("%s %s: the node already listens there; choose another port", place("pprof-addr"), addr)
		}
	}
	if err := o.memory.complete(flags, &o.node); err != nil {
		return err
	}
	if err := o.backup.complete(flags, &o.node); err != nil {
		return err
	}
	if err := completeVotes(flags, &o.node); err != nil {
		return err
	}
	for _, addr := range o.node.Join {
		if err := checkAddr(place("join"), addr); err != nil {
			return err
		}
	}
	for _, name := range o.node.APINames {
		if err := httpapi.CheckName(name); err != nil {
			return cli.Usagef("%s %q: %w", place("api-names"), name, err)
		}
	}
	if _, err := query.NewIndexFields(o.node.Index); err != nil {
		return cli.Usagef("%s: %w", place("index"), err)
	}
	if err := query.CheckColumns(o.node.Columns); err != nil {
		return cli.Usagef("%s: %w", place("columns"), err)
	}
	if d := o.node.IdleTimeout; d < time.Second {
		return cli.Usagef("%s %s: must be at least 1s", place("idle-timeout"), d)
	}
	if d := o.node.ShutdownDelay; d < 0 {
		return cli.Usagef("%s %s: must not be negative", place("shutdown-delay"), d)
	}
	if n := o.node.MaxTopics; n < 1 {
		return cli.Usagef("%s %d: must be 1 or more", place("max-topics"), n)
	}
	if n := o.node.BootstrapExpect; n < 0 || n > MaxNodes || n == 0 && flags.Changed("bootstrap-expect") {
		return cli.Usagef("%s %d: must be 1 to %d", place("bootstrap-expect"), n, MaxNodes)
	}
	return nil
}

const (
	// DefaultDataDir holds the data of each node under the node's name.
	DefaultDataDir = "oncelog-data"
	// MaxNodes is how many nodes can bootstrap a cluster together.
	MaxNodes = node.MaxFounders
)

// serve runs a node until ctx ends or the node fails.
func serve(ctx context.Context, c *console.Console, o Options) error {
	cli.SetGCPercent(cli.NodeGCPercent)
	tuneProcess()
	c.SurviveReaders()
	c.Log = newLogWriter(console.ForTerminal(c.Err), o.logFormat)
	c.Err = c.Log
	o.node.Logger = newLogger(c.Err, o.logLevel, o.logFormat)
	if !o.node.Temporary {
		defer surviveHangups(ctx, o.node.Logger)()
	}
	if o.pprofAddr != "" {
		p, err := serveProfiles(ctx, o.pprofAddr)
		if err != nil {
			return err
		}
		defer func() { _ = p.Close() }()
		o.node.Logger.Info("profiles are served", "url", fmt.Sprintf("http://%s/debug/pprof/", p.Addr))
	}
	if o.security.Insecure && !o.security.HasSecret() {
		o.node.Logger.Warn("there is no secret: " +
			"whoever reaches the ports of this node can read, change and destroy everything")
	}
	for i := range o.node.Inboxes {
		if warning := o.node.Inboxes[i].Warning(); warning != "" {
			o.node.Logger.Warn("the secret of an inbox is too short",
				"inbox", o.node.Inboxes[i].Name, "advice", warning)
		}
	}
	o.node.Version = version.Current().Version
	founds := foundsCluster(o.node) // before New locks the directory
	n, err := o.startNode(ctx)
	if errors.Is(err, node.ErrConfig) {
		return cli.UsageError{Err: err}
	}
	if err != nil {
		return err
	}
	url := o.security.scheme() + "://" + n.Addr()
	if o.node.Temporary {
		return runTemporary(ctx, c, n, url, o.definitions)
	}
	if o.logFormat == logJSON {
		o.node.Logger.Info("serving", "name", o.node.Name, "api", url, "data", o.node.DataDir)
	} else {
		printWelcome(c, o, url, founds)
	}
	ctx, stop := announceStop(ctx, o.node.Logger)
	defer stop()
	return n.Run(ctx)
}

func (o *Options) startNode(ctx context.Context) (*node.Node, error) {
	if o.backup.restoreIfEmpty {
		if err := node.RestoreIfEmpty(ctx, o.node); err != nil {
			return nil, err
		}
	}
	return node.New(o.node)
}

// foundsCluster reports whether a node will wait for others to form a new cluster. The setting alone
// doesn't show that, because members usually restart with their original settings.
func foundsCluster(c node.Config) bool {
	if c.BootstrapExpect <= 1 {
		return false
	}
	_, cluster, err := datadir.Identify(c.DataDir)
	return err == nil && cluster == uuid.Nil // node.New reports an unusable directory
}

// printWelcome prints the address of the API and some commands to try.
func printWelcome(c *console.Console, o Options, url string, founds bool) {
	c.Say("node %s serves %s; its data is in %s", o.node.Name, url, o.node.DataDir)
	if founds {
		c.Say("a new cluster accepts events when %d nodes have found each other", o.node.BootstrapExpect)
	}
	if o.security.HasSecret() {
		c.Say(TrySecured, url)
	} else {
		c.Say("try:\n  %s\n  curl '%s/events?limit=10'", CurlPublish(url), url)
	}
	c.Say("press Ctrl-C to stop the node, and again to stop it immediately")
}

// TrySecured shows what to try first with a node that has a secret.
const TrySecured = "try, with the cluster's secret in " + cli.SecretFileVariable + ":\n  oncelog status --targets %s"

// CurlPublish returns a curl command that publishes a first event to the node at url.
func CurlPublish(url string) string {
	const event = `{"topic":"greeting","event_id":"1","timestamp":"2026-01-01T00:00:00Z",` +
		`"source":"me","payload":{"hello":"world"}}`
	return fmt.Sprintf(`curl -H 'Content-Type: application/json' -d '%s' %s/publish`, event, url)
}

func newLogger(w io.Writer, level, format string) *slog.Logger {
	levels := map[string]slog.Level{"debug": slog.LevelDebug, "warn": slog.LevelWarn, "error": slog.LevelError}
	o := &slog.HandlerOptions{Level: levels[level]}
	if format == logJSON {
		return slog.New(slog.NewJSONHandler(w, o))
	}
	return slog.New(slog.NewTextHandler(w, o))
}

// checkAddr checks that an address is a host:port. place is a result of settings.PlaceOf.
func checkAddr(place, addr string) error {
	_, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if err != nil {
		return cli.Usagef("%s %q: must be host:port, such as 127.0.0.1:8080", place, addr)
	}
	return nil
}
