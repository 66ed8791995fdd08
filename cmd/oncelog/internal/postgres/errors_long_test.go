//go:build long && unix

package postgres

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// The table has each class in PostgreSQL's list, and nothing that isn't in the list.
func TestEachClassOfErrorsHasACause(t *testing.T) {
	t.Parallel()
	list, err := os.ReadFile(postgrestest.ErrorCodes(t))
	require.NoError(t, err)
	// The first two came with PostgreSQL 17 and 18. The third was removed in 17.
	known := map[string]bool{"25P04": true, "10": true, "72": true}
	codes := regexp.MustCompile(`(?m)^([0-9A-Z]{5}) +[EWS] `).FindAllStringSubmatch(string(list), -1)
	require.Greater(t, len(codes), 200)
	for _, match := range codes {
		code := match[1]
		require.Contains(t, causes, code[:2], code)
		known[code], known[code[:2]] = true, true
	}
	for key, c := range causes {
		require.True(t, known[key], "PostgreSQL has no %s", key)
		require.True(t, len(key) == 2 || c != causes[key[:2]], "%s is like its class", key)
	}
}

func TestWhoseFaultAnErrorIs(t *testing.T) {
	t.Parallel()
	runEach(t, map[string]func(*shop){
		"each cause": testEachCause, "locks": testLocks, "permissions": testPermissions, "one event": testOneEventIsTheCause,
		"long transactions": testLongTransactions,
	})
}

// refuses writes events, and checks that exactly one of them fails.
func (s *shop) refuses(sink *Sink, id uint64, reason string, events ...oncelog.Delivery) {
	s.Helper()
	result, err := sink.Write(s.Context(), events)
	require.NoError(s, err)
	require.Equal(s, []uint64{id}, slices.Collect(maps.Keys(result.Refused)))
	require.ErrorContains(s, result.Refused[id], reason)
}

// A function raises each code in the table: for one of two events, for both, and for a lone event.
func testEachCause(s *shop) {
	s.exec(`CREATE FUNCTION fail(code text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
		IF code <> 'shop' THEN RAISE EXCEPTION 'raised' USING ERRCODE = code; END IF;
	END $$`)
	sink := s.sink(Options{SQL: `SELECT fail(@source)`})
	codes := maps.Clone(causes)
	codes["ZZ"] = theEvent // a code of the user's own
	id := uint64(0)
	event := func(account, code string) oncelog.Delivery {
		id++
		e := payment(id, account, 0)
		e.Source = code
		return e
	}
	for key, c := range codes {
		code := (key + "ZZZ")[:5]
		for _, situation := range []struct {
			events []oncelog.Delivery
			fails  bool
		}{
			{[]oncelog.Delivery{event("a", code), event("b", code)}, c == theEvent},
			{[]oncelog.Delivery{event("a", code)}, c == theEvent || c == probablyTheEvent},
			{[]oncelog.Delivery{event("a", code), event("b", "shop")}, c != theSetup && c != theServer},
		} {
			result, err := sink.Write(s.Context(), situation.events)
			require.Equal(s, situation.fails, err == nil, "%s: %v", code, err)
			require.Equal(s, situation.fails, result.Refused[situation.events[0].ID] != nil, code)
		}
	}
}

// If statement_timeout ends the wait for a lock, no event fails: not even if only its row is locked,
// or if it has failed before.
func testLocks(s *shop) {
	s.exec(`INSERT INTO account VALUES ('a', 0); ALTER ROLE postgres SET statement_timeout = '1s'`)
	sink := s.sink(Options{SQL: pay})
	retried := payment(1, "a", 1)
	retried.Attempt = 2
	for _, lock := range []string{`LOCK account`, `SELECT FROM account FOR UPDATE`} {
		require.NoError(s, sink.Prepare(s.Context()))
		s.exec(`BEGIN; ` + lock)
		s.waits(sink, "another transaction holds a lock", retried, payment(2, "b", 1))
		s.exec(`COMMIT`)
	}
	s.exec(`BEGIN; SELECT FROM account FOR UPDATE`)
	s.waits(sink, "another transaction holds a lock", payment(1, "a", 1))
	s.exec(`COMMIT`)
	s.write(sink, retried, payment(2, "b", 1))
	require.Equal(s, "a 1\nb 1", s.server.Query(`SELECT * FROM account ORDER BY id`))
}

// A missing GRANT isn't the event's fault, but a row that a policy rejects is.
func testPermissions(s *shop) {
	s.exec(`CREATE TABLE visit (n serial, account text); GRANT INSERT ON visit TO locked; GRANT CREATE ON SCHEMA public TO locked;
		ALTER TABLE visit ENABLE ROW LEVEL SECURITY; CREATE POLICY known ON visit WITH CHECK (account <> 'x')`)
	sink := s.sink(Options{URL: s.server.URL("locked:secret"), SQL: `INSERT INTO visit (account) VALUES (@payload->>'account')`})
	events := []oncelog.Delivery{payment(1, "a", 0), payment(2, "x", 0)}
	s.waits(sink, "permission denied for sequence visit_n_seq", events...)
	s.exec(`GRANT USAGE ON SEQUENCE visit_n_seq TO locked`)
	s.refuses(sink, 2, "violates row-level security policy", events...)
}

// One event exceeds a limit, has invalid syntax, or ends the connection. It fails, even if all events
// are in one lane, and again when it's retried alone.
func testOneEventIsTheCause(s *shop) {
	s.exec(`ALTER ROLE postgres SET temp_file_limit = '64kB'; ALTER ROLE postgres SET work_mem = '64kB'; CREATE TABLE seen (id bigint)`)
	for reason, condition := range map[string]string{
		"temp_file_limit":         `(SELECT count(*) FROM generate_series(0, (@payload->>'cents')::int * 100000)) > 0`,
		"syntax error in tsquery": `to_tsquery('simple', 'b' || repeat('&&', (@payload->>'cents')::int)) IS NOT NULL`,
		"terminating connection":  `CASE WHEN @payload->>'cents' = '1' THEN pg_terminate_backend(pg_backend_pid()) ELSE true END`,
	} {
		s.exec(`TRUNCATE seen`)
		sink := s.sink(Options{SQL: `INSERT INTO seen SELECT @id WHERE ` + condition, Consumer: reason})
		bad := payment(1, "a", 1)
		s.refuses(sink, 1, reason, bad, payment(2, "a", 0))
		s.refuses(sink, 1, reason, bad, payment(2, "a", 0), payment(3, "b", 0))
		bad.Attempt = 2
		s.refuses(sink, 1, reason, bad)
		require.Equal(s, "3", s.server.Query(`SELECT * FROM seen`), reason)
	}
}

// The server ends each transaction that gets too long. Smaller ones succeed, and no event fails.
func testLongTransactions(s *shop) {
	s.exec(`CREATE FUNCTION watchdog() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			IF (SELECT count(*) FROM account WHERE xmin = pg_current_xact_id()::xid) > 5 THEN PERFORM pg_terminate_backend(pg_backend_pid()); END IF;
			RETURN NULL;
		END $$;
		CREATE TRIGGER watchdog AFTER INSERT ON account FOR EACH ROW EXECUTE FUNCTION watchdog()`)
	var events []oncelog.Delivery
	for i := range 20 {
		events = append(events, payment(uint64(i+1), string(rune('a'+i)), 1))
	}
	require.True(s, s.write(s.sink(Options{SQL: pay}), events...).Strained)
	require.Equal(s, "20", s.server.Query(`SELECT sum(cents) FROM account`))
}
