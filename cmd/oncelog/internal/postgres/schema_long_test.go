//go:build long && unix

package postgres

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTables(t *testing.T) {
	t.Parallel()
	runEach(t, map[string]func(*shop){
		"names": testNames, "two roles": testTwoRoles, "partitions": testPartitions, "time zones": testTimeZones,
	})
}

// A table with the exact spelling is used. Otherwise, a name means what it means in SQL.
func testNames(s *shop) {
	s.exec(`CREATE SCHEMA other`)
	for i, c := range []struct{ text, table, says string }{
		{`shopevents`, `shopevents`, "created the table public.shopevents"},
		{`ShopEvents`, `shopevents`, ""},
		{`"AuditLog"`, `"AuditLog"`, `created the table public."AuditLog"`},
		{`AuditLog`, `"AuditLog"`, ""},
		{`PUBLIC."AuditLog"`, `"AuditLog"`, ""},
		{`Other.Sales`, `other.sales`, "created the table other.sales"},
		{`"a.b@id"`, `"a.b@id"`, `created the table public."a.b@id"`},
		{`my-Events`, `"my-Events"`, `created the table public."my-Events"`},
		{`"""old"""`, `"""old"""`, `created the table public."""old"""`},
		{`"old"`, `"""old"""`, ""}, // Earlier versions took the quotes for a part of the name.
	} {
		said := ""
		s.write(s.sink(Options{Table: s.table(c.text), Say: func(f string, args ...any) { said += fmt.Sprintf(f, args...) }}), payment(uint64(i+1), "a", 0))
		require.Equal(s, c.says, said, c.text)
		require.Equal(s, fmt.Sprint(i+1), s.server.Query(`SELECT max(id) FROM `+c.table), c.text)
	}
}

// A role whose search_path lacks the records of effects creates no second table. The advice works.
func testTwoRoles(s *shop) {
	s.exec(`CREATE SCHEMA other; ALTER ROLE postgres SET search_path = other, public; GRANT ALL ON SCHEMA public TO locked; GRANT ALL ON account TO locked`)
	s.write(s.sink(Options{SQL: pay}), payment(1, "ada", 5))
	second := s.sink(Options{URL: s.server.URL("locked:secret"), SQL: pay})
	_, err := second.Write(s.Context(), nil)
	require.ErrorContains(s, err, "the table other.oncelog_effects isn't in this role's search_path")
	require.False(s, MayPass(err))
	_, advice, _ := strings.Cut(err.Error(), "to use it, run: ")
	advice, _, _ = strings.Cut(advice, "if it belongs")
	s.exec(advice)
	require.Equal(s, 1, s.write(second, payment(1, "ada", 5), payment(2, "ada", 1)).Skipped)
	require.Equal(s, "6 other", s.server.Query(`SELECT cents, schemaname FROM account, pg_tables WHERE tablename = 'oncelog_effects'`))
}

// The advice for a partitioned table works when it's pasted.
func testPartitions(s *shop) {
	const like = `(topic text, event_id text, id bigint, "timestamp" timestamp, processed_at timestamptz, source text, payload jsonb)`
	s.exec(`CREATE TABLE by_topic ` + like + ` PARTITION BY LIST (topic); CREATE TABLE all_topics PARTITION OF by_topic DEFAULT;
		CREATE TABLE by_time ` + like + ` PARTITION BY RANGE ("timestamp"); CREATE TABLE all_times PARTITION OF by_time DEFAULT;
		ALTER ROLE postgres SET timezone = 'Asia/Tokyo'`)
	sink := s.sink(Options{Table: s.table("by_topic")})
	err := sink.Prepare(s.Context())
	require.ErrorContains(s, err, "it needs a unique index: ")
	_, advice, _ := strings.Cut(err.Error(), "index: ")
	s.exec(advice)
	s.write(sink, payment(1, "ada", 5))

	err = s.sink(Options{Table: s.table("by_time")}).Prepare(s.Context())
	require.ErrorContains(s, err, `it's partitioned by RANGE ("timestamp"), so it can't have a unique index on (topic, event_id)`)
	_, advice, _ = strings.Cut(err.Error(), "--sql ")
	sql, err := exec.CommandContext(s.Context(), "sh", "-c", "printf %s "+advice).Output()
	require.NoError(s, err)
	for range 2 {
		s.write(s.sink(Options{SQL: string(sql)}), payment(1, "ada", 5))
	}
	require.Equal(s, s.query(`SELECT * FROM by_topic`), s.query(`SELECT * FROM by_time`))
}

// Columns without a zone get UTC. A user's statement keeps the zone of its role.
func testTimeZones(s *shop) {
	s.exec(`ALTER ROLE postgres SET timezone = 'Asia/Tokyo'; CREATE TABLE local (at timestamp);
		CREATE TABLE plain (topic text, event_id text, id bigint, "timestamp" timestamp, processed_at timestamp, source text, payload jsonb, UNIQUE (topic, event_id))`)
	s.write(s.sink(Options{Table: s.table("plain")}), payment(1, "ada", 5))
	s.write(s.sink(Options{SQL: `INSERT INTO local VALUES (@timestamp)`}), payment(1, "ada", 5))
	require.Equal(s, "10 10 19", s.server.Query(`SELECT extract(hour FROM "timestamp"), extract(hour FROM processed_at), extract(hour FROM at) FROM plain, local`))
}
