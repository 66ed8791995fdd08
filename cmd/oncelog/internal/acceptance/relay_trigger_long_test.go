//go:build long

package acceptance

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnOutboxCanBeCreatedAgainAfterItsTablesAreDropped(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	db.Query(`DROP TABLE oncelog_outbox, oncelog_outbox_sent, oncelog_outbox_state; CREATE USER app;
		ALTER FUNCTION oncelog_outbox_order OWNER TO app; ALTER FUNCTION oncelog_outbox_utf8 OWNER TO app`)
	db.Query(good(t, "", "relay", "schema"))
	db.Query(`INSERT INTO oncelog_outbox (topic, payload) VALUES ('order', '{}')`)
	require.Equal(t, "1", db.Query(`SELECT id FROM oncelog_outbox`))
	require.Equal(t, "postgres", db.Query(`SELECT DISTINCT proowner::regrole FROM pg_proc WHERE proname LIKE 'oncelog%'`))
}

// The trigger runs as the superuser here. The writer may create objects in public, as before PostgreSQL 15.
func TestAWriterCannotBorrowTheTriggersRole(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	db.Query(`CREATE USER app; GRANT CREATE ON SCHEMA public TO app; GRANT INSERT ON oncelog_outbox TO app`)
	app := db.session("app", `SET SESSION AUTHORIZATION app;
		CREATE FUNCTION borrow() RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
			IF current_user <> 'app' THEN RAISE 'borrowed'; END IF;
			RETURN true;
		END $$;
		CREATE FUNCTION borrow_too() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM public.borrow(); RETURN NEW; END'`)
	run := func(sql string) error { return app.Exec(t.Context(), sql).Close() }

	for _, signature := range []string{
		"to_regclass(varchar)", "to_regclass(text)", "pg_get_userbyid(oid)", "pg_advisory_xact_lock(int, int)",
		"pg_get_serial_sequence(text, name)", "nextval(regclass)", "setval(regclass, bigint)", "max(bigint)", "clock_timestamp()",
		"row_security_active(oid)", "pg_stat_get_xact_tuples_deleted(oid)",
	} {
		require.NoError(t, run(`CREATE FUNCTION public.`+signature+` RETURNS boolean LANGUAGE sql AS 'SELECT public.borrow()'`))
	}
	for _, types := range [][2]string{{"oid", "oid"}, {"oid", "regclass"}, {"regclass", "oid"}, {"name", "name"}, {"tid", "tid"}, {"bigint", "int"}, {"int", "int"}, {"bigint", "bigint"}, {"text", "text"}} {
		require.NoError(t, run(fmt.Sprintf(`CREATE FUNCTION compare(%[1]s, %[2]s) RETURNS boolean LANGUAGE sql AS 'SELECT public.borrow()';
			CREATE OPERATOR public.= (LEFTARG = %[1]s, RIGHTARG = %[2]s, FUNCTION = compare);
			CREATE OPERATOR public.|| (LEFTARG = %[1]s, RIGHTARG = %[2]s, FUNCTION = compare);
			CREATE OPERATOR public.< (LEFTARG = %[1]s, RIGHTARG = %[2]s, FUNCTION = compare)`, types[0], types[1])))
	}
	require.NoError(t, run(`CREATE TEMP VIEW pg_class AS SELECT 0::oid AS oid, 0::oid AS relowner WHERE public.borrow();
		CREATE TEMP TABLE oncelog_outbox (id bigint, inserted_at timestamptz);
		INSERT INTO oncelog_outbox VALUES (1, now());
		CREATE TRIGGER borrow BEFORE UPDATE ON oncelog_outbox FOR EACH ROW EXECUTE FUNCTION borrow_too();
		CREATE DOMAIN pg_temp.regclass AS oid CHECK (public.borrow());
		SET search_path = pg_temp, public, pg_catalog`))

	require.NoError(t, run(`INSERT INTO public.oncelog_outbox (topic, payload) VALUES ('order', '{}'), ('order', '{}')`))
	require.Equal(t, "1\n3", db.Query(`SELECT id FROM oncelog_outbox ORDER BY id`))
	// This reaches the statements for a table with another name.
	db.Query(`ALTER TABLE oncelog_outbox RENAME TO renamed`)
	require.NoError(t, run(`INSERT INTO public.renamed (topic, payload) VALUES ('order', '{}')`))
	require.Equal(t, "1\n3\n5", db.Query(`SELECT id FROM renamed ORDER BY id`))
	db.Query(`ALTER TABLE renamed RENAME TO oncelog_outbox`)

	const attach = `CREATE TRIGGER own AFTER INSERT ON pg_temp.oncelog_outbox FOR EACH ROW EXECUTE FUNCTION oncelog_outbox_order()`
	require.ErrorContains(t, run(attach), "permission denied for function")
	// Default privileges can grant this, and so does pg_restore --no-acl.
	db.Query(`GRANT EXECUTE ON FUNCTION oncelog_outbox_order TO PUBLIC`)
	require.NoError(t, run(attach))
	require.ErrorContains(t, run(`INSERT INTO pg_temp.oncelog_outbox VALUES (2, now())`), "must have the same owner")
}
