package relay

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/outbox"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
)

// batchSize limits a batch. Its first row always fits.
type batchSize struct {
	// rows shrinks after a failure, so that a slow link or a token's rate lets a batch through. It grows after a success.
	rows int
	// bytes only shrinks, to what a proxy accepts.
	bytes int
}

// fullSize has the largest request that the log stores completely or not at all.
var fullSize = batchSize{rows: 10_000, bytes: 2_000_000}

func (s *batchSize) grow() { s.rows = min(2*s.rows, fullSize.rows) }

// batch is one request.
type batch struct {
	// state is from the transaction that has read the rows. read has the rows of the events, and the invalid ones between them.
	state outbox.State
	read  []outbox.Row
	// rows has the row of each event.
	rows   []*outbox.Row
	events []oncelog.Event
	// bytes is the size of the request's body.
	bytes int
}

// newBatch returns a batch of the first valid rows that fit. It gives invalid rows their error.
func newBatch(s outbox.State, rows []outbox.Row, limit int) *batch {
	b := &batch{state: s, read: rows, events: make([]oncelog.Event, 0, len(rows)), bytes: len("[")}
	var text []byte
	emptyPayload := []byte("{}")
	for i := range rows {
		row := &rows[i]
		event, err := eventOf(row)
		if err != nil {
			row.Error = invalidReason(row, err)
			continue
		}
		// The payload is already compact, so it needn't be scanned again for its size.
		envelope := event
		envelope.Payload = emptyPayload
		text, err = wire.AppendEvent(text[:0], &envelope)
		if err != nil {
			row.Error = invalidReason(row, err)
			continue
		}
		size := len(text) - len(emptyPayload) + len(event.Payload) + len(",")
		if len(b.rows) > 0 && b.bytes+size > limit {
			b.read = rows[:i]
			break
		}
		b.rows = append(b.rows, row)
		b.events = append(b.events, event)
		b.bytes += size
	}
	return b
}

var errUnreadable = errors.New("a character has no equivalent in UTF-8")

// eventOf returns a row's event, without the white space in its payload.
func eventOf(row *outbox.Row) (oncelog.Event, error) {
	if row.IsUnreadable {
		return oncelog.Event{}, errUnreadable
	}
	if len(row.Event.Payload) == 0 && row.PayloadBytes > 0 {
		return oncelog.Event{}, oncelog.ErrTooLarge
	}
	return wire.Checked(row.Event)
}

// blameZeros gives the stored rows with \u0000 an error, and reports whether there are any. The user may have an index
// on the payloads of the sent rows, and such a row would then block the outbox.
func (b *batch) blameZeros() (found bool) {
	for _, row := range b.rows {
		if row.Error == "" && row.Position > 0 && bytes.Contains(row.Event.Payload, []byte(`\u0000`)) {
			row.Error = zeroReason(row.Position)
			found = true
		}
	}
	return found
}

// isLarge reports whether the batch is probably part of a backlog.
func (b *batch) isLarge() bool { return len(b.rows) == fullSize.rows || b.bytes > fullSize.bytes/2 }

// publish sends a batch once, and gives its rows their outcomes, as far as they are known. It returns an
// error if the relay must wait.
func (r *Relay) publish(ctx context.Context, b *batch) error {
	if len(b.rows) == 0 { // All rows were invalid.
		r.size.grow()
		return nil
	}
	receipts, err := r.publisherOf(b).PublishBatch(ctx, b.events)
	return r.settle(b, receipts, err)
}

// settle is the part of [Relay.publish] that follows the response.
func (r *Relay) settle(b *batch, receipts []oncelog.Receipt, err error) error {
	if receipts == nil {
		return r.handleRejection(b, err)
	}
	for i, receipt := range receipts {
		b.rows[i].Position = receipt.ID
		b.rows[i].Error = receiptReason(receipt)
	}
	r.size.grow()
	return nil
}

// handleRejection sets aside the rows that have caused an error. Their batch's other rows are sent in the next round.
func (r *Relay) handleRejection(b *batch, err error) error {
	var status int
	var faults map[int][]oncelog.FieldError
	problem, isResponse := errors.AsType[*wire.Problem](err)
	if isResponse {
		status = problem.Status
		faults = wire.ErrorsByEvent(problem.Errors)
		maps.DeleteFunc(faults, func(i int, _ []oncelog.FieldError) bool { return i < 0 || i >= len(b.rows) })
	}
	switch {
	case status == http.StatusUnprocessableEntity && len(faults) > 0:
		for i, fields := range faults {
			b.rows[i].Error = faultsReason(fields)
		}
		if len(problem.Errors) >= wire.MaxFaults {
			// A response lists no more faults than this, so a larger batch would only cost time.
			r.size.rows = slices.Max(slices.Collect(maps.Keys(faults))) + 1
		}
	case status == http.StatusRequestEntityTooLarge && len(b.rows) == 1:
		b.rows[0].Error = proxyReason(b.bytes)
	case status == http.StatusRequestEntityTooLarge:
		r.size.bytes = b.bytes / 2
		r.Say("a proxy rejected a request of %s as too large, so batches now have at most %s",
			english.Count(b.bytes, "byte"), english.Count(r.size.bytes, "byte"))
	case status == http.StatusForbidden && len(faults) > 0:
		first := slices.Min(slices.Collect(maps.Keys(faults)))
		r.size.rows = max(first, 1) // The rows before it can still be sent.
		row := b.rows[first]
		return clusterError{fmt.Errorf("row %d blocks the outbox, because its topic %q is %w", row.ID, row.Event.Topic, oncelog.ErrForbidden)}
	default:
		r.size.rows = max(len(b.rows)/2, 1)
		return clusterError{err}
	}
	return nil
}
