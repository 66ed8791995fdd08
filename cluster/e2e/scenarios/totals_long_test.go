//go:build long && unix

package scenarios

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pgx "github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// usageEvents returns events of which three in ten repeat an earlier one. They span the night in
// which Berlin's clocks go back, and their prices have more digits than a float can hold.
func usageEvents(random *rand.Rand, count int) []oncelog.Event {
	events := make([]oncelog.Event, count)
	for i := range events {
		if i%10 >= 7 {
			events[i] = events[random.IntN(i)]
			continue
		}
		price := []string{
			fmt.Sprintf("0.%02d", random.IntN(100)),
			fmt.Sprintf(`"%d.%018d"`, random.IntN(1000), random.Int64N(1e18)),
			fmt.Sprintf("-%de-%d", random.IntN(1e6), random.IntN(30)),
			fmt.Sprintf("%d%018d.5", 1+random.Int64N(1e18), random.Int64N(1e18)),
			"null",
		}[random.IntN(5)]
		events[i] = oncelog.Event{
			Topic: "usage", EventID: fmt.Sprint("request-", i), Source: "gateway",
			Timestamp: time.Date(2026, time.October, 23, 0, 0, random.IntN(4*24*3600), 0, time.UTC),
			Payload: fmt.Appendf(nil, `{"customer":"c%d","user":%d,"status":%d,"tokens":%d,"price":%s}`,
				random.IntN(20), random.IntN(2000), []int{200, 200, 200, 500}[random.IntN(4)], random.IntN(100_000), price),
		}
	}
	return events
}

// 100,000 usage events are published while the leader is killed. Each node must then have the totals
// that PostgreSQL computes from the same events, with its own unique index and its type numeric.
func TestTotalsEqualThoseOfPostgreSQL(t *testing.T) {
	const count, batch, publishers = 100_000, 100, 8
	database := postgrestest.Start(t)
	c := rig.Processes(t)
	seed := rig.Seed(t)
	t.Logf("seed %d", seed)
	events := usageEvents(rand.New(rand.NewPCG(seed, 0)), count)

	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	leader, err := c.Leader(t.Context())
	require.NoError(t, err)
	var acknowledged atomic.Int64
	var publishing errgroup.Group
	publishing.SetLimit(publishers)
	for part := range slices.Chunk(events, batch) {
		publishing.Go(func() error {
			_, err := log.PublishBatch(t.Context(), part)
			if acknowledged.Add(batch) == count/3/batch*batch {
				err = errors.Join(err, leader.Kill()) // while the other publishers wait for their receipts
			}
			return err
		})
	}
	require.NoError(t, publishing.Wait())
	require.False(t, leader.Alive())
	require.Positive(t, log.ResentEvents(), "the kill made the client retry")
	require.NoError(t, leader.Start())
	require.NoError(t, c.WaitReady(t.Context()))

	want := totalsOfPostgreSQL(t, database, events)
	require.Len(t, want, 5*20, "a row for each day and customer")
	a := oncelog.Aggregation{
		Query: oncelog.Query{Topics: []string{"usage"}, Where: []string{"status<400"}},
		Functions: []oncelog.Function{
			oncelog.Sum.Of("tokens"), oncelog.Sum.Of("price"), oncelog.Min.Of("price"), oncelog.Max.Of("price"), oncelog.Distinct.Of("user"),
		},
		By: []string{"customer"}, Window: "day", Zone: "Europe/Berlin",
	}
	for _, n := range c.Nodes() {
		totals, err := n.Client().Aggregate(t.Context(), a, oncelog.Linearizable)
		require.NoError(t, err)
		var got []string
		for _, row := range totals.Rows {
			got = append(got, strings.NewReplacer("[", "", "]", "").Replace(fmt.Sprintln(row.Window.Unix(), row.By, row.Count, row.Values)))
		}
		require.Equal(t, want, got, n.Name())
		require.Equal(t, uint64(count*7/10), totals.Through)
	}
	t.Logf("%d events were retried; 3 nodes have PostgreSQL's %d rows, such as %s", log.ResentEvents(), len(want), want[0])
}

// totalsOfPostgreSQL stores the events in a database, and returns its totals as lines of text.
func totalsOfPostgreSQL(t *testing.T, database string, events []oncelog.Event) []string {
	t.Helper()
	ctx := t.Context()
	db, err := pgx.Connect(ctx, database)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(context.WithoutCancel(ctx))) }()
	var ids, payloads []string
	var times []time.Time
	for _, e := range events {
		ids, times, payloads = append(ids, e.EventID), append(times, e.Timestamp), append(payloads, string(e.Payload))
	}
	_, err = db.Exec(ctx, `CREATE TABLE usage (event_id text PRIMARY KEY, at timestamptz, payload jsonb)`)
	require.NoError(t, err)
	_, err = db.Exec(ctx, `INSERT INTO usage SELECT * FROM unnest($1::text[], $2::timestamptz[], $3::text[]::jsonb[]) ON CONFLICT DO NOTHING`, ids, times, payloads)
	require.NoError(t, err)
	rows, _ := db.Query(ctx, `
		SELECT concat_ws(' ', extract(epoch FROM day)::bigint, customer, count(*), sum(tokens),
			trim_scale(sum(price)), trim_scale(min(price)), trim_scale(max(price)), count(DISTINCT "user")) || E'\n'
		FROM usage, date_trunc('day', at, 'Europe/Berlin') AS day,
			jsonb_to_record(payload) AS p(customer text, "user" text, status int, tokens numeric, price numeric)
		WHERE status < 400
		GROUP BY day, customer ORDER BY day, customer COLLATE "C"`)
	lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(t, err)
	return lines
}
