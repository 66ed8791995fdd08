// Command import copies the events of a PostgreSQL table into oncelog, for users of a system that
// keeps its events in such a table. README.md shows how to use it.
//
// It is a separate program because few users need it. For the other direction, use "oncelog consume
// NAME --to postgres://...".
//
// Invariants:
//   - It only reads the table, in one read-only transaction.
//   - You can stop and restart it at any time: an event that is already in the log isn't stored again.
//   - It succeeds only if every row of the table is an event in the log.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"unicode"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/postgres"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/textfile"
)

// The exit statuses.
const (
	exitGood = iota
	exitFailed
	exitUsage
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal stops the copying. The second one is no longer caught, and ends this process
	// immediately.
	context.AfterFunc(ctx, stop)
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// fromStart is options.after without the flag, because ids can be negative.
const fromStart = math.MinInt64

// options are the values of the flags.
type options struct {
	database postgres.Address
	table    postgres.Table
	nodes    *client.Client
	after    int64
	strict   bool
}

// run runs the command and returns the exit status.
func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	o, err := parse(args, errOut)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return exitGood
	case err != nil:
		_, _ = fmt.Fprintln(errOut, "oncelog import:", err)
		return exitUsage
	}
	defer o.nodes.Close()
	c := newCopying(o, errOut)
	err = c.run(ctx)
	c.report(out)
	if err != nil {
		_, _ = fmt.Fprintln(errOut, "oncelog import:", err)
		return exitFailed
	}
	return exitGood
}

// parse parses the command line.
func parse(args []string, errOut io.Writer) (options, error) {
	o := options{after: fromStart}
	flags := flag.NewFlagSet("oncelog import", flag.ContinueOnError)
	flags.SetOutput(errOut)
	from := flags.String("from", "", "the database, such as postgres://user:password@127.0.0.1:5432/db;\n"+
		"what is left out comes from PGHOST, PGPASSWORD and so on")
	table := flags.String("table", "event_logs", "the table, also as schema.table")
	targets := flags.String("targets", "http://127.0.0.1:8080", "base URLs of the nodes' APIs, separated by commas")
	var identity []client.Option
	flags.Func("ca-file", "for nodes with a secret: what \"oncelog secret ca\" prints", func(file string) error {
		authority, err := textfile.Read(file)
		identity = append(identity, client.WithAuthority(authority))
		return err
	})
	flags.Func("token-file", "for nodes with a secret: what \"oncelog secret token\" prints", func(file string) error {
		token, err := textfile.ReadToken(file)
		identity = append(identity, client.WithToken(token))
		return err
	})
	const afterHelp = "begin behind the row with this id, where an earlier run has ended"
	flags.Func("after", afterHelp, func(s string) (err error) {
		o.after, err = strconv.ParseInt(s, 10, 64)
		if err != nil {
			return errors.New("must be a whole number")
		}
		return nil
	})
	flags.BoolVar(&o.strict, "strict", false, "stop at the first row that is not an event, instead of leaving it out")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q: there are only flags", flags.Arg(0))
	}
	var err error
	if o.table, err = postgres.ParseTable(*table); err != nil {
		return o, fmt.Errorf("--table %q: %w", *table, err)
	}
	if o.database, err = postgres.ParseAddress(*from); err != nil {
		return o, fmt.Errorf("--from: %w", err)
	}
	urls := strings.FieldsFunc(*targets, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	if o.nodes, err = client.New(urls, identity...); err != nil {
		return o, fmt.Errorf("--targets: %w", err)
	}
	return o, nil
}
