package relay

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/outbox"
	"github.com/oncelog/oncelog/internal/english"
)

// A reason explains why a row is set aside. It has a code, the problem and the remedy.
func reason(code, problem, remedy string) string {
	return code + ": " + problem + "; " + remedy + ", and then set error to NULL"
}

// invalidReason returns the reason for a row that isn't an event.
func invalidReason(row *outbox.Row, err error) string {
	// These are the years of PostgreSQL's finite timestamps.
	if year := row.Event.Timestamp.Year(); year < -4713 || year > 294276 {
		return reason("invalid", "timestamp is infinite", "give the row the time of its event")
	}
	// These texts are cut off, so the error would name the wrong length.
	for _, column := range [][2]string{{"topic", row.Event.Topic}, {"event_id", row.Event.EventID}, {"source", row.Event.Source}} {
		if name, text := column[0], column[1]; len(text) > oncelog.MaxNameBytes {
			return reason("invalid", fmt.Sprintf("%s has more than %d bytes", name, oncelog.MaxNameBytes), "shorten it")
		}
	}
	if errors.Is(err, oncelog.ErrTooLarge) {
		problem := fmt.Sprintf("payload has %s, but at most %s are allowed, not counting white space",
			english.Count(row.PayloadBytes, "byte"), english.Number(oncelog.MaxPayloadBytes))
		return reason("too_large", problem, "shorten it")
	}
	if invalid, ok := errors.AsType[*oncelog.ValidationError](err); ok {
		return faultsReason(invalid.Fields)
	}
	return reason("invalid", err.Error(), "correct the row")
}

// faultsReason returns the reason for a row with invalid fields.
func faultsReason(faults []oncelog.FieldError) string {
	if slices.ContainsFunc(faults, func(f oncelog.FieldError) bool { return f.Code == oncelog.FieldTooOld }) {
		return reason("too_old", "the topic's keys for this timestamp have expired, so the event may already be stored, "+
			"and a new timestamp can count it twice", "only if you know that it's new, give the row a later timestamp")
	}
	const shown = 3
	var problems []string
	for _, f := range faults[:min(len(faults), shown)] {
		problems = append(problems, strings.TrimSpace(strings.TrimPrefix(f.Pointer, "/")+" "+f.Detail))
	}
	return reason("invalid", strings.Join(problems, "; "), "correct the row")
}

// proxyReason returns the reason for a row that a proxy rejects even in a request of its own.
func proxyReason(bytes int) string {
	problem := "a proxy in front of the nodes rejects this event of " + english.Count(bytes, "byte")
	return reason("too_large", problem, "raise the proxy's limit or shorten the payload")
}

// zeroReason returns the reason for a row that the database can't keep among the sent rows.
func zeroReason(position uint64) string {
	problem := fmt.Sprintf(`the event is stored at position %d, but an index or a trigger of the sent rows rejects its \u0000`, position)
	return reason("not_kept", problem, "delete the row, or drop that index or trigger")
}

// receiptReason returns the reason for a row whose event isn't in the log despite a receipt, or "".
func receiptReason(r oncelog.Receipt) string {
	const remedy = "delete the row, or give it another event_id if it's a new event"
	switch {
	case r.Status == oncelog.Refused:
		return reason("refused", "a limit has refused an earlier event with this topic and event_id, which is final", remedy)
	case r.Conflict:
		return reason("conflict", fmt.Sprintf("the event at position %d has this topic and event_id, but another payload", r.ID), remedy)
	}
	return ""
}
