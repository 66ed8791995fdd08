-- Version 1 of the outbox, as "oncelog relay schema" of 0.13.0 printed it.

-- The events that wait for "oncelog relay". Insert at least topic and payload.
CREATE TABLE oncelog_outbox (
    -- With a larger cache, a later row could get a smaller id.
    id bigint GENERATED ALWAYS AS IDENTITY (CACHE 1) PRIMARY KEY,
    topic text NOT NULL CHECK (octet_length(topic) BETWEEN 1 AND 255),
    event_id text NOT NULL DEFAULT gen_random_uuid()::text
        CHECK (octet_length(event_id) BETWEEN 1 AND 255),
    "timestamp" timestamptz NOT NULL DEFAULT now(),
    source text NOT NULL DEFAULT current_database()
        CHECK (octet_length(source) BETWEEN 1 AND 255),
    payload jsonb NOT NULL
        CONSTRAINT payload_must_be_an_object CHECK (jsonb_typeof(payload) = 'object'),
    -- Why the relay has set the row aside. Set it to NULL to retry the row.
    error text,
    inserted_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    payload_bytes integer
        GENERATED ALWAYS AS (octet_length(payload::text)) STORED
);
CREATE INDEX ON oncelog_outbox (id) WHERE error IS NULL;

-- The events that the relay would resend after a restore of the cluster.
CREATE TABLE oncelog_outbox_sent (
    id bigint NOT NULL,
    topic text NOT NULL,
    event_id text NOT NULL,
    "timestamp" timestamptz NOT NULL,
    source text NOT NULL,
    payload jsonb NOT NULL,
    -- NULL while an event that the log has lost waits to be resent.
    position bigint,
    sent_at timestamptz NOT NULL DEFAULT now(),
    sent_id bigint GENERATED ALWAYS AS IDENTITY (CACHE 1) PRIMARY KEY,
    payload_bytes integer
        GENERATED ALWAYS AS (octet_length(payload::text)) STORED
);
CREATE INDEX ON oncelog_outbox_sent (position) WHERE position IS NOT NULL;
CREATE INDEX ON oncelog_outbox_sent (position, sent_id) WHERE position IS NULL;

-- What the relay knows about the log. It inserts the only row itself.
CREATE TABLE oncelog_outbox_state (
    id boolean PRIMARY KEY DEFAULT true CHECK (id),
    version integer NOT NULL DEFAULT 1,
    log text NOT NULL DEFAULT '',
    -- The greatest position of a sent row, and of one that has expired.
    position bigint NOT NULL DEFAULT 0,
    expired_position bigint NOT NULL DEFAULT 0
);
