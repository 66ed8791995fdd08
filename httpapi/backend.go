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

// backend is everything that the API needs from a node's log. The compiler checks that a node has it all,
// so renaming a method can't turn a feature off.
type backend interface {
	Log
	Scanner
	Schemas
	Eraser
	Meters
	Holds
	abilities
}

// abilities are the methods that are newer than the interfaces in [Config]. Other programs implement those
// interfaces, so they can't grow.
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
	consumerDefiner
	forgetter
	keepSetter
	thresholdSetter
	bookkeeper
}

// adapt returns the abilities of another program's backend, with a fallback for each one that it lacks.
func adapt(cfg Config) abilities {
	f := fallback{log: cfg.Log, meters: cfg.Meters}
	reviewer, _ := cfg.Log.(Reviewer) // Review only counts if the log can also scan
	return struct {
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
		consumerDefiner
		forgetter
		keepSetter
		thresholdSetter
		bookkeeper
	}{
		optionally[Leader](cfg.Log, f),
		optionally[WebhookPublisher](cfg.Log, f),
		optionally[Unfencer](cfg.Log, f),
		optionally[Dismisser](cfg.Log, f),
		optionally[SchemaReviewer](cfg.Schemas, f),
		optionally[queryReviewer](reviewer, f),
		optionally[settlementFinder](cfg.Log, f),
		optionally[erasureFinder](cfg.Eraser, f),
		optionally[fieldFinder](cfg.Holds, f),
		optionally[expiryFinder](cfg.Access.Tokens, f),
		optionally[cutoffFinder](cfg.Log, f),
		optionally[consumerDefiner](cfg.Consumers, f),
		optionally[forgetter](cfg.Meters, f),
		optionally[keepSetter](cfg.Meters, f),
		optionally[thresholdSetter](cfg.Meters, f),
		optionally[bookkeeper](cfg.Meters, f),
	}
}

// optionally returns part if it implements T, and otherwise the fallback.
func optionally[T any](part any, fallback T) T {
	if ability, ok := part.(T); ok {
		return ability
	}
	return fallback
}

// fallback implements [abilities] as far as the older interfaces allow.
type fallback struct {
	log    Log
	meters Meters
}

func (fallback) IsLeader() bool { return false }

// PublishWebhook marks the context, so that the log can still recognize webhooks with [IsWebhook].
func (f fallback) PublishWebhook(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	return f.log.Publish(context.WithValue(ctx, webhookKey{}, true), events)
}

func (fallback) Unfence(context.Context, bool) (oncelog.Unfenced, error) {
	return oncelog.Unfenced{}, fmt.Errorf("%w: this log can't be fenced", oncelog.ErrRefused)
}

func (fallback) Dismiss(context.Context, []string) ([]oncelog.LostChange, error) {
	return nil, fmt.Errorf("%w: this log reports no lost changes", oncelog.ErrRefused)
}

func (fallback) SchemaWarnings([]byte) []oncelog.Warning { return nil }

func (fallback) Review(_ context.Context, a oncelog.Aggregation, _ oncelog.TopicPatterns) []oncelog.Warning {
	return query.Doubts(a)
}

func (fallback) FindSettlements(context.Context, []oncelog.Event) ([]oncelog.Receipt, error) {
	return nil, nil
}

func (fallback) HasOpenHolds() bool { return false }

func (fallback) ErasedPosition(context.Context, oncelog.Key) (uint64, error) {
	return 0, oncelog.ErrNotFound
}

func (fallback) NeededFields(string) []string { return nil }

func (fallback) Expired(string) *access.Grant { return nil }

func (fallback) RetentionCutoff(context.Context, time.Duration) (uint64, error) {
	return 0, fmt.Errorf("%w: this log can't predict what a rule removes", oncelog.ErrNotFound)
}

func (fallback) DefineConsumer(context.Context, string, oncelog.ConsumerSettings) (oncelog.Consumer, bool, error) {
	return oncelog.Consumer{}, false, newProblem(http.StatusForbidden, codeForbidden,
		"on this server, creating or changing a consumer needs the right consume")
}

func (f fallback) Forget(ctx context.Context, rows oncelog.Forgetting, _ string) (oncelog.Forgotten, error) {
	return f.meters.ForgetRows(ctx, rows.Meter, rows.Where)
}

func (fallback) SetMeterKeep(context.Context, string, string) (oncelog.MeterStatus, error) {
	return oncelog.MeterStatus{}, fmt.Errorf("%w: a meter of this server keeps all its rows", oncelog.ErrRefused)
}

func (fallback) SetThresholds(context.Context, string, oncelog.Thresholds) (oncelog.MeterStatus, error) {
	return oncelog.MeterStatus{}, fmt.Errorf("%w: a meter of this server can't have thresholds", oncelog.ErrRefused)
}

func (fallback) RemoveThresholds(context.Context, string) error { return nil }

func (fallback) ReadStatement(
	context.Context, string, oncelog.Consistency,
	func(*oncelog.Meter, *time.Location) (oncelog.StatementQuery, error),
	func(oncelog.Statement, iter.Seq[oncelog.StatementRow]) error,
) error {
	return fmt.Errorf("%w: a meter of this server has no statement", oncelog.ErrNotFound)
}

func (fallback) ReadHistory(
	context.Context, string, oncelog.Consistency,
	func(*oncelog.Meter, *time.Location) (oncelog.HistoryQuery, error),
	func(oncelog.BalanceHistory) error,
) error {
	return fmt.Errorf("%w: a meter of this server has no history", oncelog.ErrNotFound)
}
