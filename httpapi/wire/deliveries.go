package wire

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
)

// AppendClaimed appends the events that a worker gets.
func AppendClaimed(dst []byte, c *Claimed) []byte {
	dst = append(dst, `{"claim":`...)
	dst = strconv.AppendUint(dst, c.Claim, 10)
	if c.Claim > 0 {
		dst = append(dst, `,"lease_seconds":`...)
		dst = strconv.AppendInt(dst, int64(c.Lease/time.Second), 10)
		dst = append(dst, `,"through":`...)
		dst = strconv.AppendUint(dst, c.Through, 10)
	}
	if c.Alone != nil {
		dst = append(dst, `,"alone":`...)
		dst = strconv.AppendBool(dst, *c.Alone)
	}
	if c.Blocked != "" {
		dst = append(dst, `,"blocked":`...)
		dst = appendString(dst, c.Blocked)
	}
	dst = append(dst, `,"events":[`...)
	for i := range c.Events {
		if i > 0 {
			dst = append(dst, ',')
		}
		e := &c.Events[i]
		dst = AppendRecord(dst, &e.Record)
		dst = append(dst[:len(dst)-1], `,"lane":`...)
		dst = strconv.AppendInt(dst, int64(e.Lane), 10)
		dst = append(dst, `,"attempt":`...)
		dst = strconv.AppendInt(dst, int64(e.Attempt), 10)
		if e.Redelivered {
			dst = append(dst, `,"redelivered":true`...)
		}
		dst = append(dst, '}')
	}
	dst = append(dst, ']')
	if c.Selection != "" {
		dst = append(dst, `,"selection":`...)
		dst = appendString(dst, c.Selection)
	}
	if c.Log != "" {
		dst = append(dst, `,"log":`...)
		dst = appendString(dst, c.Log)
	}
	if c.Last > 0 {
		dst = append(dst, `,"last_id":`...)
		dst = strconv.AppendUint(dst, c.Last, 10)
	}
	return append(dst, '}')
}

// AppendDeadLetter appends a dead letter.
func AppendDeadLetter(dst []byte, l *oncelog.DeadLetter) []byte {
	if l.Topic == "" { // retention has removed the event
		dst = append(dst, `{"id":`...)
		dst = strconv.AppendUint(dst, l.ID, 10)
	} else {
		dst = AppendRecord(dst, &l.Record)
		dst = dst[:len(dst)-1]
	}
	dst = append(dst, `,"attempts":`...)
	dst = strconv.AppendInt(dst, int64(l.Attempts), 10)
	dst = append(dst, `,"reason":`...)
	dst = appendString(dst, l.Reason)
	dst = append(dst, `,"given_up_at":`...)
	dst = appendTime(dst, l.GivenUpAt)
	return append(dst, '}')
}

// Claimed decodes the text written by AppendClaimed.
func (d *Decoder) Claimed(text []byte) (c Claimed, err error) {
	s := &d.scan
	err = d.read(text, func() error {
		return d.object(func(name []byte) (err error) {
			var n uint64
			switch string(name) {
			case "claim":
				c.Claim, err = s.uint()
			case "lease_seconds":
				n, err = s.uint()
				c.Lease = time.Duration(n) * time.Second
			case "through":
				c.Through, err = s.uint()
			case "alone":
				c.Alone = new(s.peek() == 't')
				err = s.skip()
			case "blocked":
				c.Blocked, err = d.stringValue()
			case "selection":
				c.Selection, err = d.stringValue()
			case "log":
				c.Log, err = d.stringValue()
			case "last_id":
				c.Last, err = s.uint()
			case "events":
				return d.array(func() error {
					c.Events = append(c.Events, oncelog.Delivery{})
					return d.delivery(&c.Events[len(c.Events)-1])
				})
			default:
				err = s.skip()
			}
			return err
		})
	})
	for i := range c.Events {
		c.Events[i].Claim, c.Events[i].Log, c.Events[i].Last = c.Claim, c.Log, c.Last
	}
	if err != nil {
		return c, err
	}
	if (c.Claim == 0) != (len(c.Events) == 0) {
		return c, fmt.Errorf("%w: the claim %d with %d events", ErrAnswer, c.Claim, len(c.Events))
	}
	return c, nil
}

func (d *Decoder) delivery(e *oncelog.Delivery) error {
	err := d.object(func(name []byte) (err error) {
		var n uint64
		switch string(name) {
		case "lane":
			n, err = d.scan.uint()
			e.Lane = int(n)
		case "attempt":
			n, err = d.scan.uint()
			e.Attempt = int(n)
		case "redelivered":
			e.Redelivered = d.scan.peek() == 't'
			err = d.scan.skip()
		default:
			err = d.recordMember(&e.Record, name)
		}
		return err
	})
	if err != nil {
		return err
	}
	if e.ID == 0 || e.Validate() != nil {
		return fmt.Errorf("%w: an event without all its fields", ErrAnswer)
	}
	return nil
}

// DeadLetters decodes an array of texts written by AppendDeadLetter.
func (*Decoder) DeadLetters(text []byte) ([]oncelog.DeadLetter, error) {
	letters, err := Decode[[]oncelog.DeadLetter](text)
	if err != nil {
		return letters, err
	}
	if slices.ContainsFunc(letters, func(l oncelog.DeadLetter) bool { return l.ID == 0 }) {
		return letters, fmt.Errorf("%w: a dead letter without an id", ErrAnswer)
	}
	return letters, nil
}
