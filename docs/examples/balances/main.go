// Command balances adds up the payments of accounts in PostgreSQL. Each payment counts exactly
// once, however often this program or a node of the log is killed. docs/consuming.md explains it.
//
//	balances postgres://127.0.0.1/shop http://127.0.0.1:8080 http://127.0.0.1:8081
//
// The tables are in schema.sql. Several copies share the payments: if one dies, the others take
// over. While the database is away, the payments wait. If a failover loses payments, move the
// consumer back with "oncelog consumers seek".
//
// If one statement is enough, as here, you don't need a program. This command does the same, even
// for the same payments at the same time, and it repeats lost payments automatically:
//
//	oncelog consume balances --topic payment --key /payload/account --to postgres://127.0.0.1/shop --sql @balances.sql
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: balances DATABASE NODE...")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1], os.Args[2:]); err != nil && ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, "balances:", err)
		os.Exit(1)
	}
}

// run adds up payments until ctx ends.
func run(ctx context.Context, database string, nodes []string) error {
	config, err := pgxpool.ParseConfig(database)
	if err != nil {
		return err
	}
	// Behind a pooler such as PgBouncer, a named statement would stay in a session that others share.
	config.ConnConfig.DefaultQueryExecMode = pgx.QueryExecModeExec
	// The password in ~/.pgpass may have been rotated since the last connection.
	config.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error {
		now, err := pgx.ParseConfig(database)
		if err == nil {
			c.Password = now.Password
		}
		return err
	}
	db, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return err
	}
	defer db.Close()
	log, err := client.New(nodes)
	if err != nil {
		return err
	}
	defer log.Close()
	settings := oncelog.ConsumerSettings{Topics: []string{"payment"}, Key: "/payload/account"}
	payments, err := log.Consumer(ctx, "balances", settings)
	if err != nil {
		return err
	}
	return payments.Run(ctx, func(ctx context.Context, payment client.Delivery) error { return add(ctx, db, payment) })
}

// add adds a payment to its account and records that it did, both or neither.
func add(ctx context.Context, db *pgxpool.Pool, payment client.Delivery) error {
	var p struct {
		Account *string
		Amount  *int64
	}
	if err := json.Unmarshal(payment.Payload, &p); err != nil {
		return oncelog.GiveUp(err)
	}
	if p.Account == nil || p.Amount == nil {
		return oncelog.GiveUp(errors.New("a payment needs an account and an amount"))
	}
	return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		// A copy that hangs in a transaction doesn't block the others for longer.
		if _, err := tx.Exec(ctx, `SET LOCAL idle_in_transaction_session_timeout = '5s'`); err != nil {
			return err
		}
		// Unlike DO NOTHING, this locks a row that is already there. The commit then waits until a
		// synchronous replica has that row.
		recorded, err := tx.Exec(ctx, `INSERT INTO oncelog_effects VALUES ('balances', $1, $2)
			ON CONFLICT (consumer, topic, event_id) DO UPDATE SET at = excluded.at WHERE false`,
			payment.Topic, payment.EventID)
		if err != nil || recorded.RowsAffected() == 0 {
			return err // Without an error, an earlier attempt has added the payment.
		}
		_, err = tx.Exec(ctx, `INSERT INTO balance VALUES ($1, $2)
			ON CONFLICT (account) DO UPDATE SET amount = balance.amount + excluded.amount`, p.Account, p.Amount)
		return err
	})
}
