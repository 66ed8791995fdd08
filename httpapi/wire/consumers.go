package wire

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
)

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
	n, err := strconv.ParseUint(string(text), 10, 64)
	switch {
	case string(text) == newestText:
		n = oncelog.Newest
	case err != nil || n == oncelog.Newest:
		return errors.New(`must be the id of an event, 0 for the first event that is kept, or "last"`)
	}
	*p = position(n)
	return nil
}

// settingsDocument is the body of the request to create or change a consumer. If a field is
// missing, a new consumer gets the default, and an existing one keeps its value.
type settingsDocument struct {
	Topics oncelog.TopicPatterns `json:"topics,omitzero"`
	Source string                `json:"source,omitzero"`
	Where  []string              `json:"where,omitzero"`
	Key    string                `json:"key,omitzero"`
	Lanes  int                   `json:"lanes,omitzero"`
	After  position              `json:"after,omitzero"`
	Lease  time.Duration         `json:"lease_seconds,omitzero"`
	// MaxAttempts is 0 if there is no limit.
	MaxAttempts *int `json:"max_attempts,omitzero"`
	// Delay is 0 to remove the delay.
	Delay *time.Duration `json:"delay_seconds,omitzero"`
}

// consumerDocument is a consumer. Only lists leave out the claims.
type consumerDocument struct {
	Name             string `json:"name"`
	settingsDocument `json:",inline"`
	Done             uint64                  `json:"done"`
	Lag              uint64                  `json:"lag"`
	Oldest           *time.Time              `json:"oldest"`
	Dead             int                     `json:"dead"`
	Blocked          string                  `json:"blocked,omitzero"`
	Claims           []oncelog.ConsumerClaim `json:"claims,omitzero"`
	Failing          int                     `json:"failing"`
	Failures         []oncelog.FailingEvent  `json:"failures,omitzero"`
	Stuck            uint64                  `json:"stuck,omitzero"`
	Waiting          uint64                  `json:"waiting,omitzero"`
	Asked            *time.Time              `json:"asked_at,omitzero"`
	LagIsPartial     bool                    `json:"lag_is_partial,omitzero"`
	NextDue          time.Time               `json:"next_due_at,omitzero"`
	PausedAt         time.Time               `json:"paused_at,omitzero"`
	LastDone         time.Time               `json:"last_done_at,omitzero"`
	Selection        string                  `json:"selection,omitzero"`
	Origin           string                  `json:"origin,omitzero"`
}

type failingEvent struct {
	ID       uint64        `json:"id"`
	Topic    string        `json:"topic,omitzero"`
	EventID  string        `json:"event_id,omitzero"`
	Attempts int           `json:"attempts"`
	Reason   string        `json:"reason"`
	FailedAt time.Time     `json:"failed_at"`
	Left     time.Duration `json:"seconds_left"`
	Waiting  uint64        `json:"waiting,omitzero"`
}

type claimDocument struct {
	Claim   uint64        `json:"claim"`
	Member  string        `json:"member"`
	Lanes   []int         `json:"lanes"`
	Through uint64        `json:"through"`
	Left    time.Duration `json:"seconds_left"`
}

type deadLetterDocument struct {
	oncelog.Record
	Attempts  int       `json:"attempts"`
	Reason    string    `json:"reason"`
	GivenUpAt time.Time `json:"given_up_at"`
}

type claimRequestDocument struct {
	Member string        `json:"member"`
	Limit  int           `json:"limit,omitzero"`
	Wait   time.Duration `json:"wait,omitzero"`
	Ack    *ackDocument  `json:"ack,omitzero"`
	Dead   bool          `json:"dead,omitzero"`
	After  uint64        `json:"after,omitzero"`
	strict
}

type ackDocument struct {
	Claim   uint64            `json:"claim"`
	Through uint64            `json:"through,omitzero"`
	Events  []uint64          `json:"events,omitempty"`
	Failed  []failureDocument `json:"failed,omitempty"`
	Release bool              `json:"release,omitzero"`
	Keep    []laneNumber      `json:"keep,omitempty"`
	Member  string            `json:"member,omitzero"`
	strict
}

// laneNumber is a lane in a request. Unlike the numbers in other arrays, it can be 0.
type laneNumber int

// UnmarshalJSON implements [json.Unmarshaler].
func (l *laneNumber) UnmarshalJSON(text []byte) error {
	n, err := strconv.ParseUint(string(text), 10, 31)
	if err != nil {
		return errors.New("must be the number of a lane")
	}
	*l = laneNumber(n)
	return nil
}

type failureDocument struct {
	failureFields
	strict
}

type failureFields struct {
	ID     uint64         `json:"id"`
	Reason string         `json:"reason,omitzero"`
	Retry  *time.Duration `json:"retry_seconds,omitzero"`
	GiveUp bool           `json:"give_up,omitzero"`
}

type ackedDocument struct {
	Claim uint64        `json:"claim"`
	Left  int           `json:"left"`
	Lease time.Duration `json:"lease_seconds"`
}

type seekDocument struct {
	After *position `json:"after"`
	strict
}

// AppendConsumerSettings appends the body of the request to create or change a consumer.
func AppendConsumerSettings(dst []byte, s *oncelog.ConsumerSettings) ([]byte, error) {
	doc := newSettingsDocument(s)
	doc.After = position(s.After)
	return appendDocument(dst, &doc)
}

func newSettingsDocument(s *oncelog.ConsumerSettings) settingsDocument {
	doc := settingsDocument{
		Topics: s.Topics, Source: s.Source, Where: s.Where, Key: s.Key, Lanes: s.Lanes, Lease: s.Lease,
	}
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
	s := oncelog.ConsumerSettings{
		Topics: doc.Topics, Source: doc.Source, Where: doc.Where, Key: doc.Key,
		Lanes: doc.Lanes, After: uint64(doc.After), Lease: doc.Lease,
	}
	if doc.Delay != nil {
		s.Delay = cmp.Or(*doc.Delay, oncelog.NoDelay)
	}
	if doc.MaxAttempts != nil {
		s.MaxAttempts = cmp.Or(*doc.MaxAttempts, oncelog.NoLimit)
	}
	return s
}

// AppendConsumer appends a consumer with its claims.
func AppendConsumer(dst []byte, c *oncelog.Consumer) ([]byte, error) {
	doc := newConsumerDocument(c)
	doc.Claims = append([]oncelog.ConsumerClaim{}, c.Claims...)
	doc.Failures = append([]oncelog.FailingEvent{}, c.Failures...)
	return appendDocument(dst, &doc)
}

// AppendConsumers appends a list of consumers without their claims.
func AppendConsumers(dst []byte, consumers []oncelog.Consumer) ([]byte, error) {
	return appendDocument(dst, consumers)
}

func newConsumerDocument(c *oncelog.Consumer) consumerDocument {
	doc := consumerDocument{
		Name: c.Name, settingsDocument: newSettingsDocument(&c.ConsumerSettings),
		Done: c.Done, Lag: c.Lag, Dead: c.Dead, Blocked: c.Blocked,
		Failing: c.Failing, Stuck: c.Stuck, Waiting: c.Waiting, Selection: c.Selection, Origin: c.Origin,
		NextDue: c.NextDue.UTC(), PausedAt: c.PausedAt.UTC(), LastDone: c.LastDone.UTC(), LagIsPartial: c.LagIsPartial,
	}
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

// DecodeConsumer decodes the text written by AppendConsumer.
func DecodeConsumer(text []byte) (oncelog.Consumer, error) { return decode[oncelog.Consumer](text) }

// DecodeConsumers decodes the text written by AppendConsumers.
func DecodeConsumers(text []byte) ([]oncelog.Consumer, error) {
	return decode[[]oncelog.Consumer](text)
}

func (doc *consumerDocument) consumer() oncelog.Consumer {
	c := oncelog.Consumer{
		Name: doc.Name, Done: doc.Done, Lag: doc.Lag, Dead: doc.Dead, Blocked: doc.Blocked,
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

// AppendClaimRequest appends the body of the request for events. The time to wait is rounded up to
// whole seconds.
func AppendClaimRequest(dst []byte, r *ClaimRequest) ([]byte, error) {
	wait := (r.Wait + time.Second - 1).Truncate(time.Second)
	doc := claimRequestDocument{Member: r.Member, Limit: r.Limit, Wait: wait, Dead: r.Dead, After: r.After}
	if r.Ack != nil {
		doc.Ack = newAckDocument(r.Ack)
	}
	return appendDocument(dst, &doc)
}

// AppendAck appends the body of the request that reports the progress of a claim.
func AppendAck(dst []byte, a *Ack) ([]byte, error) {
	return appendDocument(dst, newAckDocument(a))
}

func newAckDocument(a *Ack) *ackDocument {
	doc := &ackDocument{Claim: a.Claim, Through: a.Through, Events: a.Events, Release: a.Release, Member: a.Member}
	for _, lane := range a.Keep {
		doc.Keep = append(doc.Keep, laneNumber(lane))
	}
	for _, f := range a.Failed {
		doc.Failed = append(doc.Failed, failureDocument{failureFields: failureFields(f)})
	}
	return doc
}

// AppendAcked appends the response to an ack.
func AppendAcked(dst []byte, a *Acked) ([]byte, error) {
	return appendDocument(dst, a)
}

// DecodeAcked decodes the text written by AppendAcked.
func DecodeAcked(text []byte) (Acked, error) { return decode[Acked](text) }

// AppendSeek appends the body of the request to move a consumer.
func AppendSeek(dst []byte, after uint64) ([]byte, error) {
	return appendDocument(dst, &seekDocument{After: (*position)(&after)})
}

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
	letters, err := decode[[]oncelog.DeadLetter](text)
	if err != nil {
		return letters, err
	}
	if slices.ContainsFunc(letters, func(l oncelog.DeadLetter) bool { return l.ID == 0 }) {
		return letters, fmt.Errorf("%w: a dead letter without an id", ErrAnswer)
	}
	return letters, nil
}

// ConsumerSettings decodes the body of the request to create or change a consumer, as strictly as
// events.
func (d *Decoder) ConsumerSettings(text []byte) (s oncelog.ConsumerSettings, err error) {
	var doc struct {
		settingsDocument
		strict
	}
	err = d.request("consumer", text, &doc, func() error {
		s = doc.settings()
		return s.Validate()
	})
	return s, err
}

// Seek decodes the body of the request to move a consumer, as strictly as events.
func (d *Decoder) Seek(text []byte) (after uint64, err error) {
	var doc seekDocument
	err = d.request("position", text, &doc, func() error {
		if doc.After == nil {
			d.errors.addAt("/after", "is required")
			return nil
		}
		after = uint64(*doc.After)
		return nil
	})
	return after, err
}

// ClaimRequest decodes the body of the request for events, as strictly as events.
func (d *Decoder) ClaimRequest(text []byte) (r ClaimRequest, err error) {
	var doc claimRequestDocument
	err = d.request("claim", text, &doc, func() error {
		r = ClaimRequest{Member: doc.Member, Limit: doc.Limit, Wait: doc.Wait, Dead: doc.Dead, After: doc.After}
		if doc.Ack != nil {
			r.Ack = doc.Ack.ack()
		}
		return r.Validate()
	})
	return r, err
}

// Ack decodes the body of the request that reports the progress of a claim, as strictly as events.
func (d *Decoder) Ack(text []byte) (a Ack, err error) {
	var doc ackDocument
	err = d.request("acknowledgment", text, &doc, func() error {
		a = *doc.ack()
		return a.Validate()
	})
	return a, err
}

func (doc *ackDocument) ack() *Ack {
	a := &Ack{Claim: doc.Claim, Through: doc.Through, Events: doc.Events, Release: doc.Release, Member: doc.Member}
	for _, lane := range doc.Keep {
		a.Keep = append(a.Keep, int(lane))
	}
	for _, f := range doc.Failed {
		a.Failed = append(a.Failed, Failure(f.failureFields))
	}
	return a
}

type retryDocument struct {
	IDs []uint64 `json:"ids,omitempty"`
	All bool     `json:"all,omitzero"`
	strict
}

type retriedDocument struct {
	Retried uint64 `json:"retried"`
}

// AppendRetry appends the body of the request to retry dead letters, or all of them if ids is empty.
func AppendRetry(dst []byte, ids []uint64) ([]byte, error) {
	return appendDocument(dst, &retryDocument{IDs: ids, All: len(ids) == 0})
}

// Retry decodes the text written by AppendRetry, as strictly as events.
func (d *Decoder) Retry(text []byte) ([]uint64, error) {
	var doc retryDocument
	err := d.request("request", text, &doc, func() error {
		if doc.All == (len(doc.IDs) > 0) || len(doc.IDs) > oncelog.MaxRetriedLetters {
			d.errors.addAt("/ids", `must have 1 to 1,000 ids, or be left out with "all": true`)
		}
		return nil
	})
	return doc.IDs, err
}

// AppendRetried appends the response to the request to retry dead letters.
func AppendRetried(dst []byte, n uint64) ([]byte, error) {
	return appendDocument(dst, &retriedDocument{n})
}

// DecodeRetried decodes the text written by AppendRetried.
func DecodeRetried(text []byte) (uint64, error) {
	doc, err := decode[retriedDocument](text)
	return doc.Retried, err
}
