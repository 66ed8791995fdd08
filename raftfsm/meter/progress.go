package meter

import (
	"encoding/binary"
	"fmt"

	"github.com/oncelog/oncelog"
)

// Phase is how a balance with statements gets its events.
type Phase uint8

const (
	// Live means that the balance counts each event as it's stored.
	Live Phase = 1 + iota
	// Building means that it reads stored events, and ignores new ones until it has caught up with the log.
	Building
	// Failed means that retention has removed events before the balance could read them.
	Failed
)

// Progress is part of the [Counts]. For a balance with statements, it records the events counted in each month.
// It's zero for any other meter. It only depends on the events of the balance's own topics and grants, because
// those of other topics may be gone when the balance is built again.
type Progress struct {
	Phase Phase
	// Start is the position after which the balance counts. Last is its last event, or else Start.
	Start, Last uint64
	// Month is the month of Last, or 0 before the first event.
	Month Month
	// ends has two uvarints for each earlier month with events: the month, and its last position. It's a string, so
	// that Counts can be copied and compared.
	ends string
}

// Advance notes the balance's next event.
func (p *Progress) Advance(id uint64, month Month) {
	if month > p.Month && p.Month != 0 {
		p.ends += string(binary.AppendUvarint(binary.AppendUvarint(nil, uint64(p.Month)), p.Last))
	}
	p.Last = id
	p.Month = max(p.Month, month)
}

// LastBefore returns what Last was when a month began.
func (p *Progress) LastBefore(month Month) uint64 {
	if month > p.Month {
		return p.Last
	}
	last := p.Start
	for d := (valueDecoder{rest: []byte(p.ends)}); len(d.rest) > 0 && d.err == nil; {
		ended := Month(d.uvarint())
		if ended >= month {
			break
		}
		last = d.uvarint()
	}
	return last
}

// appendTo appends the numbers as uvarints, in the order of their fields, and then ends.
func (p *Progress) appendTo(dst []byte) []byte {
	for _, n := range []uint64{uint64(p.Phase), p.Start, p.Last, uint64(p.Month)} {
		dst = binary.AppendUvarint(dst, n)
	}
	return append(dst, p.ends...)
}

func parseProgress(data []byte) (Progress, error) {
	d := valueDecoder{rest: data}
	p := Progress{Phase: Phase(d.uvarint()), Start: d.uvarint(), Last: d.uvarint(), Month: Month(d.uvarint())}
	if d.err != nil || p.Phase < Live || p.Phase > Failed {
		return p, fmt.Errorf("%w: the progress of a balance is %x", oncelog.ErrCorrupt, data)
	}
	p.ends = string(d.rest)
	return p, nil
}
