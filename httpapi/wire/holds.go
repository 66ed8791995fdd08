package wire

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
)

// whatHold names the request in errors.
const whatHold = "hold"

// HoldResult is the outcome of one hold of a batch: a grant, or the reason why there is none.
type HoldResult struct {
	Grant oncelog.HoldReceipt
	Err   error
}

// EventsOf returns the event of each hold.
func EventsOf(holds []oncelog.Hold) []oncelog.Event {
	events := make([]oncelog.Event, len(holds))
	for i := range holds {
		events[i] = holds[i].Event
	}
	return events
}

// AppendHold appends a hold as its holder sends it. It's like [AppendEvent].
func AppendHold(dst []byte, h *oncelog.Hold) ([]byte, error) {
	dst, err := AppendEvent(dst, &h.Event)
	if err != nil {
		return dst, err
	}
	dst = appendString(append(dst[:len(dst)-1], `,"holder":`...), h.Holder)
	if h.TTL != 0 {
		dst = appendString(append(dst, `,"ttl":`...), h.TTL.String())
	}
	return append(dst, '}'), nil
}

// Hold decodes one hold. It returns the same errors as [Decoder.Event].
func (d *Decoder) Hold(text []byte) (h oncelog.Hold, err error) {
	err = d.read(text, func() error { return d.hold(&h) })
	if err != nil {
		d.faultyTopic = h.Topic
	}
	return h, err
}

// Holds decodes an array of 1 to [oncelog.MaxBatchHolds] holds. It returns the same errors as
// [Decoder.Batch].
func (d *Decoder) Holds(text []byte) (holds []oncelog.Hold, err error) {
	_, err = d.readBatch(nil, text, "must be an array of holds", func(e *oncelog.Event) error {
		if len(holds) == oncelog.MaxBatchHolds {
			return fmt.Errorf("a batch of more than %d holds: %w", oncelog.MaxBatchHolds, oncelog.ErrTooLarge)
		}
		holds = append(holds, oncelog.Hold{})
		h := &holds[len(holds)-1]
		err := d.hold(h)
		e.Topic = h.Topic // for FaultyTopic
		return err
	})
	if err != nil {
		return holds, err
	}
	if len(holds) == 0 {
		empty := []oncelog.FieldError{{Detail: "must have at least one hold"}}
		return holds, &oncelog.ValidationError{Fields: empty, What: "batch"}
	}
	return holds, nil
}

func (d *Decoder) hold(h *oncelog.Hold) error {
	d.errors.what = whatHold
	hasHolder := false
	isObject := d.scan.peek() == '{'
	err := d.eventWith(&h.Event, func(name []byte) (known bool, err error) {
		switch string(name) {
		case "holder":
			hasHolder = true
			return true, d.holder(h)
		case "ttl":
			return true, d.ttl(h)
		}
		return false, nil
	})
	if err == nil && isObject && !hasHolder {
		d.addError("holder", "is required: choose a random text for this attempt at the work, and keep it for retries")
	}
	return err
}

func (d *Decoder) holder(h *oncelog.Hold) (err error) {
	d.member = "holder"
	if d.scan.peek() != '"' {
		d.addError(d.member, "must be a string")
		return d.scan.skip()
	}
	if h.Holder, err = d.scan.string(); err != nil {
		return err
	}
	if invalid, ok := errors.AsType[*oncelog.ValidationError](oncelog.CheckHolder(h.Holder)); ok {
		d.addError(d.member, invalid.Fields[0].Detail)
	}
	return nil
}

func (d *Decoder) ttl(h *oncelog.Hold) (err error) {
	s, text, at := &d.scan, "", d.scan.pos
	d.member = "ttl"
	if s.peek() == '"' {
		text, err = s.string()
	} else if err = s.skip(); err == nil {
		text = string(s.text[at:s.pos])
	}
	if err != nil {
		return err
	}
	if h.TTL, err = ParseTTL(text); err != nil {
		d.addError(d.member, err.Error())
	}
	return nil
}

// ParseTTL parses how long a hold lasts: a number of seconds, or a duration such as "90s".
func ParseTTL(text string) (time.Duration, error) {
	ttl, _ := time.ParseDuration(text)
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && math.Abs(seconds) <= oncelog.MaxHoldTTL.Seconds() {
		ttl = time.Duration(math.Round(seconds * float64(time.Second)))
	}
	if ttl < oncelog.MinHoldTTL || ttl > oncelog.MaxHoldTTL {
		return 0, errors.New(`must be from 1 second to 24 hours: a number of seconds, or a duration such as "90s"`)
	}
	return ttl, nil
}

// AppendGrant appends the response to a hold that was granted.
func AppendGrant(dst []byte, g *oncelog.HoldReceipt) []byte {
	dst = appendString(append(dst, `{"status":"held","topic":`...), g.Topic)
	dst = appendString(append(dst, `,"event_id":`...), g.EventID)
	dst = appendTotalsAndLeft(dst, g.Totals, g.Left)
	return append(appendWindowEnds(dst, g.WindowEnds), '}')
}

// AppendGrantWithFields is AppendGrant with the fields of the payload that the hold's meters need.
func AppendGrantWithFields(dst []byte, g *oncelog.HoldReceipt, fields []string) []byte {
	dst = AppendGrant(dst, g)
	if len(fields) == 0 {
		return dst
	}
	dst = append(dst[:len(dst)-1], `,"fields":[`...)
	for _, field := range fields {
		dst = append(appendString(dst, field), ',')
	}
	return append(dst[:len(dst)-1], "]}"...)
}

// AppendGrantOf is AppendGrant with the hold's holder and timestamp, for a caller who didn't choose them.
func AppendGrantOf(dst []byte, g *oncelog.HoldReceipt, h *oncelog.Hold) []byte {
	dst = AppendGrant(dst, g)
	dst = appendString(append(dst[:len(dst)-1], `,"holder":`...), h.Holder)
	return append(appendTime(append(dst, `,"timestamp":`...), h.Timestamp), '}')
}

// AppendHoldResults appends the response to a batch of holds. Each result is the response that its
// hold would have gotten alone: a grant, or a problem document. The grants are those of
// [AppendGrantWithFields].
func AppendHoldResults(
	dst []byte, results []HoldResult, fieldsOf func(*oncelog.HoldReceipt) []string,
) []byte {
	dst = append(dst, `{"results":[`...)
	for i := range results {
		if i > 0 {
			dst = append(dst, ',')
		}
		if r := &results[i]; r.Err == nil {
			dst = AppendGrantWithFields(dst, &r.Grant, fieldsOf(&r.Grant))
		} else {
			dst = AppendProblem(dst, new(ProblemOf(r.Err)))
		}
	}
	return append(dst, "]}"...)
}

// Grant decodes the text written by AppendGrant.
func (d *Decoder) Grant(text []byte) (g oncelog.HoldReceipt, err error) {
	var r HoldResult
	if err := d.read(text, func() error { return d.holdResult(&r) }); err != nil {
		return r.Grant, err
	}
	if r.Err != nil {
		return r.Grant, fmt.Errorf("%w: a problem in place of a grant", ErrAnswer)
	}
	return r.Grant, nil
}

// HoldResults decodes the text written by [AppendHoldResults]. The error of each result is a
// [*Problem].
func (d *Decoder) HoldResults(text []byte) (results []HoldResult, err error) {
	err = d.read(text, func() error {
		return d.object(func(name []byte) error {
			if string(name) != "results" {
				return d.scan.skip()
			}
			return d.array(func() error {
				results = append(results, HoldResult{})
				return d.holdResult(&results[len(results)-1])
			})
		})
	})
	return results, err
}

func (d *Decoder) holdResult(r *HoldResult) error {
	s, g, start, status := &d.scan, &r.Grant, d.scan.pos, ""
	err := d.object(func(name []byte) (err error) {
		switch {
		case string(name) == "status" && s.peek() == '"': // in a problem, it's a number
			status, err = d.stringValue()
		case string(name) == "topic":
			g.Topic, err = d.stringValue()
		case string(name) == "event_id":
			g.EventID, err = d.stringValue()
		case string(name) == "totals":
			g.Totals, err = d.meterTotals()
		case string(name) == "left":
			g.Left, err = d.meterTotals()
		case string(name) == "window_ends":
			g.WindowEnds, err = d.meterTimes()
		default:
			err = s.skip()
		}
		return err
	})
	if err != nil || status == "held" {
		return err
	}
	p, err := DecodeProblem(s.text[start:s.pos])
	if err != nil || p.Code == "" {
		return fmt.Errorf("%w: the result of a hold is neither a grant nor a problem", ErrAnswer)
	}
	*r = HoldResult{Err: p}
	return nil
}

// CheckRelease returns an [*oncelog.ValidationError] unless a hold can have this key and holder.
func CheckRelease(key oncelog.Key, holder string) error {
	faults := errorList{what: "release"}
	for _, err := range []error{key.Validate(), oncelog.CheckHolder(holder)} {
		if err != nil {
			faults.fields = append(faults.fields, FieldErrors(err)...)
		}
	}
	return faults.err()
}
