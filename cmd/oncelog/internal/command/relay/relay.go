package relay

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/relay"
)

// options are the flags of relay.
type options struct {
	source
	targets       cli.Targets
	timeout, keep time.Duration
	newLog        bool
	metricsAddr   string
}

// NewCommand returns the command "oncelog relay".
func NewCommand(c *console.Console) *cobra.Command {
	var o options
	cmd := cli.Parent(&cobra.Command{
		Use:   "relay --from URL",
		Short: "Publish the events that your database's transactions insert",
		Long: `Publish the events that your transactions insert into a PostgreSQL table.

Your service inserts a row into the table oncelog_outbox, in the same
transaction as its own changes. The relay stores each committed row in the log,
once and in the order of commits, whatever crashes. "oncelog relay schema"
prints the SQL that creates the table. To set a password, use PGPASSWORD or
~/.pgpass.

The relay runs until you stop it, and waits while the database or the cluster is
down. You can run several relays for one outbox. If a row is invalid, the relay
writes the reason into its column error, and continues with the next row.

After a restore of the cluster, the relay resends the events that the log has
lost. So --keep must be longer than the age of any backup that you may restore.`,
		Example: `  oncelog relay --from postgres://relay@db.example.com/shop
  oncelog relay --from postgres:///shop --keep 15d --metrics-addr :9464`,
		PreRunE: cli.RejectEmpty,
	}, newSchemaCommand(c), newStatusCommand(c))
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context(), c) }
	o.declare(cmd.Flags())
	return cmd
}

func (o *options) declare(flags *pflag.FlagSet) {
	o.source.declare(flags)
	o.targets.Declare(flags)
	flagtype.DurationVar(flags, &o.timeout, "timeout", relay.MaxTimeout/2,
		"how long to wait for a node before trying another, up to "+relay.MaxTimeout.String())
	flagtype.DurationVar(flags, &o.keep, "keep", 8*24*time.Hour, "how long to keep sent rows, to resend them after a restore")
	flags.BoolVar(&o.newLog, "new-log", false, "accept a log that the relay doesn't know, and resend all kept rows to it")
	flags.StringVar(&o.metricsAddr, "metrics-addr", "", "serve /metrics for Prometheus at this `host:port`")
}

func (o *options) run(ctx context.Context, c *console.Console) error {
	address, table, err := o.parse()
	switch {
	case err != nil:
		return err
	case o.timeout <= 0:
		return cli.Usagef("--timeout %s: must be more than 0", o.timeout)
	case o.keep <= 0:
		return cli.Usagef("--keep %s: must be more than 0, and longer than the age of any backup that you may restore", o.keep)
	case o.timeout > relay.MaxTimeout:
		c.Say("--timeout is limited to %s, because a transaction stays open during a request", relay.MaxTimeout)
	}
	r, err := relay.New(relay.Options{
		Address: address, Table: table, Open: o.targets.Open, OpenLenient: o.targets.OpenLenient,
		Targets: strings.Join(o.targets.Shown(), ", "),
		Timeout: min(o.timeout, relay.MaxTimeout), Keep: o.keep, NewLog: o.newLog, Say: c.Say,
	})
	if err != nil {
		return err
	}
	if o.metricsAddr != "" {
		server, err := serveMetrics(ctx, o.metricsAddr, r.Metrics())
		if err != nil {
			return err
		}
		defer func() { _ = server.Close() }()
		c.Say("serving metrics at http://%s/metrics", server.Addr)
	}
	return o.advise(r.Run(ctx))
}

// serveMetrics serves metrics until the caller closes the server.
func serveMetrics(ctx context.Context, addr string, metrics http.Handler) (*http.Server, error) {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return nil, cli.Usagef("--metrics-addr %s: must be a host and a port, such as 127.0.0.1:9464 or :9464", addr)
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("--metrics-addr: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics)
	server := &http.Server{Addr: listener.Addr().String(), Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	go func() { _ = server.Serve(listener) }()
	return server, nil
}
