package raftfsm

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// The store's metadata contains durable consumers under these names. metaConsumer is followed by
// the consumer's name. metaDeadLetter and metaFailing are followed by the consumer's name, a slash
// and the event's position as 16 hexadecimal digits.
const (
	metaConsumerClock = "consumers"
	metaConsumer      = "consumer/"
	metaDeadLetter    = "dead/"
	metaFailing       = "failing/"
)

// NewPutConsumer returns the operation that creates a consumer or changes its settings.
func NewPutConsumer(p consumer.Put) Operation {
	return Operation{Code: PutConsumer, Argument: p.Encode(), kind: kindOfPut(&p)}
}

// NewDeleteConsumer returns the operation that removes a consumer or a dead letter, or skips a
// failing event.
func NewDeleteConsumer(d consumer.Delete) Operation {
	return Operation{Code: DeleteConsumer, Argument: d.Encode()}
}

// NewTakeLanes returns the operation that claims lanes.
func NewTakeLanes(t consumer.Take) Operation {
	return Operation{Code: TakeLanes, Argument: t.Encode(), kind: kindOfTake(&t)}
}

// NewAckClaim returns the operation that reports a worker's progress with its claim.
func NewAckClaim(a consumer.Ack) Operation {
	return Operation{Code: AckClaim, Argument: a.Encode(), kind: kindOfAck(&a)}
}

// NewPauseConsumer returns the operation that pauses or resumes a consumer.
func NewPauseConsumer(p consumer.Pause) Operation {
	return Operation{Code: PauseConsumer, Argument: p.Encode()}
}

// NewRetryLetters returns the operation that gives dead letters back to the workers.
func NewRetryLetters(r consumer.Retry) Operation {
	return Operation{Code: RetryLetters, Argument: r.Encode()}
}

// NewWakeEvents returns the operation that gives postponed events back to the workers.
func NewWakeEvents(w consumer.Wake) Operation {
	return Operation{Code: WakeEvents, Argument: w.Encode()}
}

// NewClearReasons returns the operation that replaces the reasons of a consumer's failures.
func NewClearReasons(c consumer.Clear) Operation {
	return Operation{Code: ClearReasons, Argument: c.Encode()}
}

// kindOfAck is like kindOfPut.
func kindOfAck(a *consumer.Ack) Kind {
	if a.Postpones() {
		return KindPostponed
	}
	if slices.ContainsFunc(a.Steps, func(s consumer.Step) bool { return s.Aside }) {
		return KindJobs
	}
	return 0
}

// NewSeekConsumer returns the operation that moves a consumer.
func NewSeekConsumer(s consumer.Seek) Operation {
	return Operation{Code: SeekConsumer, Argument: s.Encode()}
}

// NewSkipClaims returns the operation that makes the claim numbers jump ahead.
func NewSkipClaims() Operation { return Operation{Code: SkipClaims} }

// kindOfPut returns the kind of command that the fields of p need, or 0 if any kind will do.
func kindOfPut(p *consumer.Put) Kind {
	switch {
	case p.Settings.Delay != 0:
		return KindJobs
	case p.Settings.Where != nil:
		return KindFilters
	case p.IsNew():
		return KindRetries
	}
	return 0
}

// kindOfTake is like kindOfPut.
func kindOfTake(t *consumer.Take) Kind {
	if t.NeedsShelves() {
		return KindPostponed
	}
	if t.IsNew() {
		return KindRetries
	}
	return 0
}

// decodes returns the check of an operation on consumers. kindOf is nil unless some arguments need a later kind.
func decodes[T any](decode func([]byte) (T, error), kindOf func(*T) Kind) func(*Operation) error {
	return func(o *Operation) error {
		argument, err := decode(o.Argument)
		if err != nil {
			return fmt.Errorf("operation %d on a consumer: %w", o.Code, err)
		}
		if kindOf != nil {
			o.kind = kindOf(&argument)
		}
		return nil
	}
}

// onConsumers returns the function that applies an operation on consumers.
func onConsumers[T any](decode func([]byte) (T, error), apply func(*consumer.Change, *T) (uint64, error)) func(*draft, *Operation) {
	return func(d *draft, o *Operation) {
		argument, _ := decode(o.Argument) // check has accepted it
		d.applyOnConsumers(func(c *consumer.Change) (uint64, error) { return apply(c, &argument) })
	}
}

func (d *draft) skipClaims(*Operation) {
	d.applyOnConsumers((*consumer.Change).Skip)
	d.repeatsClaims = false
}

func (d *draft) applyOnConsumers(apply func(*consumer.Change) (uint64, error)) {
	change := d.changeConsumers()
	if d.err == nil {
		d.result, d.err = apply(change)
	}
	d.consumers = change.State
}

// changeConsumers returns the change that all operations of the batch share.
func (d *draft) changeConsumers() *consumer.Change {
	if d.consumerChange == nil {
		d.consumerChange = d.consumers.Change(d.clock)
		d.consumerChange.IsErased = d.erased.Has
		d.consumerChanges = append(d.consumerChanges, d.consumerChange)
	}
	return d.consumerChange
}

// saveConsumers makes the next transaction write the consumers that have changed.
func (m *machine) saveConsumers() {
	if len(m.consumerChanges) == 0 {
		return
	}
	m.change(metaConsumerClock, m.consumers.EncodeClock())
	changed := make(map[string]bool)
	for _, c := range m.consumerChanges {
		for _, l := range c.Letters {
			name := eventName(metaDeadLetter, l.Consumer, l.ID)
			m.change(name, nil)
			if !l.Removed {
				m.change(name, l.Encode())
			}
		}
		for _, t := range c.Troubles {
			name := eventName(metaFailing, t.Consumer, t.ID)
			m.change(name, nil)
			if !t.Over {
				m.change(name, t.Encode())
			}
		}
		for _, name := range append(c.Changed, c.Removed...) {
			changed[name] = true
		}
	}
	for name := range changed { // each consumer has its own key, so the order doesn't matter
		m.change(metaConsumer+name, nil)
		if c := m.consumers.Find(name); c != nil {
			m.change(metaConsumer+name, c.Encode())
		}
	}
}

// OnConsumers sets a function that the state machine calls after each change to consumers. names
// contains the changed consumers, or is nil if all may have changed. The function must not block
// the state machine.
func (f *FSM) OnConsumers(changed func(names []string)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.onConsumers = changed
}

// tellConsumers reports the consumers that have changed since the last call.
func (f *FSM) tellConsumers() {
	if len(f.consumerChanges) == 0 {
		return
	}
	var names []string
	for _, c := range f.consumerChanges {
		names = append(append(names, c.Changed...), c.Removed...)
	}
	f.consumerChanges = nil
	if f.onConsumers != nil {
		f.onConsumers(names)
	}
}

// eventName returns the metadata name of a consumer's event. kind is metaDeadLetter or metaFailing.
func eventName(kind, name string, id uint64) string {
	return fmt.Sprintf("%s%s/%016x", kind, name, id)
}

// parseEventName returns the consumer and the event that a metadata name belongs to.
func parseEventName(kind, name string) (of string, id uint64, err error) {
	of, digits, _ := strings.Cut(strings.TrimPrefix(name, kind), "/")
	id, err = strconv.ParseUint(digits, 16, 64)
	if err != nil {
		return of, id, err
	}
	if eventName(kind, of, id) != name {
		return of, id, errors.New("no name of a consumer's event")
	}
	return of, id, nil
}

// decodeFailing decodes the stored data of a failing event.
func decodeFailing(name string, value []byte) (t consumer.Trouble, err error) {
	of, id, err := parseEventName(metaFailing, name)
	if err != nil {
		return t, err
	}
	return consumer.DecodeTrouble(of, id, value)
}

// Consumers returns the durable consumers at the applied index.
func (f *FSM) Consumers() consumer.State { return f.shown.Load().consumers }

// DeadLetter returns the details of a consumer's dead letter.
func (f *FSM) DeadLetter(name string, id uint64) (l consumer.Letter, found bool, err error) {
	return ofEvent(f, metaDeadLetter, name, id, consumer.DecodeLetter)
}

// Failing returns the details of an event that a consumer is retrying.
func (f *FSM) Failing(name string, id uint64) (t consumer.Trouble, found bool, err error) {
	return ofEvent(f, metaFailing, name, id, consumer.DecodeTrouble)
}

// ofEvent returns the stored details of a consumer's event.
func ofEvent[T any](
	f *FSM, kind, name string, id uint64, decode func(string, uint64, []byte) (T, error),
) (known T, found bool, err error) {
	data, err := f.store.Meta(eventName(kind, name, id))
	if err != nil || data == nil {
		return known, false, err
	}
	if known, err = decode(name, id, data); err != nil {
		return known, false, corruptMeta(eventName(kind, name, id), err)
	}
	return known, true, nil
}
