//go:build long && unix

package postgres

import (
	"cmp"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// shop is a database with a table of accounts.
type shop struct {
	*testing.T
	server *postgrestest.Server
	db     *pgx.Conn
}

func newShop(t *testing.T) *shop {
	t.Helper()
	s := &shop{T: t, server: postgrestest.New(t)}
	s.connect()
	s.exec(createAccounts)
	return s
}

func (s *shop) connect() {
	s.Helper()
	var err error
	s.db, err = pgx.Connect(s.Context(), s.server.Database)
	require.NoError(s, err)
	s.Cleanup(func() { _ = s.db.Close(context.Background()) })
}

func (s *shop) exec(sql string) {
	s.Helper()
	_, err := s.db.Exec(s.Context(), sql)
	require.NoError(s, err)
}

// query returns the rows of a query, each as a line of JSON.
func (s *shop) query(sql string) []string {
	s.Helper()
	rows, err := s.db.Query(s.Context(), "SELECT row_to_json(r)::text FROM ("+sql+") r")
	require.NoError(s, err)
	lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(s, err)
	return lines
}

// sink returns a sink, by default for the superuser and the default table.
func (s *shop) sink(o Options) *Sink {
	s.Helper()
	o.URL, o.Consumer = cmp.Or(o.URL, s.server.URL("postgres")), cmp.Or(o.Consumer, "balances")
	if o.Table.spellings == nil {
		o.Table = s.table(DefaultTable)
	}
	if o.Say == nil {
		o.Say = s.Logf
	}
	if o.Waiting == nil {
		o.Waiting = func(reason error) { s.Log(reason) }
	}
	sink, err := New(o)
	require.NoError(s, err)
	s.Cleanup(sink.Close)
	return sink
}

func (s *shop) table(text string) Table {
	s.Helper()
	table, err := ParseTable(text)
	require.NoError(s, err)
	return table
}

// write writes events that PostgreSQL accepts.
func (s *shop) write(sink *Sink, events ...oncelog.Delivery) Result {
	s.Helper()
	result, err := sink.Write(s.Context(), events)
	require.NoError(s, err)
	require.Empty(s, result.Refused)
	return result
}

// waits writes events that PostgreSQL doesn't accept now, and checks that no event gets the blame.
func (s *shop) waits(sink *Sink, reason string, events ...oncelog.Delivery) {
	s.Helper()
	result, err := sink.Write(s.Context(), events)
	require.ErrorContains(s, err, reason)
	require.Empty(s, result.Refused)
}

// runEach runs tests one after the other, each with an empty database and its own settings.
func runEach(t *testing.T, tests map[string]func(*shop)) {
	t.Helper()
	s := newShop(t)
	for name, test := range tests {
		s.exec(`DROP SCHEMA public CASCADE; DROP SCHEMA IF EXISTS other CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO public;
			ALTER ROLE postgres RESET ALL; ALTER ROLE locked RESET ALL;` + createAccounts)
		t.Run(name, func(t *testing.T) { test(&shop{t, s.server, s.db}) })
	}
}

const createAccounts = `CREATE TABLE account (id text PRIMARY KEY, cents bigint CHECK (cents >= 0))`

const pay = `INSERT INTO account VALUES (@payload->>'account', (@payload->>'cents')::bigint)
	ON CONFLICT (id) DO UPDATE SET cents = account.cents + excluded.cents`

// payment returns an event in a lane of its account.
func payment(id uint64, account string, cents int) oncelog.Delivery {
	at := time.Date(2026, 1, 1, 10, 0, int(id), 5000, time.UTC)
	return oncelog.Delivery{Lane: int(account[0]), Record: oncelog.Record{ID: id, ProcessedAt: at, Event: oncelog.Event{
		Topic: "payment", EventID: fmt.Sprint("P", id), Timestamp: at, Source: "shop", Payload: fmt.Appendf(nil, `{"account":%q,"cents":%d}`, account, cents),
	}}}
}

func TestSink(t *testing.T) {
	t.Parallel()
	runEach(t, map[string]func(*shop){
		"a table of events": testTable, "a table of the user": testOwnTable, "effects": testEffects, "refused events": testRefusedEvents,
		"changed tables": testChangedTables, "passing errors": testPassingErrors, "parameters": testParameters, "mistakes": testMistakes,
		"two workers": testTwoWorkers, "operators": testOperators,
	})
}

// The table has each event once. After a restore, it has the position and the time at which the
// event was resent.
func testTable(s *shop) {
	sink := s.sink(Options{})
	first := payment(1, "ada", 5)
	first.EventID, first.Payload = `'; DROP TABLE account; --`, []byte(`{"text":"\"é\\ $1 @id"}`)
	s.write(sink, first, payment(2, "bob", 7))
	resent := first
	resent.ID, resent.ProcessedAt = 3, first.ProcessedAt.Add(time.Hour)
	s.write(sink, resent)
	s.write(sink, first) // An old worker that hung may write it late.
	require.Equal(s, []string{
		`{"topic":"payment","event_id":"P2","id":2,"timestamp":"2026-01-01T10:00:02.000005+00:00","processed_at":"2026-01-01T10:00:02.000005+00:00","source":"shop","payload":{"cents": 7, "account": "bob"}}`,
		`{"topic":"payment","event_id":"'; DROP TABLE account; --","id":3,"timestamp":"2026-01-01T10:00:01.000005+00:00","processed_at":"2026-01-01T11:00:01.000005+00:00","source":"shop","payload":{"text": "\"é\\ $1 @id"}}`,
	}, s.query(`SELECT * FROM oncelog_events ORDER BY id`))
	require.Len(s, s.query(`SELECT 1 FROM pg_indexes WHERE tablename = 'oncelog_events'`), 2)
}

// An existing table is used as it is, for example one from another system.
func testOwnTable(s *shop) {
	s.exec(`CREATE SCHEMA "my ""shop"; CREATE TABLE "my ""shop"."Events" (id int, more text DEFAULT 'x', payload json, source varchar, "timestamp" timestamp,
		processed_at timestamp, event_id varchar, topic varchar)`)
	s.exec(`SET timezone = 'UTC'`)
	table := s.table(`my "shop.Events`)
	require.EqualError(s, s.sink(Options{Table: table}).Prepare(s.Context()),
		`the table "my ""shop"."Events": it needs a unique index: CREATE UNIQUE INDEX ON "my ""shop"."Events" (topic, event_id)`)
	s.exec(`CREATE UNIQUE INDEX ON "my ""shop"."Events" (topic, event_id)`)
	sink := s.sink(Options{Table: table})
	s.write(sink, payment(1, "ada", 5))
	s.write(sink, payment(1, "ada", 5))
	require.Equal(s, []string{`{"id":1,"more":"x","event_id":"P1"}`}, s.query(`SELECT id, more, event_id FROM "my ""shop"."Events"`))
}

func testEffects(s *shop) {
	sink := s.sink(Options{SQL: pay})
	s.write(sink, payment(1, "ada", 5), payment(2, "ada", 7), payment(3, "bob", 1))
	resent := payment(1, "ada", 5)
	resent.ID = 4
	require.Equal(s, 2, s.write(sink, resent, payment(2, "ada", 7), payment(5, "bob", 1)).Skipped)
	require.Equal(s, 1, s.write(sink, resent).Skipped)
	require.Equal(s, []string{`{"id":"ada","cents":12}`, `{"id":"bob","cents":2}`}, s.query(`SELECT * FROM account ORDER BY id`))
	require.Equal(s, []string{`{"consumer":"balances","topic":"payment","events":4}`},
		s.query(`SELECT consumer, topic, count(*) AS events FROM oncelog_effects GROUP BY 1, 2`))
}

// PostgreSQL rejects some events: because of a constraint, when it commits, and because they change
// nothing. All others are written, except those after a rejected event in its lane.
func testRefusedEvents(s *shop) {
	events := make([]oncelog.Delivery, 100)
	for i := range events {
		events[i] = payment(uint64(i+1), string(rune('a'+i%10)), 1) // event 1 belongs to account a, event 2 to b and so on
	}
	events[50] = payment(51, "a", -100)
	events[33].Payload = []byte(`{"account":"d\u0000","cents":1}`)
	sink := s.sink(Options{SQL: pay})
	result, err := sink.Write(s.Context(), events)
	require.NoError(s, err)
	require.Len(s, result.Refused, 2)
	require.EqualError(s, result.Refused[51], `new row for relation "account" violates check constraint "account_cents_check"`)
	require.EqualError(s, result.Refused[34], `unsupported Unicode escape sequence: \u0000 cannot be converted to text.`)
	require.Equal(s, []string{`{"id":"a","cents":5}`, `{"id":"b","cents":10}`, `{"id":"d","cents":3}`},
		s.query(`SELECT * FROM account WHERE id IN ('a', 'b', 'd') ORDER BY id`))
	require.Equal(s, []string{`{"count":88}`}, s.query(`SELECT count(*) FROM oncelog_effects`))

	s.exec(`CREATE TABLE visit (id text REFERENCES account DEFERRABLE INITIALLY DEFERRED)`)
	sink = s.sink(Options{SQL: `INSERT INTO visit VALUES (@payload->>'account')`})
	s.exec(`TRUNCATE oncelog_effects`)
	result, err = sink.Write(s.Context(), []oncelog.Delivery{payment(1, "a", 0), payment(2, "x", 0), payment(3, "b", 0)})
	require.NoError(s, err)
	require.Len(s, result.Refused, 1)
	require.ErrorContains(s, result.Refused[2], `violates foreign key constraint "visit_id_fkey": Key (id)=(x) is not present in table "account".`)
	s.exec(`DROP TABLE visit`)

	for _, sql := range []string{`UPDATE account SET cents = 0 WHERE id = @event_id`, `DELETE FROM account WHERE id = @event_id`} {
		result, err = s.sink(Options{SQL: sql}).Write(s.Context(), []oncelog.Delivery{payment(10, "a", 0)})
		require.NoError(s, err)
		require.EqualError(s, result.Refused[10], "the statement has changed no row; if that is fine, add --allow-no-rows")
	}
	s.write(s.sink(Options{SQL: `DELETE FROM account WHERE id = @event_id`, AllowNoRows: true}), payment(10, "a", 0))
}

// If someone changes the tables, that isn't the events' fault. The sink continues when the tables
// fit again.
func testChangedTables(s *shop) {
	sink := s.sink(Options{SQL: pay + ` RETURNING account.*`})
	s.write(sink, payment(1, "a", 1))
	s.exec(`ALTER TABLE account ADD COLUMN note text`) // changes the columns that the statement returns
	s.write(sink, payment(2, "a", 1))
	s.exec(`ALTER TABLE account RENAME TO accounts`)
	result, err := sink.Write(s.Context(), []oncelog.Delivery{payment(3, "a", 1), payment(4, "b", 1)})
	require.EqualError(s, err, `the statement: relation "account" does not exist`)
	require.Empty(s, result.Refused)
	s.exec(`ALTER TABLE accounts RENAME TO account; ALTER TABLE account DROP COLUMN note`)
	s.write(sink, payment(3, "a", 1), payment(4, "b", 1))
	require.Equal(s, []string{`{"id":"a","cents":3}`, `{"id":"b","cents":1}`}, s.query(`SELECT * FROM account ORDER BY id`))
}

// Events don't fail because of a deadlock, a full disk, a read-only server, or a timeout that hits
// all of them.
func testPassingErrors(s *shop) {
	s.exec(`CREATE TABLE mood (code text); INSERT INTO mood VALUES ('');
		CREATE FUNCTION work() RETURNS void LANGUAGE plpgsql AS $$ DECLARE now text := (SELECT code FROM mood); BEGIN
			IF now <> '' THEN RAISE EXCEPTION 'not now' USING ERRCODE = now; END IF;
		END $$`)
	sink := s.sink(Options{SQL: `SELECT work()`})
	for i, code := range []string{"40P01", "40001", "53100", "25006", "55P03", "57014"} {
		events := []oncelog.Delivery{payment(uint64(2*i+1), "a", 0), payment(uint64(2*i+2), "b", 0)}
		s.exec(`UPDATE mood SET code = '` + code + `'`)
		result, err := sink.Write(s.Context(), events)
		require.ErrorContains(s, err, "not now", code)
		require.True(s, MayPass(err), code)
		require.Empty(s, result.Refused, code)
		s.exec(`UPDATE mood SET code = ''`)
		s.write(sink, events...)
	}
	require.Equal(s, []string{`{"count":12}`}, s.query(`SELECT count(*) FROM oncelog_effects`))
	s.exec(`DROP FUNCTION work; DROP TABLE mood`)
}

// Each parameter has the type of its column, wherever it is used.
func testParameters(s *shop) {
	s.exec(`CREATE TABLE seen (a text, b text, c interval, d text, e text)`)
	sink := s.sink(Options{SQL: `INSERT INTO seen SELECT @id::text || '@id' || @topic || @event_id, -- @nothing
		'it''s @nothing' || @source, @processed_at - @timestamp, @payload - 'cents', $$@nothing$$ || @id + 1`})
	s.write(sink, payment(7, "ada", 5))
	require.Equal(s, []string{`{"a":"7@idpaymentP7","b":"it's @nothingshop","c":"00:00:00","d":"{\"account\": \"ada\"}","e":"@nothing8"}`}, s.query(`SELECT * FROM seen`))
	s.exec(`DROP TABLE seen`)
}

// An operator that ends with @ stays an operator, and comparisons that worked before still do.
func testOperators(s *shop) {
	s.exec(`CREATE TABLE doc (v tsvector, tags text[], name text, n bigint, hits int); INSERT INTO doc VALUES ('shop', '{a}', 'a', 0, 0)`)
	for i, condition := range []string{
		`v@@to_tsquery('simple', @source)`, `ARRAY['a']<@tags`, `'ab'^@name`, `'{"cents":5}'<@ @payload`, `@payload@>'{"cents":5}'`,
		`n<@id`, `name<@payload->>'account'`, `2^@id>=@id`, `v@@@source::tsquery`, `'<@payload'<>@topic /* @@topic */`,
	} {
		s.write(s.sink(Options{SQL: `UPDATE doc SET hits = hits + 1 WHERE ` + condition}), payment(uint64(i+1), "ada", 5))
	}
	require.Equal(s, "10", s.server.Query(`SELECT hits FROM doc`))
}

// These statements are refused before the sink connects.
func TestStatementsThatAreRefused(t *testing.T) {
	t.Parallel()
	for sql, says := range map[string]string{
		"-- pay INSERT INTO account VALUES (@id)":   "only a comment",
		"/* a /* nested */ comment */ ;\n-- more\n": "only a comment",
		" ":                             "it's empty",
		"commit":                        "it can't be COMMIT",
		"/* first */ ROLLBACK;":         "it can't be ROLLBACK",
		"-- a\nSET search_path = other": "it can't be SET",
		`SELECT '{}'<@payload`:          `<@payload is ambiguous; add a space, as in "<@ @payload" or "< @payload"`,
		`SELECT '[]'<@payload->'tags'`:  "add a space",
		`SELECT v@@topic FROM doc`:      "add a space",
		`SELECT 'a'^@topic`:             "add a space",
		`SELECT 1=@acount`:              "there is no parameter @acount",
	} {
		_, err := New(Options{URL: "postgres://db/shop", SQL: sql})
		require.ErrorContains(t, err, says, sql)
	}
}

func testMistakes(s *shop) {
	_, err := New(Options{SQL: "SELECT @acount, '@x', @id"})
	require.EqualError(s, err, "the statement: there is no parameter @acount; the parameters are @topic, @event_id, @id, @timestamp, @processed_at, @source, @payload")
	s.exec(`CREATE TABLE half (topic text, event_id text)`)
	s.exec(forTable(createEvents, pgx.Identifier{"private"}))
	s.exec(forTable(createEffects, pgx.Identifier{effectsTable}) + `; GRANT ALL ON oncelog_effects TO locked`)
	for _, c := range []struct {
		user, says string
		o          Options
	}{
		{"postgres", `the statement: syntax error at or near "INSRT"`, Options{SQL: "INSRT INTO account"}},
		{"postgres", `the statement: write its parameters as @id, @topic and so on, and not as $1`, Options{SQL: "DELETE FROM account WHERE id = $1"}},
		{"postgres", `the statement: relation "acount" does not exist`, Options{SQL: "DELETE FROM acount"}},
		{"postgres", `the statement: cannot insert multiple commands into a prepared statement`, Options{SQL: "DELETE FROM account; DELETE FROM account"}},
		{"postgres", `the statement: there is no unique or exclusion constraint matching the ON CONFLICT specification`, Options{SQL: "INSERT INTO half VALUES ('a') ON CONFLICT (topic) DO NOTHING"}},
		{"postgres", `the table public.half: it needs the columns topic, event_id, id, timestamp, processed_at, source, payload: column "id" of relation "half" does not exist`, Options{Table: s.table("half")}},
		{"postgres", `create the table nowhere.events: schema "nowhere" does not exist`, Options{Table: s.table("nowhere.events")}},
		{"locked", `connect to PostgreSQL: password authentication failed for user "locked"; set the password in ~/.pgpass or PGPASSWORD, and the user in the URL or PGUSER`, Options{SQL: pay}},
		{"locked:secret", `create the table events: permission denied for schema public`, Options{Table: s.table("events")}},
		{"locked:secret", `the table public.private: permission denied for table private`, Options{Table: s.table("private")}},
		{"locked:secret", `the statement: permission denied for table half`, Options{SQL: "DELETE FROM half"}},
	} {
		c.o.URL = s.server.URL(c.user)
		err := s.sink(c.o).Prepare(s.Context())
		require.EqualError(s, err, c.says)
		require.False(s, MayPass(err))
	}
	s.exec(`ALTER TABLE oncelog_effects DROP CONSTRAINT oncelog_effects_pkey`)
	require.EqualError(s, s.sink(Options{SQL: pay}).Prepare(s.Context()),
		`the table public.oncelog_effects: it needs a unique index: CREATE UNIQUE INDEX ON "public"."oncelog_effects" (consumer, topic, event_id)`)
	s.exec(`DROP TABLE half, private, oncelog_effects`)
}

// Two workers have the same events, because one of them hung. Each event has its effect once.
func testTwoWorkers(s *shop) {
	const events, rounds = 50, 20
	write := func(sink *Sink, failed chan<- error) {
		for round := range rounds {
			batch := make([]oncelog.Delivery, events)
			for i := range batch {
				batch[i] = payment(uint64(round*events+i+1), string(rune('a'+i%7)), 1)
			}
			for {
				result, err := sink.Write(s.Context(), batch)
				if err == nil || !MayPass(err) {
					if err == nil && len(result.Refused) > 0 {
						err = fmt.Errorf("refused: %v", result.Refused)
					}
					if err != nil {
						failed <- err
						return
					}
					break
				}
			}
		}
		failed <- nil
	}
	failed := make(chan error)
	go write(s.sink(Options{SQL: pay}), failed)
	go write(s.sink(Options{SQL: pay}), failed)
	require.NoError(s, <-failed)
	require.NoError(s, <-failed)
	require.Equal(s, []string{fmt.Sprintf(`{"sum":%d}`, events*rounds)}, s.query(`SELECT sum(cents) FROM account`))
}

// While the server is away, no event is rejected.
func TestRestart(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	sink := s.sink(Options{SQL: pay})
	s.write(sink, payment(1000, "bob", 5))
	s.query(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE state = 'idle'`) // as with idle_session_timeout
	s.write(sink, payment(1001, "ada", 5))
	s.server.Kill()
	for range 2 {
		result, err := sink.Write(s.Context(), []oncelog.Delivery{payment(1002, "ada", 5)})
		require.ErrorContains(s, err, "connect to PostgreSQL: dial unix")
		require.True(s, MayPass(err))
		require.Empty(s, result.Refused)
	}
	s.server.Start()
	s.connect()
	s.write(sink, payment(1001, "ada", 5), payment(1002, "ada", 5))
	require.Equal(s, []string{`{"id":"ada","cents":10}`}, s.query(`SELECT * FROM account WHERE id = 'ada'`))
}
