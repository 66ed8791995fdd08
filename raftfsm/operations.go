package raftfsm

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Operation changes a part of the replicated state other than the events.
type Operation struct {
	Code OperationCode
	// Subject is the id of the token, topic or meter that the operation changes.
	Subject uint32
	// Argument depends on Code.
	Argument []byte
	// kind is set if Argument needs a later kind of command than Code does.
	kind Kind
}

// hasLength returns a check that accepts any argument with a length in a range.
func hasLength(least, most int) func(*Operation) error {
	return func(o *Operation) error {
		if size := len(o.Argument); size < least || size > most {
			return o.malformed()
		}
		return nil
	}
}

func (o *Operation) malformed() error {
	return fmt.Errorf("operation %d with an argument of %d bytes", o.Code, len(o.Argument))
}

// check returns an error unless the state machine can apply the operation.
func (o *Operation) check() error {
	d := o.declaration()
	if d.check == nil {
		return fmt.Errorf("unknown operation %d", o.Code)
	}
	return d.check(o)
}

// has reports whether the operation's declaration has a trait.
func (o *Operation) has(t traits) bool { return o.declaration().traits&t != 0 }

func (o Operation) hasResult() bool { return o.has(returnsResult) }

// kindOf returns the earliest kind of command that can contain the operations.
func kindOf(operations []Operation) Kind {
	kind := KindMixed
	for _, o := range operations {
		kind = max(kind, o.Kind())
	}
	return kind
}

// Kind returns the earliest kind of command that can contain the operation.
func (o *Operation) Kind() Kind { return max(o.declaration().kind, o.kind) }

// operateOnce applies the operations of a batch. If they were applied before, it recalls their
// result. operateOnce also returns the store's part of the work. The caller must apply it in log
// order: after the events of earlier batches, and before those of later ones.
func (m *machine) operateOnce(operations []Operation, status batchStatus, hasTopic func(string) bool) (BatchResult, store.Step) {
	var step store.Step
	if !status.repeated {
		number, work, err := m.operate(operations, hasTopic)
		// A session remembers one range of positions per batch. A batch of operations stores its
		// result there instead. If Count is 1, First is the number that the operations returned.
		// If Count is 0, First is the number of a rejection, or 0 for success.
		*status.ids = store.Range{First: uint64(RejectionNumber(err))}
		if err == nil && slices.ContainsFunc(operations, Operation.hasResult) {
			*status.ids = store.Range{First: number, Count: 1}
		}
		step = work
	}
	// The entry is in the Raft log even if the batch was rejected or repeated.
	if slices.ContainsFunc(operations, m.quotesErased) {
		m.requirePurge(m.erased.Erase(nil), &step)
	}
	if status.ids.Count > 0 {
		return BatchResult{Outcomes: []store.Outcome{{ID: status.ids.First}}}, step
	}
	return BatchResult{Err: Rejection(int(status.ids.First))}, step
}

// draft is the state while a batch of operations is applied. It only replaces the machine if the
// whole batch succeeds.
type draft struct {
	machine
	// hasTopic is [store.Store.HasTopic] at the operations' place in the log.
	hasTopic func(name string) bool
	// step is the store's part of the work.
	step store.Step
	// consumerChange is nil until an operation concerns the consumers.
	consumerChange *consumer.Change
	// hasNoEffect is set by an operation that succeeds, but leaves everything as it is. It then raises no version.
	hasNoEffect bool
	// result is the result of the last operation that has one, and err the first rejection.
	result uint64
	err    error
}

// reject makes the batch fail, unless an earlier operation has.
func (d *draft) reject(err error) { d.err = cmp.Or(d.err, err) }

// operate applies all operations of a batch or none. It returns the result of the last one that
// has a result.
func (m *machine) operate(operations []Operation, hasTopic func(string) bool) (result uint64, step store.Step, err error) {
	// A shallow copy is enough, because operations replace the machine's maps and slices. Only
	// changes is modified in place.
	d := draft{machine: *m, hasTopic: hasTopic}
	d.changes = maps.Clone(m.changes)
	used := KindMixed
	for i := range operations {
		o := &operations[i]
		d.hasNoEffect = false
		o.declaration().apply(&d, o)
		// Housekeeping only tends what another operation has set up.
		if !d.hasNoEffect && !o.has(housekeeping) {
			used = max(used, o.Kind())
		}
	}
	d.raiseVersion(used, &d.step)
	if d.consumerChange != nil {
		d.step.Moves = d.consumerChange.Moves
	}
	// The limits apply to the result, so a batch can replace a token in a full list. All versions
	// must give the same reason, so the order of these checks must never change.
	switch {
	case len(d.tokens) > MaxTokens:
		return 0, store.Step{}, ErrTooManyTokens
	case len(d.rules) > MaxRules:
		return 0, store.Step{}, ErrTooManyRules
	case d.err != nil:
		return 0, store.Step{}, d.err
	case len(d.schemas) > maxSchemas:
		return 0, store.Step{}, ErrTooManySchemas
	case d.erased.Len() > maxErased:
		return 0, store.Step{}, ErrTooManyErased
	}
	d.noteManualChanges(operations, m.meters)
	*m = d.machine
	return d.result, d.step, nil
}

func checkErasure(o *Operation) error {
	_, err := decodeErasure(o.Argument)
	return err
}

func (d *draft) applyErasure(o *Operation) {
	change := d.changeConsumers()
	d.result = d.erase(o.Argument, change, &d.step)
	d.consumers = change.State
}

// rejections are the errors of operations that can't be applied. Sessions store these errors, and
// nodes exchange them, by their place in this list, which starts at 1. So the order must never
// change.
var rejections = []error{
	ErrTooManyTokens, ErrTooManyRules,
	consumer.ErrTooMany, consumer.ErrUnknown, consumer.ErrFixed, consumer.ErrLost, consumer.ErrChanged,
	ErrTooManySchemas, ErrTooManyErased,
	ErrTooManyMeters, ErrMeterFixed, ErrUnknownMeter,
	ErrGrantsTaken, ErrGrantsStored, ErrGrantsExpired,
	ErrTooManyWatched, ErrNoticesAsGrants, errBadThresholds,
	ErrMeterProtected, ErrBadChange,
}

// IsRejection reports whether err means that operations weren't applied, and never will be.
func IsRejection(err error) bool { return RejectionNumber(err) > 0 }

// RejectionNumber returns the number of an error for which [IsRejection] returns true, and 0 for any
// other error.
func RejectionNumber(err error) int {
	return slices.IndexFunc(rejections, func(r error) bool { return errors.Is(err, r) }) + 1
}

// Rejection returns the error with this number, or nil if this program doesn't know it.
func Rejection(number int) error {
	if number < 1 || number > len(rejections) {
		return nil
	}
	return rejections[number-1]
}
