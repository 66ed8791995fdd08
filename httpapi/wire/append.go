package wire

import (
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// AppendEvent appends an event as a publisher sends it. It validates and compacts the payload, so
// that a payload can't add fields to the event. To validate the other fields, use
// [oncelog.Event.Validate].
func AppendEvent(dst []byte, e *oncelog.Event) ([]byte, error) {
	start := len(dst)
	dst = append(dst, '{')
	dst = appendFields(dst, e)
	dst = append(dst, `,"payload":`...)
	dst, err := appendPayload(dst, e.Payload)
	if err != nil {
		return dst[:start], asInvalidEvent(err)
	}
	return append(appendLimits(dst, e.Limits), '}'), nil
}

// appendFields appends an event's members, except the payload.
func appendFields(dst []byte, e *oncelog.Event) []byte {
	dst = append(dst, `"topic":`...)
	dst = appendString(dst, e.Topic)
	dst = append(dst, `,"event_id":`...)
	dst = appendString(dst, e.EventID)
	dst = append(dst, `,"timestamp":`...)
	dst = appendTime(dst, e.Timestamp)
	dst = append(dst, `,"source":`...)
	return appendString(dst, e.Source)
}

// AppendRecord appends a stored event.
func AppendRecord(dst []byte, r *oncelog.Record) []byte {
	dst = appendRecordHead(dst, r)
	dst = append(dst, `,"payload":`...)
	dst = append(dst, r.Payload...)
	return appendRecordTail(dst, r)
}

// AppendPreview appends a stored event with the beginning of its payload, as text of up to size
// bytes.
func AppendPreview(dst []byte, r *oncelog.Record, size int) []byte {
	end := min(size, len(r.Payload))
	for end < len(r.Payload) && !utf8.RuneStart(r.Payload[end]) {
		end--
	}
	dst = appendRecordHead(dst, r)
	dst = append(dst, `,"preview":`...)
	dst = appendString(dst, string(r.Payload[:end]))
	dst = append(dst, `,"payload_bytes":`...)
	dst = strconv.AppendInt(dst, int64(len(r.Payload)), 10)
	return appendRecordTail(dst, r)
}

func appendRecordHead(dst []byte, r *oncelog.Record) []byte {
	dst = append(dst, `{"id":`...)
	dst = strconv.AppendUint(dst, r.ID, 10)
	dst = append(dst, ',')
	return appendFields(dst, &r.Event)
}

func appendRecordTail(dst []byte, r *oncelog.Record) []byte {
	dst = append(dst, `,"processed_at":`...)
	dst = appendTime(dst, r.ProcessedAt)
	return append(dst, '}')
}

// AppendReceipt appends the response to one event.
func AppendReceipt(dst []byte, r *oncelog.Receipt) []byte {
	dst = append(dst, `{"status":"`...)
	dst = append(dst, r.Status.String()...)
	dst = append(dst, `","topic":`...)
	dst = appendString(dst, r.Topic)
	dst = append(dst, `,"event_id":`...)
	dst = appendString(dst, r.EventID)
	if r.Status != oncelog.Refused {
		dst = strconv.AppendUint(append(dst, `,"id":`...), r.ID, 10)
	}
	if r.Status == oncelog.Duplicate {
		dst = append(dst, `,"conflict":`...)
		dst = strconv.AppendBool(dst, r.Conflict)
	}
	if r.Erased {
		dst = append(dst, `,"erased":true`...)
	}
	return append(appendLimitMembers(dst, r), '}')
}

// appendLimitMembers appends the members of a receipt that concern limits, each after a comma. The problem
// for a refusal has them too.
func appendLimitMembers(dst []byte, r *oncelog.Receipt) []byte {
	if r.Meter != "" {
		dst = appendString(append(dst, `,"meter":`...), r.Meter)
	}
	if r.MeterRemoved {
		dst = append(dst, `,"meter_removed":true`...)
	}
	if r.WindowExpired {
		dst = append(dst, `,"window_expired":true`...)
	}
	dst = appendTotalsAndLeft(dst, r.Totals, r.Left)
	if !r.Resets.IsZero() {
		dst = appendTime(append(dst, `,"resets":`...), r.Resets)
	}
	if !r.Balances.IsZero() {
		dst = appendMeterTotals(append(dst, `,"balances":`...), r.Balances)
	}
	dst = appendWindowEnds(dst, r.WindowEnds)
	if r.Status == oncelog.Refused {
		dst = appendTimeOrNull(append(dst, `,"retry_at":`...), r.RetryAt)
	}
	if r.RefusedEarlier {
		dst = append(dst, `,"refused_earlier":true`...)
	}
	return dst
}

// appendWindowEnds appends the member "window_ends", unless it's empty.
func appendWindowEnds(dst []byte, ends oncelog.MeterTimes) []byte {
	if ends.IsZero() {
		return dst
	}
	return appendMeterTotals(append(dst, `,"window_ends":`...), oncelog.MeterTotals(ends))
}

func appendTimeOrNull(dst []byte, t time.Time) []byte {
	if t.IsZero() {
		return append(dst, "null"...)
	}
	return appendTime(dst, t)
}

// AppendBatchHead appends the response to a batch up to its results. The caller then appends the
// receipts, separated by commas, and calls AppendBatchTail. If results is false, the response has
// no receipts and is complete.
func AppendBatchHead(dst []byte, receipts []oncelog.Receipt, results bool) []byte {
	stored, refused, limited := 0, 0, false
	for i := range receipts {
		switch receipts[i].Status {
		case oncelog.Stored:
			stored++
		case oncelog.Refused:
			refused++
		default:
		}
		limited = limited || !receipts[i].Totals.IsZero()
	}
	dst = append(dst, `{"received":`...)
	dst = strconv.AppendInt(dst, int64(len(receipts)), 10)
	dst = append(dst, `,"stored":`...)
	dst = strconv.AppendInt(dst, int64(stored), 10)
	dst = append(dst, `,"duplicates":`...)
	dst = strconv.AppendInt(dst, int64(len(receipts)-stored-refused), 10)
	if limited || refused > 0 { // a publisher that uses no limits gets the same response as ever
		dst = strconv.AppendInt(append(dst, `,"refused":`...), int64(refused), 10)
	}
	if results {
		return append(dst, `,"results":[`...)
	}
	return append(dst, '}')
}

// AppendBatchTail appends the end of the response to a batch.
func AppendBatchTail(dst []byte) []byte { return append(dst, "]}"...) }

// queuedDocument has one of its last two fields.
type queuedDocument struct {
	Status   string  `json:"status"`
	EventID  *string `json:"event_id,omitzero"`
	Received int     `json:"received,omitzero"`
}

// AppendQueued appends the response to one event that was queued but not yet stored.
func AppendQueued(dst []byte, eventID string) []byte {
	return appendText(dst, &queuedDocument{Status: "queued", EventID: &eventID})
}

// AppendQueuedBatch appends the response to n events that were queued but not yet stored.
func AppendQueuedBatch(dst []byte, n int) []byte {
	return appendText(dst, &queuedDocument{Status: "queued", Received: n})
}

// appendTime appends a time in UTC, to the nanosecond, without trailing zeros.
func appendTime(dst []byte, t time.Time) []byte {
	dst = append(dst, '"')
	dst = t.UTC().AppendFormat(dst, time.RFC3339Nano)
	return append(dst, '"')
}

// appendString appends a string token. Most strings need no escapes and are copied.
func appendString(dst []byte, s string) []byte {
	for i := range len(s) {
		if !unescaped[s[i]] {
			// The only possible error is invalid UTF-8, which AppendQuote replaces. Names have
			// passed Validate, and in a message the replacement is harmless.
			dst, _ = jsontext.AppendQuote(dst, s)
			return dst
		}
	}
	dst = append(dst, '"')
	dst = append(dst, s...)
	return append(dst, '"')
}
