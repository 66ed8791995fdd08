-- The functions outlive dropped tables, so they replace any earlier ones. Each
-- also gets a new owner, or the earlier one could change it.

-- Returns NULL for a text that has no equivalent in UTF-8.
CREATE OR REPLACE FUNCTION {utf8}(value text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    PERFORM convert_to(value, 'UTF8');
    RETURN value;
EXCEPTION WHEN data_exception THEN
    RETURN NULL;
END $$;
ALTER FUNCTION {utf8} OWNER TO CURRENT_USER;
GRANT EXECUTE ON FUNCTION {utf8} TO PUBLIC;

-- Gives a row its id at the commit, when its transaction holds all of its
-- locks. A deferred constraint can still wait for one, so the first trigger,
-- which has an argument, only touches the row. That queues the second trigger
-- behind all of the transaction's deferred checks.
-- The function runs as its owner, so that writers only need INSERT. Each call
-- has exact types, so that no other role's function can be chosen.
-- Without enable_seqscan, a plan from an empty table would scan a backlog.
CREATE OR REPLACE FUNCTION {order}() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off AS $$
DECLARE
    outbox regclass := TG_RELID;
    -- The table can be renamed, or copied to another schema.
    has_its_name boolean := TG_RELID = to_regclass({'outbox'})::oid;
    ids regclass;
    changed bigint;
BEGIN
    -- Another role's table could run that role's triggers as this owner.
    IF has_its_name IS NOT TRUE THEN
        PERFORM FROM pg_class
        WHERE oid = TG_RELID AND pg_get_userbyid(relowner) = current_user;
        IF NOT FOUND THEN
            RAISE USING MESSAGE = outbox::text
                || ' must have the same owner as its trigger''s function';
        END IF;
    END IF;

    -- A negative id means that the sequence is new, as after logical
    -- replication. One transaction then moves it past all rows.
    IF NEW.id < 0 AND TG_NARGS = 0 THEN
        ids := pg_get_serial_sequence(outbox::text, 'id');
        IF nextval(ids) < 0 THEN
            PERFORM pg_advisory_xact_lock(1869505381, -1);
            EXECUTE 'SELECT setval($1, greatest(max(id), 0)) FROM '
                || outbox::text || ' HAVING nextval($1) < 0'
            USING ids;
        END IF;
    END IF;

    -- Unlike id, ctid takes no predicate lock, which would make serializable
    -- transactions fail.
    IF has_its_name THEN
        IF TG_NARGS > 0 THEN
            UPDATE {outbox} SET inserted_at = inserted_at WHERE ctid = NEW.ctid;
        ELSE
            UPDATE {outbox} SET id = DEFAULT, inserted_at = clock_timestamp()
            WHERE ctid = NEW.ctid;
        END IF;
        IF FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    -- The row's own transaction has changed it, or the table has another name.
    EXECUTE 'UPDATE ' || outbox::text || CASE WHEN TG_NARGS > 0
        THEN ' SET inserted_at = inserted_at'
        ELSE ' SET id = DEFAULT, inserted_at = clock_timestamp()' END
        || ' WHERE id = $1'
    USING NEW.id;

    -- The row is only missing for a good reason if its transaction deleted it.
    GET DIAGNOSTICS changed = ROW_COUNT;
    IF changed = 0::bigint AND row_security_active(TG_RELID)
        AND pg_stat_get_xact_tuples_deleted(TG_RELID) = 0::bigint THEN
        RAISE USING MESSAGE = 'row-level security hides the new row in '
            || outbox::text || ' from its owner, so it can''t get its place',
            HINT = 'Give the owner a policy for SELECT and UPDATE.';
    END IF;
    RETURN NULL;
END $$;
ALTER FUNCTION {order} OWNER TO CURRENT_USER;
REVOKE ALL ON FUNCTION {order} FROM PUBLIC;

-- The function ignores a writer's search path and temporary tables.
DO $$ BEGIN
    PERFORM set_config('search_path', pg_catalog.concat_ws(', ',
        nullif(current_setting('search_path'), ''), 'pg_temp'), true);
    ALTER FUNCTION {order} SET search_path FROM CURRENT;
END $$;

-- WHEN lets rows that are copied from another database keep their ids.
CREATE CONSTRAINT TRIGGER order_at_commit AFTER INSERT ON {outbox}
INITIALLY DEFERRED FOR EACH ROW WHEN (NEW.inserted_at = now())
EXECUTE FUNCTION {order}('touch');

-- WHEN only lets the first trigger's change through.
CREATE CONSTRAINT TRIGGER order_after_checks
AFTER UPDATE OF inserted_at ON {outbox}
INITIALLY DEFERRED FOR EACH ROW
WHEN (pg_trigger_depth() > 0 AND NEW.id = OLD.id)
EXECUTE FUNCTION {order}();
