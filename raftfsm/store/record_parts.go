package store

import "iter"

// RecordParts has the topic and the payload of a record. It shares memory with the record.
type RecordParts struct{ Topic, Payload []byte }

// SplitRecords yields the index and the parts of each record that [AppendRecord] has appended.
func SplitRecords(records []byte) iter.Seq2[int, RecordParts] {
	return func(yield func(int, RecordParts) bool) {
		for i, rest := 0, records; len(rest) > 0; i++ {
			r, err := firstRecord(rest)
			if err != nil || !yield(i, RecordParts{Topic: r.topic(), Payload: r.payload()}) {
				return
			}
			rest = rest[len(r):]
		}
	}
}
