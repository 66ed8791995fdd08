package raftfsm

import (
	"math"

	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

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
	// WakeEvents gives postponed events back to the workers, see [NewWakeEvents].
	WakeEvents OperationCode = 27
	// ClearReasons replaces the reasons of a consumer's failures, see [NewClearReasons].
	ClearReasons OperationCode = 28
)

// declaration is all that this package needs to know about an operation. The first three fields are required.
type declaration struct {
	// kind is the earliest kind of command that can contain the operation. It also decides the store's version, see [formats].
	kind Kind
	// check returns an error if the argument is malformed, and sets the operation's own kind if the argument needs a later one.
	// It runs whenever a command is decoded, so the other functions can rely on the argument.
	check func(*Operation) error
	// apply applies the operation.
	apply  func(*draft, *Operation)
	traits traits
	// describe is for an operation that a person would have to repeat after a restore or a fence. It gets the meters before
	// the operation, and the operation's batch.
	describe func(*Operation, meter.Set, []Operation) description
	// isRoutine is for an operation that isn't housekeeping, but that a cluster sometimes proposes on its own, see [IsRoutine].
	isRoutine func(*Operation) bool
	// mayCarry is for an operation that can start a purge, see [FSM.Carries].
	mayCarry func(*machine, Operation) bool
}

// traits is a set of the constants below.
type traits uint8

const (
	// returnsResult means that apply sets the draft's result, which the proposer then receives.
	returnsResult traits = 1 << iota
	// housekeeping means that only the cluster itself proposes the operation, to tend what others have set up. It's
	// routine, and raises no version.
	housekeeping
	// keepsChecks means that the operation changes nothing that nodes check requests against, see [FSM.LastChangeForChecks].
	keepsChecks
	// destroys means that a person removes events or totals with the operation, see [LeftOutEntry.Destroys].
	destroys
	// definesMeters means that apply changes the machine's meters, which [LeftOut] must follow.
	definesMeters

	ofConsumers = returnsResult | keepsChecks
)

// declarations declares each operation. A new one needs a code above, and a row here.
var declarations = map[OperationCode]declaration{
	PutConsumer: {
		kind: KindConsumers, check: decodes(consumer.DecodePut, kindOfPut), traits: ofConsumers,
		apply: onConsumers(consumer.DecodePut, (*consumer.Change).Put),
	},
	DeleteConsumer: {
		kind: KindConsumers, check: decodes(consumer.DecodeDelete, nil), traits: ofConsumers,
		apply: onConsumers(consumer.DecodeDelete, (*consumer.Change).Delete), describe: describeDelete,
	},
	TakeLanes: {
		kind: KindConsumers, check: decodes(consumer.DecodeTake, kindOfTake), traits: ofConsumers,
		apply: onConsumers(consumer.DecodeTake, (*consumer.Change).Take),
	},
	AckClaim: {
		kind: KindConsumers, check: decodes(consumer.DecodeAck, kindOfAck), traits: ofConsumers,
		apply: onConsumers(consumer.DecodeAck, (*consumer.Change).Ack), isRoutine: isPurgeAck, mayCarry: (*machine).quotesErased,
	},
	SeekConsumer: {
		kind: KindConsumers, check: decodes(consumer.DecodeSeek, nil), traits: ofConsumers,
		apply: onConsumers(consumer.DecodeSeek, (*consumer.Change).Seek),
	},
	PauseConsumer: {
		kind: KindJobs, check: decodes(consumer.DecodePause, nil), traits: ofConsumers,
		apply: onConsumers(consumer.DecodePause, (*consumer.Change).Pause), describe: describePause,
	},
	RetryLetters: {
		kind: KindJobs, check: decodes(consumer.DecodeRetry, nil), traits: ofConsumers,
		apply: onConsumers(consumer.DecodeRetry, (*consumer.Change).Retry),
	},
	WakeEvents: {
		kind: KindPostponed, check: decodes(consumer.DecodeWake, nil), traits: ofConsumers,
		apply: onConsumers(consumer.DecodeWake, (*consumer.Change).Wake),
	},
	// It always comes with an erasure, which has the description and starts the purge.
	ClearReasons: {
		kind: KindPostponed, check: decodes(consumer.DecodeClear, nil), traits: ofConsumers,
		apply: onConsumers(consumer.DecodeClear, (*consumer.Change).Clear),
	},
	SkipClaims: {kind: KindRetries, check: hasLength(0, 0), apply: (*draft).skipClaims, traits: ofConsumers | housekeeping},

	PutToken:    {kind: KindMixed, check: hasLength(1, MaxTokenBytes), apply: (*draft).putToken, describe: describeNewToken},
	RemoveToken: {kind: KindMixed, check: hasLength(0, 0), apply: (*draft).removeToken, describe: describeRevocation},
	SetSchema:   {kind: KindSchemas, check: checkSchema, apply: (*draft).applySchema, describe: describeSchema},

	SetRetention: {kind: KindMixed, check: checkRule, apply: (*draft).applyRule, traits: destroys, describe: describeRule},
	TrimTopic: {
		kind: KindMixed, check: hasLength(trimBytes, trimBytes), apply: (*draft).applyTrim, traits: housekeeping | keepsChecks,
		describe: describeTrim,
	},
	// dropsEra finds the changes that affect checks, because they move the horizon of keys.
	ChangeEra: {kind: KindEras, check: checkEraChange, apply: (*draft).changeEra, traits: housekeeping | keepsChecks},
	EraseEvents: {
		kind: KindErasures, check: checkErasure, apply: (*draft).applyErasure, traits: returnsResult | keepsChecks | destroys,
		describe: describeErasure, isRoutine: isPurgeNote, mayCarry: erasesUnlisted,
	},

	CreateMeter: {
		kind: KindMeters, check: checkMeter, apply: (*draft).createMeter, traits: returnsResult | definesMeters,
		describe: describeNewMeter,
	},
	ChangeMeter: {kind: KindChanges, check: checkMeterChange, apply: (*draft).changeMeter, traits: definesMeters, describe: describeChange},
	RemoveMeter: {
		kind: KindMeters, check: hasLength(0, 0), apply: (*draft).removeMeter, traits: destroys | definesMeters,
		describe: describeMeterRemoval, mayCarry: erasesRefused,
	},
	ForgetRows: {
		kind: KindMeters, check: checkForgetRows, apply: (*draft).forgetRows, traits: keepsChecks | destroys,
		describe: describeForgetting, mayCarry: erasesRefused,
	},
	SetKeep: {kind: KindFunctions, check: checkKeep, apply: (*draft).setKeep, traits: destroys, describe: describeKeep},
	SetThresholds: {
		kind: KindThresholds, check: checkThresholds, apply: (*draft).setThresholds, traits: definesMeters, describe: describeThresholds,
	},
	SetNewRules: {
		kind: KindNoticeRules, check: checkThresholds, apply: (*draft).setThresholds, traits: definesMeters, describe: describeNewRules,
	},
	// The last step of a backfill affects checks, which shows in checkedFacts.
	BackfillMeter: {
		kind: KindMeters, check: hasLength(backfillBytes, backfillBytes), apply: (*draft).backfillMeter, traits: housekeeping | keepsChecks,
	},
	// This can happen every minute, and only concerns the checks of late events. So nodes compare these horizons themselves.
	AdvanceHorizon: {
		kind: KindFunctions, check: hasLength(horizonBytes, horizonBytes), apply: (*draft).advanceHorizon, traits: housekeeping | keepsChecks,
	},
	RemoveRows:  {kind: KindFunctions, check: hasLength(1, MaxCommandBytes), apply: (*draft).removeRows, traits: housekeeping | keepsChecks},
	ExpireHolds: {kind: KindHolds, check: hasLength(0, 0), apply: func(*draft, *Operation) {}, traits: housekeeping | keepsChecks},
}

// timeCheckpointDeclaration declares an operation without a code of its own, see [timeSubject].
var timeCheckpointDeclaration = declaration{
	kind: KindMixed, check: hasLength(trimBytes, trimBytes), apply: (*draft).recordTime, traits: housekeeping | keepsChecks,
}

// A TrimTopic with one of these subjects isn't a trim. No topic has these ids, so a version that doesn't know a subject
// accepts the operation and changes nothing. That's why these operations have no codes of their own.
const (
	// timeSubject marks a [timeReport].
	timeSubject = math.MaxInt32
	// kindsSubject marks an entry of the record of kinds, see [EncodeKinds].
	kindsSubject = timeSubject - 1
)

// declaration returns what an operation means. It's zero if this program doesn't know the code.
func (o *Operation) declaration() declaration {
	if o.Code == TrimTopic && o.Subject == timeSubject {
		return timeCheckpointDeclaration
	}
	return declarations[o.Code]
}
