package oncelog

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Use [errors.Is] to check for these errors.
var (
	// ErrInvalid means that an event or another request is well-formed but invalid. Nothing was
	// stored. The error is a [*ValidationError].
	ErrInvalid = errors.New("not an event")
	// ErrTooLarge means that a payload, a batch or a request body exceeds its limit. Nothing was
	// stored.
	ErrTooLarge = errors.New("over the size limit")
	// ErrNotFound means that the requested event, node or path doesn't exist.
	ErrNotFound = errors.New("not found")
	// ErrQueueFull means that too many events are waiting on the node, or more than it can store in
	// time. Nothing was stored: retry later. If the error is a [*QueueFullError], it contains the
	// delay.
	ErrQueueFull = errors.New("the node's queue is full")
	// ErrNotApplied means that no majority accepted the events in time. They aren't stored, and
	// won't be.
	ErrNotApplied = errors.New("not applied: no quorum within the deadline")
	// ErrOutcomeUnknown means that the events may or may not be stored. It's always safe to publish
	// them again. After any other call, check whether it took effect before you repeat it.
	ErrOutcomeUnknown = errors.New("outcome unknown: no answer from a quorum within the deadline")
	// ErrUnavailable means that a read or an operation on the cluster didn't find a majority or a
	// leader in time.
	ErrUnavailable = errors.New("no quorum within the deadline")
	// ErrRefused means that an operation on the cluster isn't safe at the moment. It changed
	// nothing.
	ErrRefused = errors.New("refused")
	// ErrUnauthorized means that the request didn't contain a valid token.
	ErrUnauthorized = errors.New("unauthorized")
	// ErrForbidden means that the token doesn't allow the request.
	ErrForbidden = errors.New("forbidden")
	// ErrConflict means that the log already contains an event with the same key and another
	// payload. The error is a [*ConflictError].
	ErrConflict = errors.New("another payload is stored")
	// ErrCursorAhead means that a read should start after an event that the log doesn't have. The
	// position belongs to another log, or to this log before it was restored. If the error is a
	// [*CursorAheadError], it contains the position where the reader can continue.
	ErrCursorAhead = errors.New("the cursor is ahead of the log")
	// ErrTrimmed means that retention removed some of the events. The error is a [*TrimmedError],
	// unless it's also an [ErrUnexpectedCount].
	ErrTrimmed = errors.New("removed by retention")
	// ErrInvalidQuery means that a condition, a field or another part of a [Query] or an
	// [Aggregation] is invalid.
	ErrInvalidQuery = errors.New("invalid query")
	// ErrTooManyGroups means that an aggregation needs more memory than a node has for all of them, or
	// has more rows than [MaxRowsWithEmpty].
	ErrTooManyGroups = errors.New("too many groups")
	// ErrUnexpectedCount means that the number of matching events isn't [Aggregation.Expect]. If
	// retention has removed events of the selected topics, the error is also an [ErrTrimmed].
	ErrUnexpectedCount = errors.New("unexpected number of events")
	// ErrDiskFull means that the disk is nearly full. You can still read events, but not publish
	// any.
	ErrDiskFull = errors.New("the disk is nearly full")
	// ErrCorrupt means that stored data is corrupted.
	ErrCorrupt = errors.New("corrupt data")
	// ErrClosed means that the node or the object was closed.
	ErrClosed = errors.New("closed")
)

// FieldError describes what is wrong with one field.
type FieldError struct {
	// Pointer is a JSON pointer to the field (RFC 6901), such as "/3/event_id". It's "" if the
	// error concerns the whole text.
	Pointer string `json:"pointer"`
	// Detail continues the sentence that starts with the pointer, such as "must not be empty".
	Detail string `json:"detail"`
	// Code is [FieldTooOld] or "". Later versions may add codes.
	Code string `json:"code,omitzero"`
}

// FieldTooOld is the [FieldError.Code] of a timestamp that is too old to check for duplicates; see [RetentionRule.KeepKeys].
const FieldTooOld = "too_old"

// ValidationError lists the errors of all fields. It matches [ErrInvalid].
type ValidationError struct {
	Fields []FieldError
	// What names the invalid object, such as "token". It's empty for events.
	What string
	// Check is [FailedSchema], [FailedLimits], [FailedGrant] or [FailedUsage] if well-formed events have failed that check.
	// Otherwise, it's "". It's also "" in a client, because responses don't contain it.
	Check string
}

// These are the values of [ValidationError.Check].
const (
	FailedSchema = "schema"
	FailedLimits = "limits"
	FailedGrant  = "grant"
	FailedUsage  = "usage"
)

// Error describes the first three errors.
func (e *ValidationError) Error() string {
	const shown = 3
	parts := make([]string, 0, shown+1)
	for i, f := range e.Fields {
		if i == shown {
			parts = append(parts, "…")
			break
		}
		parts = append(parts, strings.TrimPrefix(f.Pointer+" "+f.Detail, " "))
	}
	text := ErrInvalid.Error()
	if e.What != "" {
		text = "not a valid " + e.What
	}
	return text + ": " + strings.Join(parts, "; ")
}

// Is makes a ValidationError match [ErrInvalid].
func (e *ValidationError) Is(target error) bool { return target == ErrInvalid }

// faults collects what is wrong with the fields of an object.
type faults []FieldError

// add adds a fault, unless detail is "".
func (f *faults) add(pointer, detail string) {
	if detail != "" {
		*f = append(*f, FieldError{Pointer: pointer, Detail: detail})
	}
}

// check adds a fault, unless the field is good.
func (f *faults) check(good bool, pointer, format string, args ...any) {
	if !good {
		f.add(pointer, fmt.Sprintf(format, args...))
	}
}

// err returns a [*ValidationError] about the object that what names, or nil if there are no faults.
func (f faults) err(what string) error {
	if len(f) == 0 {
		return nil
	}
	return &ValidationError{Fields: f, What: what}
}

// QueueFullError is an [ErrQueueFull] that contains a delay. After RetryAfter, the node will
// probably accept events again.
type QueueFullError struct{ RetryAfter time.Duration }

// Error returns the text of [ErrQueueFull].
func (e *QueueFullError) Error() string { return ErrQueueFull.Error() }

// Is makes a QueueFullError match [ErrQueueFull].
func (e *QueueFullError) Is(target error) bool { return target == ErrQueueFull }

// ConflictError means that an event wasn't stored, because the log has another payload for its key.
// It matches [ErrConflict].
type ConflictError struct {
	Key
	// ID is the position of the stored event.
	ID uint64
}

// Error names the key and the position of the stored event.
func (e *ConflictError) Error() string {
	return fmt.Sprintf("%v for the event_id %q of the topic %q: see event %d", ErrConflict, e.EventID, e.Topic, e.ID)
}

// Is makes a ConflictError match [ErrConflict].
func (e *ConflictError) Is(target error) bool { return target == ErrConflict }

// CursorAheadError means that a reader has read events that the log doesn't contain. It matches
// [ErrCursorAhead].
type CursorAheadError struct {
	// Last is the last event that the log and the reader have in common. To miss nothing, continue
	// after it, with [Query.Log] set to Log. You may then read some events a second time, at other
	// positions. Recognize them by their topic and event_id.
	Last uint64
	// Log is the log's id, or "" if the node is too old to send it.
	Log string
}

// Error returns the position from which the reader can continue.
func (e *CursorAheadError) Error() string {
	return fmt.Sprintf("%v: continue after event %d", ErrCursorAhead, e.Last)
}

// Is makes a CursorAheadError match [ErrCursorAhead].
func (e *CursorAheadError) Is(target error) bool { return target == ErrCursorAhead }

// TrimmedError means that retention removed events before the reader read them. It matches
// [ErrTrimmed].
type TrimmedError struct {
	// From is the first event that may be missing. Starting with First, none is missing. To read
	// the remaining events, set [Query.Whole] to First. To accept later removals too, set [Query.Partial].
	From, First uint64
	// Rest is the query for the remaining events that weren't read yet. Only the Go client sets it.
	Rest *Query
	// KeyHorizon is set if the query's event_id is unknown, but may have expired. The error then doesn't prove that
	// the event was ever stored. See [TopicStats.KeyHorizon].
	KeyHorizon time.Time
}

// Error names the range of the missing events.
func (e *TrimmedError) Error() string {
	if !e.KeyHorizon.IsZero() {
		return fmt.Sprintf("the event_id is unknown, but keys have expired, so the event may have been stored if it's dated %s or earlier",
			e.KeyHorizon.Format(time.RFC3339Nano))
	}
	return fmt.Sprintf("%v: events from %d on are missing; from %d on, none is", ErrTrimmed, e.From, e.First)
}

// Is makes a TrimmedError match [ErrTrimmed].
func (e *TrimmedError) Is(target error) bool { return target == ErrTrimmed }

// UnfinishedError means that a query with conditions or searches reached its deadline before all
// events were examined. It matches its cause.
type UnfinishedError struct {
	// Reached is the last event that was examined, in the query's order. All matches up to it were
	// returned. To continue, use its ID as the query's After or Before, or all of it as From if the
	// query sorts by timestamp. It's always beyond where the query began.
	Reached Moment
	// Cause is the reason why the context ended.
	Cause error
}

// Error returns the text of the cause.
func (e *UnfinishedError) Error() string { return e.Cause.Error() }

// Unwrap returns the cause.
func (e *UnfinishedError) Unwrap() error { return e.Cause }
