package wire

import (
	"cmp"
	"errors"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
)

// ChangeTopicsHeader allows a request to change a consumer so that it gets fewer events. Its value must be "true".
const ChangeTopicsHeader = "Oncelog-Change-Topics"

// position is the id of an event. In JSON, [oncelog.Newest] is newestText.
type position uint64

const newestText = `"last"`

// MarshalJSON implements [json.Marshaler].
func (p position) MarshalJSON() ([]byte, error) {
	if uint64(p) == oncelog.Newest {
		return []byte(newestText), nil
	}
	return strconv.AppendUint(nil, uint64(p), 10), nil
}

// UnmarshalJSON implements [json.Unmarshaler].
func (p *position) UnmarshalJSON(text []byte) error {
	n, err := strconv.ParseUint(string(withoutZeroFraction(text)), 10, 64)
	switch {
	case string(text) == newestText:
		n = oncelog.Newest
	case err != nil || n == oncelog.Newest:
		return errors.New(`must be the id of an event, 0 for the first event that is kept, or "last"`)
	}
	*p = position(n)
	return nil
}

// settingsDocument replaces the settings with special values, which JSON spells differently. All others pass through.
type settingsDocument struct {
	oncelog.ConsumerSettings
	After position `json:"after,omitzero"`
	// Lease is only here to keep its place among the fields.
	Lease time.Duration `json:"lease_seconds,omitzero"`
	// MaxAttempts is 0 for [oncelog.NoLimit], and Delay is 0 for [oncelog.NoDelay].
	MaxAttempts *int           `json:"max_attempts,omitzero"`
	Delay       *time.Duration `json:"delay_seconds,omitzero"`
}

func newSettingsDocument(s *oncelog.ConsumerSettings) settingsDocument {
	doc := settingsDocument{ConsumerSettings: *s, After: position(s.After), Lease: s.Lease}
	if s.Delay != 0 {
		doc.Delay = new(max(s.Delay, 0))
	}
	switch s.MaxAttempts {
	case 0:
	case oncelog.NoLimit:
		doc.MaxAttempts = new(int)
	default:
		doc.MaxAttempts = &s.MaxAttempts
	}
	return doc
}

func (doc *settingsDocument) settings() oncelog.ConsumerSettings {
	s := doc.ConsumerSettings
	s.After, s.Lease = uint64(doc.After), doc.Lease
	if doc.Delay != nil {
		s.Delay = cmp.Or(*doc.Delay, oncelog.NoDelay)
	}
	if doc.MaxAttempts != nil {
		s.MaxAttempts = cmp.Or(*doc.MaxAttempts, oncelog.NoLimit)
	}
	return s
}

// consumerDocument is an [oncelog.Consumer].
type consumerDocument struct {
	Name string `json:"name"`
	settingsDocument
	Done         uint64                  `json:"done"`
	Lag          uint64                  `json:"lag"`
	Oldest       *time.Time              `json:"oldest"`
	Dead         int                     `json:"dead"`
	Postponed    uint64                  `json:"postponed,omitzero"`
	Blocked      string                  `json:"blocked,omitzero"`
	Claims       []oncelog.ConsumerClaim `json:"claims,omitzero"`
	Failing      int                     `json:"failing"`
	Failures     []oncelog.FailingEvent  `json:"failures,omitzero"`
	Stuck        uint64                  `json:"stuck,omitzero"`
	Waiting      uint64                  `json:"waiting,omitzero"`
	Asked        *time.Time              `json:"asked_at,omitzero"`
	LagIsPartial bool                    `json:"lag_is_partial,omitzero"`
	NextDue      time.Time               `json:"next_due_at,omitzero"`
	PausedAt     time.Time               `json:"paused_at,omitzero"`
	LastDone     time.Time               `json:"last_done_at,omitzero"`
	Selection    string                  `json:"selection,omitzero"`
	Origin       string                  `json:"origin,omitzero"`
}

// ConsumerDetails is a consumer with its claims and failures, which the JSON of an [oncelog.Consumer] leaves out.
type ConsumerDetails consumerDocument

// WithClaims returns the details of a consumer.
func WithClaims(c oncelog.Consumer) ConsumerDetails {
	doc := newConsumerDocument(&c)
	doc.Claims = append([]oncelog.ConsumerClaim{}, c.Claims...)
	doc.Failures = append([]oncelog.FailingEvent{}, c.Failures...)
	return ConsumerDetails(doc)
}

func newConsumerDocument(c *oncelog.Consumer) consumerDocument {
	doc := consumerDocument{
		Name: c.Name, settingsDocument: newSettingsDocument(&c.ConsumerSettings),
		Done: c.Done, Lag: c.Lag, Dead: c.Dead, Postponed: c.Postponed, Blocked: c.Blocked,
		Failing: c.Failing, Stuck: c.Stuck, Waiting: c.Waiting, Selection: c.Selection, Origin: c.Origin,
		NextDue: c.NextDue.UTC(), PausedAt: c.PausedAt.UTC(), LastDone: c.LastDone.UTC(), LagIsPartial: c.LagIsPartial,
	}
	doc.After = 0 // It only matters when the consumer is created.
	if c.Topics == nil {
		doc.Topics = oncelog.TopicPatterns{"*"}
	}
	if !c.Oldest.IsZero() {
		oldest := c.Oldest.UTC()
		doc.Oldest = &oldest
	}
	if !c.Asked.IsZero() {
		asked := c.Asked.UTC().Truncate(time.Second)
		doc.Asked = &asked
	}
	return doc
}

func (doc *consumerDocument) consumer() oncelog.Consumer {
	c := oncelog.Consumer{
		Name: doc.Name, Done: doc.Done, Lag: doc.Lag, Dead: doc.Dead, Postponed: doc.Postponed, Blocked: doc.Blocked,
		ConsumerSettings: doc.settings(), Failing: doc.Failing, Stuck: doc.Stuck, Waiting: doc.Waiting,
		Failures: doc.Failures, Selection: doc.Selection, Origin: doc.Origin, Claims: doc.Claims,
		NextDue: doc.NextDue, PausedAt: doc.PausedAt, LastDone: doc.LastDone, LagIsPartial: doc.LagIsPartial,
	}
	if doc.Asked != nil {
		c.Asked = *doc.Asked
	}
	if doc.Oldest != nil {
		c.Oldest = *doc.Oldest
	}
	return c
}

// Seek is the request to move a consumer.
type Seek struct {
	After *position `json:"after"`
}

// SeekTo returns the request to continue after a position, which may be [oncelog.Newest].
func SeekTo(after uint64) Seek { return Seek{new(position(after))} }

func (s *Seek) check(f *errorList) { f.check(s.After != nil, "/after", "is required") }

// Retry is the request to retry dead letters.
type Retry struct {
	IDs []uint64 `json:"ids,omitempty"`
	All bool     `json:"all,omitzero"`
}

func (r *Retry) check(f *errorList) {
	isValid := r.All == (len(r.IDs) == 0) && len(r.IDs) <= oncelog.MaxRetriedLetters
	f.check(isValid, "/ids", `must have 1 to 1,000 ids, or be left out with "all": true`)
}

// Removed is the response to the removal of all dead letters.
type Removed struct {
	Count uint64 `json:"removed"`
}
