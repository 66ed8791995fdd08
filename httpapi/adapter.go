package httpapi

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// abilities are the methods that versions up to 0.10.0 have added to the interfaces in [Config]. Another program's backend
// may have any of them. This list is closed: a new call belongs in [nodeCalls].
type abilities interface {
	Leader
	WebhookPublisher
	Unfencer
	Dismisser
	SchemaReviewer
	queryReviewer
	settlementFinder
	erasureFinder
	fieldFinder
	expiryFinder
	cutoffFinder
	keyExpirer
	consumerDefiner
	forgetter
	keepSetter
	changeApplier
	thresholdSetter
	newRulesSetter
	bookkeeper
	slowReporter
	timekeeper
	recorder
}

// adapter implements [abilities] for another program's backend. Each method calls the backend if it has the
// ability, and otherwise does what the older interfaces allow.
type adapter struct{ cfg Config }

func (a *adapter) IsLeader() bool {
	if log, ok := a.cfg.Log.(Leader); ok {
		return log.IsLeader()
	}
	return false
}

func (a *adapter) IsSlow() bool {
	log, ok := a.cfg.Log.(slowReporter)
	return ok && log.IsSlow()
}

func (a *adapter) Now() (now time.Time, isSure bool) {
	if log, ok := a.cfg.Log.(timekeeper); ok {
		return log.Now()
	}
	return time.Now(), true
}

func (a *adapter) NoteRejection(r oncelog.Rejection, isStranger bool) {
	if log, ok := a.cfg.Log.(recorder); ok {
		log.NoteRejection(r, isStranger)
	}
}

func (a *adapter) BeginQuery(by, from, path string) (end func() (wasSlow bool)) {
	if log, ok := a.cfg.Log.(recorder); ok {
		return log.BeginQuery(by, from, path)
	}
	return func() bool { return false }
}

func (a *adapter) NoteChange(c oncelog.AuditedChange) {
	if log, ok := a.cfg.Log.(recorder); ok {
		log.NoteChange(c)
	}
}

func (a *adapter) Audit(ctx context.Context) (oncelog.Audit, error) {
	if log, ok := a.cfg.Log.(recorder); ok {
		return log.Audit(ctx)
	}
	return oncelog.Audit{}, fmt.Errorf("%w: this log doesn't list changes", oncelog.ErrNotFound)
}

func (a *adapter) PublishWebhook(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	if log, ok := a.cfg.Log.(WebhookPublisher); ok {
		return log.PublishWebhook(ctx, events)
	}
	return a.cfg.Log.Publish(ctx, events)
}

func (a *adapter) Unfence(ctx context.Context, force bool) (oncelog.Unfenced, error) {
	if log, ok := a.cfg.Log.(Unfencer); ok {
		return log.Unfence(ctx, force)
	}
	return oncelog.Unfenced{}, fmt.Errorf("%w: this log can't be fenced", oncelog.ErrRefused)
}

func (a *adapter) Dismiss(ctx context.Context, ids []string) ([]oncelog.LostChange, error) {
	if log, ok := a.cfg.Log.(Dismisser); ok {
		return log.Dismiss(ctx, ids)
	}
	return nil, fmt.Errorf("%w: this log reports no lost changes", oncelog.ErrRefused)
}

func (a *adapter) SchemaWarnings(document []byte) []oncelog.Warning {
	if schemas, ok := a.cfg.Schemas.(SchemaReviewer); ok {
		return schemas.SchemaWarnings(document)
	}
	return nil
}

func (a *adapter) Review(ctx context.Context, q oncelog.Aggregation, visible oncelog.TopicPatterns) []oncelog.Warning {
	if log, ok := a.cfg.Log.(Reviewer); ok { // Review only counts if the log can also scan
		return log.Review(ctx, q, visible)
	}
	return query.Doubts(q)
}

func (a *adapter) FindSettlements(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	if log, ok := a.cfg.Log.(settlementFinder); ok {
		return log.FindSettlements(ctx, events)
	}
	return nil, nil
}

func (a *adapter) HasOpenHolds() bool {
	if log, ok := a.cfg.Log.(settlementFinder); ok {
		return log.HasOpenHolds()
	}
	return false
}

func (a *adapter) ErasedPosition(ctx context.Context, key oncelog.Key) (uint64, error) {
	if eraser, ok := a.cfg.Eraser.(erasureFinder); ok {
		return eraser.ErasedPosition(ctx, key)
	}
	return 0, oncelog.ErrNotFound
}

func (a *adapter) NeededFields(meter string) []string {
	if holds, ok := a.cfg.Holds.(fieldFinder); ok {
		return holds.NeededFields(meter)
	}
	return nil
}

func (a *adapter) Expired(token string) *access.Grant {
	if tokens, ok := a.cfg.Access.Tokens.(expiryFinder); ok {
		return tokens.Expired(token)
	}
	return nil
}

func (a *adapter) RetentionCutoff(ctx context.Context, age time.Duration) (uint64, error) {
	if log, ok := a.cfg.Log.(cutoffFinder); ok {
		return log.RetentionCutoff(ctx, age)
	}
	return 0, fmt.Errorf("%w: this log can't predict what a rule removes", oncelog.ErrNotFound)
}

var errNoExpiry = fmt.Errorf("%w: this log can't tell when keys expire", oncelog.ErrNotFound)

func (a *adapter) KeepKeys(ctx context.Context, topic string) (time.Duration, error) {
	if log, ok := a.cfg.Log.(keyExpirer); ok {
		return log.KeepKeys(ctx, topic)
	}
	return 0, errNoExpiry
}

func (a *adapter) FutureDates(ctx context.Context, topics oncelog.TopicPatterns) (map[string]time.Time, error) {
	if log, ok := a.cfg.Log.(keyExpirer); ok {
		return log.FutureDates(ctx, topics)
	}
	return nil, errNoExpiry
}

func (a *adapter) DefineConsumer(
	ctx context.Context, name string, settings oncelog.ConsumerSettings,
) (oncelog.Consumer, bool, error) {
	if consumers, ok := a.cfg.Consumers.(consumerDefiner); ok {
		return consumers.DefineConsumer(ctx, name, settings)
	}
	return oncelog.Consumer{}, false, newProblem(http.StatusForbidden, codeForbidden,
		"on this server, creating or changing a consumer needs the right consume")
}

func (a *adapter) Forget(ctx context.Context, rows oncelog.Forgetting, by string) (oncelog.Forgotten, error) {
	if meters, ok := a.cfg.Meters.(forgetter); ok {
		return meters.Forget(ctx, rows, by)
	}
	return a.cfg.Meters.ForgetRows(ctx, rows.Meter, rows.Where)
}

func (a *adapter) SetMeterKeep(ctx context.Context, name, keep string) (oncelog.MeterStatus, error) {
	if meters, ok := a.cfg.Meters.(keepSetter); ok {
		return meters.SetMeterKeep(ctx, name, keep)
	}
	return oncelog.MeterStatus{}, fmt.Errorf("%w: a meter of this server keeps all its rows", oncelog.ErrRefused)
}

func (a *adapter) ApplyMeterChange(ctx context.Context, name string, c oncelog.MeterChange) (oncelog.MeterStatus, bool, error) {
	if meters, ok := a.cfg.Meters.(changeApplier); ok {
		return meters.ApplyMeterChange(ctx, name, c)
	}
	if meters, ok := a.cfg.Meters.(meterChanger); ok {
		m, err := meters.ChangeMeter(ctx, name, c)
		return m, true, err // The audit may list a repeat, but must not miss a change.
	}
	return oncelog.MeterStatus{}, false, fmt.Errorf("%w: a meter of this server can't be changed", oncelog.ErrRefused)
}

func (a *adapter) SetThresholds(ctx context.Context, name string, t oncelog.Thresholds) (oncelog.MeterStatus, error) {
	if meters, ok := a.cfg.Meters.(thresholdSetter); ok {
		return meters.SetThresholds(ctx, name, t)
	}
	return oncelog.MeterStatus{}, fmt.Errorf("%w: a meter of this server can't have thresholds", oncelog.ErrRefused)
}

func (a *adapter) SetThresholdsWithNewRules(ctx context.Context, name string, t oncelog.Thresholds) (oncelog.MeterStatus, error) {
	if meters, ok := a.cfg.Meters.(newRulesSetter); ok {
		return meters.SetThresholdsWithNewRules(ctx, name, t)
	}
	return oncelog.MeterStatus{}, fmt.Errorf("%w: this server doesn't have the new rules for thresholds", oncelog.ErrRefused)
}

func (a *adapter) RemoveThresholds(ctx context.Context, name string) error {
	if meters, ok := a.cfg.Meters.(thresholdSetter); ok {
		return meters.RemoveThresholds(ctx, name)
	}
	return nil
}

func (a *adapter) ReadStatement(
	ctx context.Context, name string, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.StatementQuery, error),
	use func(oncelog.Statement, iter.Seq[oncelog.StatementRow]) error,
) error {
	if meters, ok := a.cfg.Meters.(bookkeeper); ok {
		return meters.ReadStatement(ctx, name, c, plan, use)
	}
	return fmt.Errorf("%w: a meter of this server has no statement", oncelog.ErrNotFound)
}

func (a *adapter) ReadHistory(
	ctx context.Context, name string, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.HistoryQuery, error),
	use func(oncelog.BalanceHistory) error,
) error {
	if meters, ok := a.cfg.Meters.(bookkeeper); ok {
		return meters.ReadHistory(ctx, name, c, plan, use)
	}
	return fmt.Errorf("%w: a meter of this server has no history", oncelog.ErrNotFound)
}
