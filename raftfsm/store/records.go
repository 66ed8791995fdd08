package store

import (
	"fmt"
	"iter"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// AppendRecord appends the record of e to dst. The event must have passed [oncelog.Event.Validate].
func AppendRecord(dst []byte, e *oncelog.Event) []byte { return layout.AppendRecord(dst, e) }

// CountRecords returns the number of consecutive records. If a record is malformed, it returns an
// [oncelog.ErrCorrupt]. It doesn't compare the hashes with the payloads, because that would cost as
// much as encoding the records.
func CountRecords(records []byte) (int, error) {
	n := 0
	for at := 0; at < len(records); n++ {
		r, err := layout.FirstRecord(records[at:])
		if err != nil {
			return 0, fmt.Errorf("record at byte %d: %w", at, err)
		}
		at += len(r)
	}
	return n, nil
}

// ValidateRecords returns an error if [oncelog.Event.Validate] would reject a record's names. The
// records must be well formed. Payloads aren't parsed.
func ValidateRecords(records []byte) error {
	for at := 0; at < len(records); {
		r, err := layout.FirstRecord(records[at:])
		if err != nil {
			return err
		}
		if err := r.ValidateNames(); err != nil {
			return fmt.Errorf("record at byte %d: %w", at, err)
		}
		at += len(r)
	}
	return nil
}

// RecordParts has the topic and the payload of a record. It shares memory with the record.
type RecordParts struct{ Topic, Payload []byte }

// SplitRecords yields the index and the parts of each record that [AppendRecord] has appended.
func SplitRecords(records []byte) iter.Seq2[int, RecordParts] {
	return func(yield func(int, RecordParts) bool) {
		for i, rest := 0, records; len(rest) > 0; i++ {
			r, err := layout.FirstRecord(rest)
			if err != nil || !yield(i, RecordParts{Topic: r.Topic(), Payload: r.Payload()}) {
				return
			}
			rest = rest[len(r):]
		}
	}
}

// AddTopics adds the topics of encoded events to a set. It stops at a malformed record.
func AddTopics(topics map[string]bool, records []byte) {
	for len(records) > 0 {
		r, err := layout.FirstRecord(records)
		if err != nil {
			return
		}
		if !topics[string(r.Topic())] { // only an assignment allocates
			topics[string(r.Topic())] = true
		}
		records = records[len(r):]
	}
}
