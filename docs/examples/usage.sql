-- A view for DuckDB on an export of JSON lines. Adjust the path, and the fields customer and amount.
-- Keep .jsonl.gz in the pattern, because * also matches the hidden files of the export.
-- Times are in UTC. The view skips the amounts that oncelog skips, such as "n/a" and "007".

CREATE MACRO is_amount(n) AS
  regexp_full_match(n, '-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?')
  AND abs(TRY_CAST(n AS DOUBLE)) < 1e40;
CREATE MACRO exact(n) AS CASE WHEN is_amount(n) THEN TRY_CAST(n AS DECIMAL(38, 18)) END;

CREATE VIEW usage AS
SELECT (e ->> 'id')::UBIGINT AS id, e ->> 'topic' AS topic, e ->> 'event_id' AS event_id,
       (e ->> 'timestamp')::TIMESTAMP_NS AS timestamp,
       (e ->> 'processed_at')::TIMESTAMP_NS AS processed_at,
       e ->> '$.payload.customer' AS customer, exact(e ->> '$.payload.amount') AS amount,
       amount IS NULL AND is_amount(e ->> '$.payload.amount') AS too_large
FROM (SELECT regexp_replace(json, '"amount":(-?\d[\d.eE+-]*)', '"amount":"\1"', 'g') AS e
      FROM read_ndjson_objects('lake/usage/*.jsonl.gz'));
