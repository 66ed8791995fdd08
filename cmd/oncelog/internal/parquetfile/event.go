package parquetfile

import (
	"encoding/binary"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// AppendEvent appends an event in the form that a [Writer] accepts. That form only exists in memory: three
// numbers of 8 bytes, and then four texts, each after its length in 4 bytes. So it's about as long as the
// event's row before compression.
func AppendEvent(dst []byte, r *oncelog.Record) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, r.ID)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(r.Timestamp.UnixMicro()))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(r.ProcessedAt.UnixMicro()))
	dst = appendText(dst, r.Topic)
	dst = appendText(dst, r.EventID)
	dst = appendText(dst, r.Source)
	return appendText(dst, r.Payload)
}

func appendText[T ~string | ~[]byte](dst []byte, text T) []byte {
	return append(binary.LittleEndian.AppendUint32(dst, uint32(len(text))), text...)
}

type event struct {
	query.Event
	timestampMicros, processedAtMicros int64
}

// cut sets e to the first event of p, and returns the others.
func (e *event) cut(p []byte) []byte {
	e.ID = binary.LittleEndian.Uint64(p)
	e.timestampMicros = int64(binary.LittleEndian.Uint64(p[8:]))
	e.processedAtMicros = int64(binary.LittleEndian.Uint64(p[16:]))
	e.Topic, p = cutText(p[24:])
	e.EventID, p = cutText(p)
	e.Source, p = cutText(p)
	e.Payload, p = cutText(p)
	return p
}

func cutText(p []byte) (text, rest []byte) {
	end := 4 + binary.LittleEndian.Uint32(p)
	return p[4:end], p[end:]
}
