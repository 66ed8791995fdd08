package wire

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
)

// ErrAnswer means that a text isn't a response of this API.
var ErrAnswer = errors.New("not a response of this API")

// Receipt decodes the response to one event.
func (d *Decoder) Receipt(text []byte) (oncelog.Receipt, error) {
	var r oncelog.Receipt
	err := d.read(text, func() error { return d.receipt(&r) })
	return r, err
}

// BatchAnswer decodes the receipts in the response to a batch, and checks their number.
func (d *Decoder) BatchAnswer(text []byte) ([]oncelog.Receipt, error) {
	var receipts []oncelog.Receipt
	var received uint64
	s := &d.scan
	err := d.read(text, func() error {
		return d.object(func(name []byte) (err error) {
			switch string(name) {
			case "received":
				received, err = s.uint()
				return err
			case "results":
				receipts = make([]oncelog.Receipt, 0, min(received, oncelog.MaxBatchEvents))
				return d.array(func() error {
					receipts = append(receipts, oncelog.Receipt{})
					return d.receipt(&receipts[len(receipts)-1])
				})
			}
			return s.skip()
		})
	})
	if err != nil {
		return receipts, err
	}
	if received != uint64(len(receipts)) {
		return receipts, fmt.Errorf("%w: %d events received and %d receipts", ErrAnswer, received, len(receipts))
	}
	return receipts, nil
}

// Record decodes a stored event.
func (d *Decoder) Record(text []byte) (oncelog.Record, error) {
	var r oncelog.Record
	err := d.read(text, func() error {
		return d.object(func(name []byte) error { return d.recordMember(&r, name) })
	})
	if err != nil {
		return r, err
	}
	if r.ID == 0 || r.Validate() != nil {
		return r, fmt.Errorf("%w: an event without all its fields", ErrAnswer)
	}
	return r, nil
}

func (d *Decoder) recordMember(r *oncelog.Record, name []byte) (err error) {
	s := &d.scan
	switch string(name) {
	case "id":
		r.ID, err = s.uint()
	case "topic":
		r.Topic, err = d.stringValue()
	case "event_id":
		r.EventID, err = d.stringValue()
	case "source":
		r.Source, err = d.stringValue()
	case "timestamp":
		r.Timestamp, err = d.timeValue()
	case "processed_at":
		r.ProcessedAt, err = d.timeValue()
	case "payload":
		r.Payload, err = s.compact()
	default:
		err = s.skip()
	}
	return err
}

func (d *Decoder) receipt(r *oncelog.Receipt) error {
	err := d.object(func(name []byte) (err error) {
		s := &d.scan
		switch string(name) {
		case "status":
			r.Status, err = d.status()
		case "topic":
			r.Topic, err = d.stringValue()
		case "event_id":
			r.EventID, err = d.stringValue()
		case "id":
			r.ID, err = s.uint()
		case "conflict":
			r.Conflict = s.peek() == 't'
			err = s.skip()
		case "erased":
			r.Erased = s.peek() == 't'
			err = s.skip()
		default:
			err = d.limitMember(r, name)
		}
		return err
	})
	if err != nil {
		return err
	}
	if r.Status == 0 || r.ID == 0 && r.Status != oncelog.Refused {
		return fmt.Errorf("%w: a receipt without a status or an id", ErrAnswer)
	}
	return nil
}

// limitMember decodes a member that [appendLimitMembers] appends, and skips any other.
func (d *Decoder) limitMember(r *oncelog.Receipt, name []byte) (err error) {
	s := &d.scan
	switch string(name) {
	case "meter":
		r.Meter, err = d.stringValue()
	case "meter_removed":
		r.MeterRemoved = s.peek() == 't'
		err = s.skip()
	case "window_expired":
		r.WindowExpired = s.peek() == 't'
		err = s.skip()
	case "refused_earlier":
		r.RefusedEarlier = s.peek() == 't'
		err = s.skip()
	case "totals":
		r.Totals, err = d.meterTotals()
	case "left":
		r.Left, err = d.meterTotals()
	case "balances":
		r.Balances, err = d.meterTotals()
	case "resets":
		r.Resets, err = d.windowEnd()
	case "window_ends":
		r.WindowEnds, err = d.meterTimes()
	case "retry_at":
		r.RetryAt, err = d.windowEnd()
	default:
		err = s.skip()
	}
	return err
}

func (d *Decoder) status() (oncelog.Status, error) {
	word, err := d.stringValue()
	if err != nil {
		return 0, err
	}
	for _, s := range [...]oncelog.Status{oncelog.Stored, oncelog.Duplicate, oncelog.Refused} {
		if word == s.String() {
			return s, nil
		}
	}
	return 0, fmt.Errorf("%w: the status %q", ErrAnswer, clip([]byte(word)))
}

// object reads an object and calls member for each of its members.
func (d *Decoder) object(member func(name []byte) error) error {
	if d.scan.peek() != '{' {
		return d.scan.unexpected("an object")
	}
	return d.scan.members(member)
}

func (d *Decoder) array(element func() error) error {
	if d.scan.peek() != '[' {
		return d.scan.unexpected("an array")
	}
	return d.scan.elements(element)
}

func (d *Decoder) stringValue() (string, error) {
	if d.scan.peek() != '"' {
		return "", d.scan.unexpected("a string")
	}
	return d.scan.string()
}

func (d *Decoder) timeValue() (time.Time, error) {
	before := len(d.scan.out)
	text, err := d.stringValue()
	if err != nil {
		return time.Time{}, err
	}
	t, err := oncelog.ParseTimestamp(text)
	d.scan.out = d.scan.out[:before]
	if err != nil {
		return time.Time{}, fmt.Errorf("%w: a time %w", ErrAnswer, err)
	}
	return t, nil
}

// windowEnd reads a time or null. Unlike a timestamp, a window can end after [oncelog.MaxYear].
func (d *Decoder) windowEnd() (time.Time, error) {
	if d.scan.peek() == 'n' {
		return time.Time{}, d.scan.skip()
	}
	text, err := d.stringValue()
	if err != nil {
		return time.Time{}, err
	}
	t, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		return time.Time{}, fmt.Errorf("%w: the time %q", ErrAnswer, clip([]byte(text)))
	}
	return t.UTC(), nil
}

// meterTimes keeps the times as text, because most callers never ask for them.
func (d *Decoder) meterTimes() (oncelog.MeterTimes, error) {
	texts, err := d.meterTotals()
	return oncelog.MeterTimes(texts), err
}

// uint reads a whole number.
func (s *scanner) uint() (uint64, error) {
	at := s.pos
	if err := s.number(); err != nil {
		return 0, err
	}
	n, err := strconv.ParseUint(string(s.text[at:s.pos]), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrAnswer, err)
	}
	return n, nil
}
