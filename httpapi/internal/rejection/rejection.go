// Package rejection finds the topic and the reason of an error of publishing, for the node's list of rejections.
package rejection

import (
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Cause is what a node lists about a rejected event, in addition to its sender.
type Cause struct {
	// Topic is "" if it's unknown or invalid.
	Topic string
	// Reason is an [oncelog.Rejection.Reason].
	Reason string
}

// topicError adds a topic to an error, without changing its text.
type topicError struct {
	error
	topic string
}

func (e *topicError) Unwrap() error { return e.error }

// InTopic returns an error whose [CauseOf] has a topic, if that is valid. It returns nil for nil.
func InTopic(err error, topic string) error {
	if err == nil {
		return nil
	}
	return &topicError{err, topic}
}

// OfEvents is like [InTopic] with the topic of the first event that the error names, or else with a default topic.
func OfEvents(err error, events []oncelog.Event, topic string) error {
	if err == nil {
		return nil
	}
	if invalid, ok := errors.AsType[*oncelog.ValidationError](err); ok && len(invalid.Fields) > 0 {
		index, _, _ := strings.Cut(strings.TrimPrefix(invalid.Fields[0].Pointer, "/"), "/")
		if i, err := strconv.Atoi(index); err == nil && i >= 0 && i < len(events) {
			topic = events[i].Topic
		}
	}
	return InTopic(err, topic)
}

// Like returns err with the topic of another error.
func Like(err, other error) error {
	if known, ok := errors.AsType[*topicError](other); ok {
		return InTopic(err, known.topic)
	}
	return err
}

// Exempt marks an error that has cost its sender no event, so that it isn't a rejection.
func Exempt(err error) error { return exemptError{err} }

type exemptError struct{ error }

func (e exemptError) Unwrap() error { return e.error }

// CauseOf returns the cause of an error. It returns false unless the error is a rejection: the sender's fault, and not an
// ordinary outcome such as a limit that was reached.
func CauseOf(err error) (c Cause, ok bool) {
	p := wire.ProblemOf(err)
	isOrdinary := p.Status == http.StatusPaymentRequired || p.Status == http.StatusConflict
	if p.Status >= http.StatusInternalServerError || isOrdinary || errors.As(err, new(exemptError)) {
		return c, false
	}
	if known, ok := errors.AsType[*topicError](err); ok && IsTopic(known.topic) {
		c.Topic = known.topic
	}
	invalid, isInvalid := errors.AsType[*oncelog.ValidationError](err)
	switch {
	case isInvalid && invalid.Check != "":
		c.Reason = invalid.Check
	case p.Status == http.StatusTooManyRequests && p.Code == wire.CodeNotReady: // a rate, next to settlements
		c.Reason = string(wire.CodeRateLimited)
	default:
		c.Reason = string(p.Code)
	}
	return c, true
}

// IsTopic reports whether an event can have this topic.
func IsTopic(name string) bool {
	if name == "" { // A request can have half a million records without one, and each error takes memory.
		return false
	}
	probe := oncelog.Event{Topic: name, EventID: "x", Source: "x", Payload: []byte("{}"), Timestamp: time.Unix(0, 0)}
	return probe.Validate() == nil
}
