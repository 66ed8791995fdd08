package wire

import (
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// Code identifies a kind of problem.
type Code string

// The codes for errors of package oncelog. A server has more codes for HTTP errors.
const (
	CodeNotJSON        Code = "not_json"
	CodeInvalidEvent   Code = "invalid_event"
	CodeTooLarge       Code = "too_large"
	CodeNotFound       Code = "not_found"
	CodeQueueFull      Code = "queue_full"
	CodeRateLimited    Code = "rate_limited"
	CodeNotApplied     Code = "not_applied"
	CodeOutcomeUnknown Code = "outcome_unknown"
	CodeUnavailable    Code = "unavailable"
	CodeNotReady       Code = "not_ready"
	CodeClosed         Code = "shutting_down"
	CodeDiskFull       Code = "disk_full"
	CodeRefused        Code = "refused"
	CodeClaimLost      Code = "claim_lost"
	CodeFixed          Code = "fixed"
	CodeCursorAhead    Code = "cursor_ahead"
	CodeTrimmed        Code = "trimmed"
	CodeOverLimit      Code = "over_limit"
	CodeErased         Code = "erased"
	CodeExpired        Code = "expired"
	CodeInternal       Code = "internal"

	CodeInvalidQuery    Code = "invalid_query"
	CodeTooManyGroups   Code = "too_many_groups"
	CodeUnexpectedCount Code = "unexpected_count"

	CodeStored       Code = "stored"
	CodeHeld         Code = "held"
	CodeConflict     Code = "conflict"
	CodeTooManyHolds Code = "too_many_holds"

	CodeNoCharge       Code = "no_charge"
	CodeNegativeCharge Code = "negative_charge"
)

// The outcomes of a failed request show whether its events were stored.
const (
	OutcomeNotApplied = "not_applied"
	OutcomeUnknown    = "unknown"
)

// Problem is an error as an RFC 9457 problem document.
type Problem struct {
	Status int
	Code   Code
	Detail string
	// Instance is the id of an internal error. The node's output has the details under this id.
	Instance string
	// Errors lists the errors of an event's fields.
	Errors []oncelog.FieldError
	// Outcome is OutcomeNotApplied, OutcomeUnknown, or "" if the request itself is invalid and so
	// has changed nothing.
	Outcome string
	// Retryable reports whether the same request may succeed later. It is always safe to publish
	// the same event again.
	Retryable bool
	// LastID and Log are set for CodeCursorAhead. LastID is the last event that the log has in
	// common with the one that the client has read. Log is the log's id.
	LastID uint64
	Log    string
	// Trimmed is set for CodeTrimmed, and names the missing events.
	Trimmed *oncelog.TrimmedError
	// OverLimit is set for CodeOverLimit, and describes the refused event or hold.
	OverLimit *oncelog.OverLimitError
	// Stored is set for CodeStored, and Held for CodeHeld.
	Stored *oncelog.AlreadyStoredError
	Held   *oncelog.AlreadyHeldError
}

// ErrNotJSON means that a text is not I-JSON. Every [*SyntaxError] matches it.
var ErrNotJSON = errors.New("not I-JSON")

// Is makes a SyntaxError match [ErrNotJSON].
func (e *SyntaxError) Is(target error) bool { return target == ErrNotJSON }

// errorKind is the problem that the API returns for an error.
type errorKind struct {
	err       error
	status    int
	code      Code
	outcome   string
	retryable bool
}

// errorKinds is searched in order: the first kind that an error matches applies.
var errorKinds = []errorKind{
	{ErrNotJSON, http.StatusBadRequest, CodeNotJSON, "", false},
	{oncelog.ErrInvalidQuery, http.StatusBadRequest, CodeInvalidQuery, "", false},
	{oncelog.ErrTooManyGroups, http.StatusUnprocessableEntity, CodeTooManyGroups, "", false},
	{oncelog.ErrInvalid, http.StatusUnprocessableEntity, CodeInvalidEvent, "", false},
	{oncelog.ErrNoCharge, http.StatusUnprocessableEntity, CodeNoCharge, "", false},
	{oncelog.ErrNegativeCharge, http.StatusUnprocessableEntity, CodeNegativeCharge, "", false},
	{oncelog.ErrTooLarge, http.StatusRequestEntityTooLarge, CodeTooLarge, "", false},
	{oncelog.ErrOverLimit, http.StatusPaymentRequired, CodeOverLimit, OutcomeNotApplied, false},
	{oncelog.ErrAlreadyStored, http.StatusConflict, CodeStored, "", false},
	{oncelog.ErrAlreadyHeld, http.StatusConflict, CodeHeld, "", false},
	{oncelog.ErrOtherRows, http.StatusConflict, CodeConflict, "", false},
	{oncelog.ErrTooManyHolds, http.StatusTooManyRequests, CodeTooManyHolds, OutcomeNotApplied, true},
	{oncelog.ErrNotFound, http.StatusNotFound, CodeNotFound, "", false},
	{oncelog.ErrRefused, http.StatusConflict, CodeRefused, "", false},
	{oncelog.ErrClaimLost, http.StatusConflict, CodeClaimLost, "", false},
	{oncelog.ErrFixed, http.StatusConflict, CodeFixed, "", false},
	{oncelog.ErrCursorAhead, http.StatusConflict, CodeCursorAhead, "", false},
	{oncelog.ErrErased, http.StatusGone, CodeErased, "", false},
	{oncelog.ErrExpired, http.StatusGone, CodeExpired, "", false},
	{oncelog.ErrTrimmed, http.StatusGone, CodeTrimmed, "", false},
	{oncelog.ErrUnexpectedCount, http.StatusGone, CodeUnexpectedCount, "", false},
	{oncelog.ErrOutcomeUnknown, http.StatusServiceUnavailable, CodeOutcomeUnknown, OutcomeUnknown, true},
	{oncelog.ErrQueueFull, http.StatusTooManyRequests, CodeQueueFull, OutcomeNotApplied, true},
	{oncelog.ErrQueueFull, http.StatusTooManyRequests, CodeRateLimited, OutcomeNotApplied, true},
	{oncelog.ErrDiskFull, http.StatusInsufficientStorage, CodeDiskFull, OutcomeNotApplied, true},
	{oncelog.ErrNotApplied, http.StatusServiceUnavailable, CodeNotApplied, OutcomeNotApplied, true},
	{oncelog.ErrNotReady, http.StatusServiceUnavailable, CodeNotReady, OutcomeNotApplied, true},
	{oncelog.ErrUnavailable, http.StatusServiceUnavailable, CodeUnavailable, OutcomeNotApplied, true},
	{oncelog.ErrClosed, http.StatusServiceUnavailable, CodeClosed, OutcomeUnknown, true},
}

// errNotReady is for both kinds of nodes that aren't ready: a node without a quorum, and a node of
// a cluster whose other nodes don't all support the request.
var errNotReady = errors.Join(oncelog.ErrNotReady, oncelog.ErrUnavailable)

// errTrimmedTotals is for an aggregation that misses events. Unlike a read, it can't say which.
var errTrimmedTotals = errors.Join(oncelog.ErrTrimmed, oncelog.ErrUnexpectedCount)

// ProblemOf returns the problem document for an error. If the error is neither a [*Problem] nor
// from package oncelog, the problem is an internal error with an unknown outcome. It leaves out the
// error's text, which may contain file names and addresses.
func ProblemOf(err error) Problem {
	if p := (*Problem)(nil); errors.As(err, &p) {
		return *p
	}
	for _, k := range errorKinds {
		if !errors.Is(err, k.err) {
			continue
		}
		p := Problem{Status: k.status, Code: k.code, Detail: err.Error(), Outcome: k.outcome, Retryable: k.retryable}
		if invalid, ok := errors.AsType[*oncelog.ValidationError](err); ok {
			p.Errors = firstFaults(invalid.Fields)
		}
		if early, ok := errors.AsType[*oncelog.MeterNotReadyError](err); ok {
			p.Errors = firstFaults(early.Fields)
		}
		if broken, ok := errors.AsType[*elementError](err); ok {
			p.Errors = []oncelog.FieldError{broken.fault}
		}
		errors.As(err, &p.Trimmed)
		errors.As(err, &p.OverLimit)
		errors.As(err, &p.Stored)
		errors.As(err, &p.Held)
		if ahead := (*oncelog.CursorAheadError)(nil); errors.As(err, &ahead) {
			p.LastID, p.Log = ahead.Last, ahead.Log
		}
		return p
	}
	return Problem{
		Status: http.StatusInternalServerError, Code: CodeInternal, Retryable: true, // another node may work
		Detail: "the node failed; its output has the reason", Outcome: OutcomeUnknown,
	}
}

// firstFaults returns at most MaxFaults errors, and the entry that says that there are more, if the
// list has one. A log names every invalid event of a batch.
func firstFaults(faults []oncelog.FieldError) []oncelog.FieldError {
	if len(faults) > MaxFaults && faults[MaxFaults].Pointer != "" {
		return faults[:MaxFaults]
	}
	return faults
}

// Unwrap returns the error of package oncelog for the problem's code or status, or nil.
func (p *Problem) Unwrap() error {
	if p.Code == CodeInvalidEvent {
		what, _, _ := strings.Cut(p.Detail, ": ")
		what, named := strings.CutPrefix(what, "not a valid ")
		if !named {
			what = ""
		}
		return &oncelog.ValidationError{Fields: p.Errors, What: what}
	}
	if p.Code == CodeCursorAhead {
		return &oncelog.CursorAheadError{Last: p.LastID, Log: p.Log}
	}
	if p.Code == CodeTrimmed && p.Trimmed != nil {
		return p.Trimmed
	}
	if p.OverLimit != nil {
		return p.OverLimit
	}
	if p.Stored != nil {
		return p.Stored
	}
	if p.Held != nil {
		return p.Held
	}
	if p.Code == CodeTrimmed {
		return errTrimmedTotals
	}
	if p.Code == CodeNotReady {
		return errNotReady
	}
	for _, k := range errorKinds {
		if p.Code == k.code {
			return k.err
		}
	}
	switch p.Status {
	case http.StatusUnauthorized:
		return oncelog.ErrUnauthorized
	case http.StatusForbidden:
		return oncelog.ErrForbidden
	case http.StatusRequestEntityTooLarge:
		return oncelog.ErrTooLarge
	}
	return nil
}

// Error returns the detail, or the status and the code if there is none.
func (p *Problem) Error() string {
	if p.Detail == "" {
		return strconv.Itoa(p.Status) + " " + string(p.Code)
	}
	return p.Detail
}

// problemDocument is a [Problem] in JSON.
type problemDocument struct {
	Status int `json:"status"`
	problemMembers
}

// problemMembers are all members except the status, which has another meaning in the last line of a
// stream.
type problemMembers struct {
	Type      string               `json:"type"`
	Title     string               `json:"title"`
	Detail    string               `json:"detail"`
	Code      Code                 `json:"code"`
	Instance  string               `json:"instance,omitzero"`
	Errors    []oncelog.FieldError `json:"errors,omitzero"`
	Outcome   string               `json:"outcome,omitzero"`
	Retryable *bool                `json:"retryable,omitzero"`
	LastID    *uint64              `json:"last_id,omitzero"`
	Log       string               `json:"log,omitzero"`
	From      uint64               `json:"from,omitzero"`
	First     uint64               `json:"first_id,omitzero"`
	Horizon   time.Time            `json:"key_horizon,omitzero"`
	Topic     string               `json:"topic,omitzero"`
	EventID   string               `json:"event_id,omitzero"`
	Hold      bool                 `json:"hold,omitzero"`
	ID        uint64               `json:"id,omitzero"`
	Erased    bool                 `json:"erased,omitzero"`
	ExpiresIn time.Duration        `json:"expires_in,omitzero"`
	// Rest is an object with all other members. A refusal has those of its receipt here.
	Rest jsontext.Value `json:",embed"`
}

func (p *Problem) members() problemMembers {
	m := problemMembers{
		Type: "about:blank", Title: http.StatusText(p.Status), Detail: p.Detail, Code: p.Code, Instance: p.Instance,
		Errors: p.Errors, Outcome: p.Outcome,
	}
	if p.Outcome != "" {
		m.Retryable = &p.Retryable
	}
	if p.Code == CodeCursorAhead {
		m.LastID = &p.LastID
		m.Log = p.Log
	}
	if p.Trimmed != nil {
		m.From, m.First = p.Trimmed.From, p.Trimmed.First
		m.Horizon = p.Trimmed.KeyHorizon
	}
	if over := p.OverLimit; over != nil {
		m.setRefusal(over)
	}
	if p.Stored != nil {
		m.Topic = p.Stored.Topic
		m.EventID = p.Stored.EventID
		m.ID = p.Stored.ID
		m.Erased = p.Stored.Erased
	}
	if p.Held != nil {
		m.Topic = p.Held.Topic
		m.EventID = p.Held.EventID
		m.ExpiresIn = p.Held.ExpiresIn
	}
	return m
}

func (m *problemMembers) setRefusal(over *oncelog.OverLimitError) {
	m.Topic = over.Topic
	m.EventID = over.EventID
	m.Hold = over.Hold
	receipt := over.Receipt()
	// A refusal has at least one member, either resets or retry_at. The first comma becomes the opening brace.
	m.Rest = append(appendLimitMembers(nil, &receipt), '}')
	m.Rest[0] = '{'
}

// AppendProblem appends the problem document.
func AppendProblem(dst []byte, p *Problem) []byte {
	return appendText(dst, &problemDocument{p.Status, p.members()})
}

// AppendErrorLine appends the last result of a stream that ends early. The given line and the lines
// after it get no other result.
func AppendErrorLine(dst []byte, line int, p *Problem) []byte {
	return appendText(dst, &struct {
		Status string `json:"status"`
		Line   int    `json:"line"`
		problemMembers
	}{"error", line, p.members()})
}

// AppendInvalidLine appends the result for a line of a stream that isn't a valid event. The first
// line is 1.
func AppendInvalidLine(dst []byte, line int, faults []oncelog.FieldError) []byte {
	return appendText(dst, &struct {
		Status string               `json:"status"`
		Line   int                  `json:"line"`
		Errors []oncelog.FieldError `json:"errors"`
	}{"invalid", line, faults})
}

// DecodeProblem decodes a problem document.
func DecodeProblem(text []byte) (*Problem, error) {
	doc, err := Decode[problemDocument](text)
	if err != nil {
		return nil, err
	}
	p := &Problem{
		Status: doc.Status, Code: doc.Code, Detail: doc.Detail, Instance: doc.Instance,
		Errors: doc.Errors, Outcome: doc.Outcome, Log: doc.Log,
	}
	if doc.Retryable != nil {
		p.Retryable = *doc.Retryable
	}
	if doc.LastID != nil {
		p.LastID = *doc.LastID
	}
	if doc.First > 0 {
		p.Trimmed = &oncelog.TrimmedError{From: doc.From, First: doc.First, KeyHorizon: doc.Horizon}
	}
	switch key := (oncelog.Key{Topic: doc.Topic, EventID: doc.EventID}); doc.Code {
	case CodeOverLimit:
		p.OverLimit, err = doc.refusal(key)
	case CodeStored:
		p.Stored = &oncelog.AlreadyStoredError{Key: key, ID: doc.ID, Erased: doc.Erased}
	case CodeHeld:
		p.Held = &oncelog.AlreadyHeldError{Key: key, ExpiresIn: doc.ExpiresIn}
	default:
	}
	return p, err
}

// refusal is the inverse of setRefusal.
func (m *problemMembers) refusal(key oncelog.Key) (_ *oncelog.OverLimitError, err error) {
	receipt := oncelog.Receipt{Key: key, Status: oncelog.Refused}
	if len(m.Rest) > 0 {
		var d Decoder
		err = d.read(m.Rest, func() error {
			return d.object(func(name []byte) error { return d.limitMember(&receipt, name) })
		})
	}
	over, _ := errors.AsType[*oncelog.OverLimitError](receipt.Err())
	over.Hold = m.Hold
	return over, err
}
