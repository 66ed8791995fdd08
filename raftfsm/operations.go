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

// OperationCode is the kind of an operation. A node stops at a code that it doesn't know.
type OperationCode uint8

// Operations on durable consumers have no Subject. Package consumer defines their arguments.
const (
	PutConsumer OperationCode = 1 + iota
	DeleteConsumer
	TakeLanes
	AckClaim
	SeekConsumer
)

const (
	// SetRetention sets or removes a retention rule, see [NewRetention].
	SetRetention OperationCode = 6
	// TrimTopic removes the oldest events of the topic Subject, see [NewTrim]. The code also
	// carries time checkpoints, see [NewTimeCheckpoint].
	TrimTopic OperationCode = 7
	// PutToken adds or replaces the token Subject. Argument is the token's data, which has up to
	// [MaxTokenBytes].
	PutToken OperationCode = 8
	// RemoveToken removes the token Subject if it exists.
	RemoveToken OperationCode = 9
	// SkipClaims makes the claim numbers jump ahead, see [FSM.RepeatsClaims].
	SkipClaims OperationCode = 10
	// SetSchema sets or removes the schema of a topic, see [NewSchema].
	SetSchema OperationCode = 11
	// EraseEvents erases events, see [NewErasure].
	EraseEvents OperationCode = 12
	// CreateMeter creates a meter, see [NewCreateMeter].
	CreateMeter OperationCode = 13
	// RemoveMeter removes the meter Subject, unless it's protected.
	RemoveMeter OperationCode = 14
	// ForgetRows removes rows of the meter Subject, see [NewForgetRows].
	ForgetRows OperationCode = 15
	// BackfillMeter makes the meter Subject count earlier events, see [NewBackfillMeter].
	BackfillMeter OperationCode = 16
	// ExpireHolds only brings the log's own time into the log, see [NewExpireHolds].
	ExpireHolds OperationCode = 17
	// SetKeep sets how long the meter Subject keeps its rows, see [NewSetKeep].
	SetKeep OperationCode = 18
	// AdvanceHorizon hides old rows of the meter Subject, see [NewAdvanceHorizon].
	AdvanceHorizon OperationCode = 19
	// RemoveRows removes hidden rows of the meter Subject, see [NewRemoveRows].
	RemoveRows OperationCode = 20
	// ChangeEra ends, surveys or drops an era of a topic's keys, see [FSM.PlanEras].
	ChangeEra OperationCode = 21
	// SetThresholds sets or removes the thresholds of the meter Subject, see [NewSetThresholds].
	SetThresholds OperationCode = 22
	// SetNewRules is SetThresholds for a balance that gets the new rules, see [NewSetNewRules].
	SetNewRules OperationCode = 23
	// ChangeMeter changes or protects the meter Subject, see [NewChangeMeter].
	ChangeMeter OperationCode = 24
	// PauseConsumer pauses or resumes a durable consumer, see [NewPauseConsumer].
	PauseConsumer OperationCode = 25
	// RetryLetters gives dead letters back to the workers, see [NewRetryLetters].
	RetryLetters OperationCode = 26
)

// declaration contains everything that the codec and the state machine know about an operation.
type declaration struct {
	// kind is the earliest kind of command that can contain the operation.
	kind Kind
	// check returns an error if the argument is malformed. It runs whenever a command is decoded.
	check func(*Operation) error
	// apply applies an operation that check has accepted.
	apply func(*draft, *Operation)
	// hasResult means that apply sets the draft's result, which the proposer then receives.
	hasResult bool
}

// declarations declares each operation. A new one needs a code above, and a row here.
var declarations = map[OperationCode]declaration{
	PutConsumer:    {KindConsumers, checkOnConsumers, (*draft).applyOnConsumers, true},
	DeleteConsumer: {KindConsumers, checkOnConsumers, (*draft).applyOnConsumers, true},
	TakeLanes:      {KindConsumers, checkOnConsumers, (*draft).applyOnConsumers, true},
	AckClaim:       {KindConsumers, checkOnConsumers, (*draft).applyOnConsumers, true},
	SeekConsumer:   {KindConsumers, checkOnConsumers, (*draft).applyOnConsumers, true},
	SetRetention:   {KindMixed, checkRule, (*draft).applyRule, false},
	TrimTopic:      {KindMixed, hasLength(trimBytes, trimBytes), (*draft).applyTrim, false},
	PutToken:       {KindMixed, hasLength(1, MaxTokenBytes), (*draft).putToken, false},
	RemoveToken:    {KindMixed, hasLength(0, 0), (*draft).removeToken, false},
	SkipClaims:     {KindRetries, checkOnConsumers, (*draft).applyOnConsumers, true},
	SetSchema:      {KindSchemas, checkSchema, (*draft).applySchema, false},
	EraseEvents:    {KindErasures, checkErasure, (*draft).applyErasure, true},
	CreateMeter:    {KindMeters, checkMeter, (*draft).createMeter, true},
	RemoveMeter:    {KindMeters, hasLength(0, 0), (*draft).removeMeter, false},
	ForgetRows:     {KindMeters, checkForgetRows, (*draft).forgetRows, false},
	BackfillMeter:  {KindMeters, hasLength(backfillBytes, backfillBytes), (*draft).backfillMeter, false},
	ExpireHolds:    {KindHolds, hasLength(0, 0), func(*draft, *Operation) {}, false},
	SetKeep:        {KindFunctions, checkKeep, (*draft).setKeep, false},
	AdvanceHorizon: {KindFunctions, hasLength(horizonBytes, horizonBytes), (*draft).advanceHorizon, false},
	RemoveRows:     {KindFunctions, hasLength(1, MaxCommandBytes), (*draft).removeRows, false},
	ChangeEra:      {KindEras, checkEraChange, (*draft).changeEra, false},
	SetThresholds:  {KindThresholds, checkThresholds, (*draft).setThresholds, false},
	SetNewRules:    {KindNoticeRules, checkThresholds, (*draft).setThresholds, false},
	ChangeMeter:    {KindChanges, checkMeterChange, (*draft).changeMeter, false},
	PauseConsumer:  {KindJobs, checkOnConsumers, (*draft).applyOnConsumers, true},
	RetryLetters:   {KindJobs, checkOnConsumers, (*draft).applyOnConsumers, true},
}

// timeCheckpointDeclaration declares an operation without a code of its own, see [timeSubject].
var timeCheckpointDeclaration = declaration{KindMixed, hasLength(trimBytes, trimBytes), (*draft).recordTime, false}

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

func (o Operation) hasResult() bool { return o.declaration().hasResult }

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
		if !d.hasNoEffect && !o.isHousekeeping() {
			used = max(used, o.Kind())
		}
	}
	d.raiseVersion(used, &d.step)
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
