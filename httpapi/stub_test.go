package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/inbox"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/apitest"
)

// stubTopic is the topic of everything that a stub returns.
const stubTopic = "payroll"

// stubSecret signs the webhooks for a stub.
const stubSecret = "a secret of some length"

var stubTime = time.Date(2000, 1, 1, 0, 0, 0, 678_000_000, time.UTC)

// stub is a node that records its calls. Its results have a value in every field, so they show how the API spells each one.
type stub struct {
	apitest.Log
	fakeTokens
	// isBlank makes all results zero, and err makes all calls fail.
	isBlank bool
	err     error

	// mu guards calls.
	mu    sync.Mutex
	calls []string
}

// handler returns the API of the stub, which needs tokens.
func (s *stub) handler(t *testing.T) http.Handler {
	t.Helper()
	secretFile := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secretFile, []byte(stubSecret), 0o600))
	withoutTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	server, err := httpapi.New(httpapi.Config{
		Log: s, Consumers: s, Meters: s, Schemas: s, TestClock: stubClock{s}, MayLoseReplies: true, Node: "n1",
		Logger:         slog.New(slog.DiscardHandler),
		Audit:          slog.New(slog.NewTextHandler(s, &slog.HandlerOptions{ReplaceAttr: withoutTime})),
		OnBackupReport: func(saved bool) error { return s.call("OnBackupReport", saved) },
		OnExportReport: func(name string, saved bool) error { return s.call("OnExportReport", name, saved) },
		Metrics:        http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "up 1") }),
		Inboxes:        []inbox.Inbox{{Name: "shop", Topic: "hook", Scheme: inbox.GitHub, SecretFile: secretFile}},
		Access: httpapi.Access{
			IsRoot: func(token string) bool { return token == rootToken }, Tokens: s,
			SessionKeys: func() [][]byte { return [][]byte{[]byte("key")} },
		},
	})
	require.NoError(t, err)
	return server.Handler()
}

// token returns the text of a new token.
func (s *stub) token(t *testing.T, topic string, can ...access.Right) string {
	t.Helper()
	settings := access.Settings{Name: "test", Can: can, Topics: []string{topic}, Expires: time.Now().Add(time.Hour)}
	id, value, text, err := access.New(settings, time.Now())
	require.NoError(t, err)
	_, err = s.fakeTokens.Put(t.Context(), id, value)
	require.NoError(t, err)
	return text
}

func (s *stub) call(name string, args ...any) error {
	for _, arg := range args {
		name += " " + describe(arg)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls = append(s.calls, name)
	return s.err
}

// takeCalls returns the calls since it was last called.
func (s *stub) takeCalls() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	calls := s.calls
	s.calls = nil
	return calls
}

// Write records a line of the audit log.
func (s *stub) Write(line []byte) (int, error) {
	_ = s.call("audit " + strings.TrimSpace(string(line)))
	return len(line), nil
}

// result records a call, and returns its result.
func result[T any](s *stub, name string, args ...any) (v T, err error) {
	if err := s.call(name, args...); err != nil || s.isBlank {
		return v, err
	}
	return filled[T](), nil
}

// filled returns a value without zero fields. Each field's value follows from its name, so adding a field changes no other.
func filled[T any]() (v T) {
	fill(reflect.ValueOf(&v).Elem(), "result")
	return v
}

func fill(v reflect.Value, name string) {
	n := int64(crc32.ChecksumIEEE([]byte(name))%90 + 2)
	for _, fixed := range []any{
		stubTime.Add(time.Duration(n) * time.Hour), time.Duration(n) * time.Second, json.RawMessage(`{"n":1}`),
		oncelog.TopicPatterns{stubTopic},
		oncelog.Limits(nil), oncelog.Stored, oncelog.MeterTotals{}.With("tokens", "7"),
		oncelog.MeterTimes{}.With("tokens", stubTime),
		oncelog.Value{Text: "acme"},
	} {
		if v.Type() == reflect.TypeOf(fixed) {
			v.Set(reflect.ValueOf(fixed))
			return
		}
	}
	switch v.Kind() {
	case reflect.Struct:
		for field, value := range v.Fields() {
			fill(value, field.Name)
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), name)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), name)
	case reflect.Map:
		value := reflect.New(v.Type().Elem()).Elem()
		fill(value, name)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("key"), value)
	case reflect.String:
		v.SetString(strings.ToLower(strings.NewReplacer("Topic", stubTopic, "Grants", stubTopic).Replace(name)))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64, reflect.Uint64, reflect.Float64:
		v.Set(reflect.ValueOf(n).Convert(v.Type()))
	default:
	}
}

// describe returns a value without its zero fields, and with the others sorted by name.
func describe(value any) string {
	switch value := value.(type) {
	case nil:
		return "nil"
	case json.RawMessage, []byte:
		return fmt.Sprintf("%q", value)
	case error, time.Time, time.Duration, oncelog.MeterTotals, oncelog.MeterTimes:
		return fmt.Sprint(value)
	}
	var parts []string
	switch v := reflect.ValueOf(value); v.Kind() {
	case reflect.Pointer:
		return describe(v.Elem().Interface())
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && !value.IsZero() {
				parts = append(parts, field.Name+":"+describe(value.Interface()))
			}
		}
		slices.Sort(parts)
		return "{" + strings.Join(parts, " ") + "}"
	case reflect.Slice:
		for _, element := range v.Seq2() {
			parts = append(parts, describe(element.Interface()))
		}
		return "[" + strings.Join(parts, " ") + "]"
	case reflect.String:
		return fmt.Sprintf("%q", value)
	case reflect.Func:
		return fmt.Sprintf("%T", value)
	default:
		return fmt.Sprint(value)
	}
}

type stubClock struct{ *stub }

func (stubClock) Now() time.Time { return stubTime }

func (c stubClock) Advance(_ context.Context, by time.Duration) error { return c.call("Advance", by) }

func (c stubClock) AdvanceTo(_ context.Context, to time.Time) error { return c.call("AdvanceTo", to) }

func (s *stub) NoteChange(c oncelog.AuditedChange) { _ = s.call("NoteChange", c) }

func (s *stub) NoteRejection(r oncelog.Rejection, isStranger bool) {
	_ = s.call("NoteRejection", r, isStranger)
}

func (*stub) Admit(int64, time.Duration) error { return nil }

func (*stub) IsErased(uint64) bool { return false }

func (s *stub) Publish(_ context.Context, events []oncelog.Event) (receipts []oncelog.Receipt, _ error) {
	if err := s.call("Publish", events); err != nil {
		return nil, err
	}
	for i := range events {
		receipts = append(receipts, oncelog.Receipt{Key: events[i].Key(), Status: oncelog.Stored, ID: 7})
	}
	return receipts, nil
}

func (s *stub) PublishWebhook(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	return s.Publish(ctx, events)
}

func (s *stub) PlaceHolds(_ context.Context, holds []oncelog.Hold) ([]wire.HoldResult, error) {
	if err := s.call("PlaceHolds", holds); err != nil {
		return nil, err
	}
	return slices.Repeat([]wire.HoldResult{{Grant: filled[oncelog.HoldReceipt]()}}, len(holds)), nil
}

func (s *stub) Release(_ context.Context, key oncelog.Key, holder string) error {
	return s.call("Release", key, holder)
}

func (s *stub) RefundAs(_ context.Context, b oncelog.RefundBatch, _ func(*oncelog.Meter) error) ([]oncelog.RefundResult, error) {
	receipt, err := result[oncelog.RefundReceipt](s, "RefundAs", b)
	if err != nil {
		return nil, err
	}
	receipt.Status = oncelog.Stored
	return []oncelog.RefundResult{{Receipt: receipt}, {Err: oncelog.ErrNoCharge}}[:len(b.Keys)], nil
}

// selects reports whether a query selects the stub's only event.
func (s *stub) selects(q *oncelog.Query) bool {
	return !s.isBlank && (q.Allowed == nil || q.Allowed.Match(stubTopic))
}

func (s *stub) Events(_ context.Context, q oncelog.Query, _ oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		record := filled[oncelog.Record]()
		record.ID = 7
		if s.err != nil || s.selects(&q) && q.After < record.ID {
			yield(record, s.err)
		}
	}
}

func (s *stub) Await(context.Context, oncelog.Query, uint64) (uint64, error) { return 7, s.err }

func (s *stub) Scan(_ context.Context, a oncelog.Aggregation, use func(oncelog.Totals, iter.Seq[oncelog.Row]) error) error {
	var totals oncelog.Totals
	if s.selects(&a.Query) {
		totals.Rows = []oncelog.Row{{Count: 1, By: []oncelog.Value{{Text: stubTopic}}}}
		totals.Skipped, totals.Warnings = filled[[]oncelog.Skipped](), filled[[]oncelog.Warning]()
	}
	return use(totals, slices.Values(totals.Rows))
}

func (s *stub) Stats(_ context.Context, c oncelog.Consistency) (oncelog.Stats, error) {
	stats, err := result[oncelog.Stats](s, "Stats", c)
	for i := range stats.Topics {
		stats.Topics[i].ExpiredKeys = 1
	}
	return stats, err
}

func (s *stub) Cluster(context.Context) (oncelog.Cluster, error) {
	return result[oncelog.Cluster](s, "Cluster")
}

func (s *stub) Watch(context.Context) (oncelog.History, iter.Seq[oncelog.Frame]) {
	history, _ := result[oncelog.History](s, "Watch")
	frame, _ := result[oncelog.Frame](s, "Watch")
	for i := range frame.Consumers {
		frame.Consumers[i].Claims, frame.Consumers[i].Failures = nil, nil
	}
	frame.Changes = append(frame.Changes, oncelog.Change{What: oncelog.NodeBack})
	return history, slices.Values([]oncelog.Frame{frame})
}

func (s *stub) Ready(context.Context) error { return s.call("Ready") }

func (s *stub) Audit(context.Context) (oncelog.Audit, error) {
	return result[oncelog.Audit](s, "Audit")
}

func (s *stub) Backup(_ context.Context, c oncelog.Consistency, _ time.Duration) (io.ReadCloser, int64, error) {
	return io.NopCloser(strings.NewReader(stubTopic)), int64(len(stubTopic)), s.call("Backup", c)
}

func (s *stub) TransferLeadership(_ context.Context, to string) (string, error) {
	if err := s.call("TransferLeadership", to); err != nil {
		return "", err
	}
	return "n3", nil
}

func (s *stub) Leave(_ context.Context, node string, force bool) (oncelog.Departure, error) {
	if err := s.call("Leave", node, force); err != nil {
		return oncelog.Departure{}, err
	}
	return filled[oncelog.Departure](), nil
}

func (s *stub) Unfence(_ context.Context, force bool) (oncelog.Unfenced, error) {
	return result[oncelog.Unfenced](s, "Unfence", force)
}

func (s *stub) Dismiss(_ context.Context, ids []string) ([]oncelog.LostChange, error) {
	return result[[]oncelog.LostChange](s, "Dismiss", ids)
}

func (s *stub) Retention(context.Context) ([]oncelog.RetentionRule, error) {
	return result[[]oncelog.RetentionRule](s, "Retention")
}

func (s *stub) SetRetention(_ context.Context, rule oncelog.RetentionRule) error {
	return s.call("SetRetention", rule)
}

func (s *stub) RemoveRetention(_ context.Context, topic string) error {
	return s.call("RemoveRetention", topic)
}

func (s *stub) RetentionCutoff(_ context.Context, age time.Duration) (uint64, error) {
	return result[uint64](s, "RetentionCutoff", age)
}

func (s *stub) KeepKeys(_ context.Context, topic string) (time.Duration, error) {
	return result[time.Duration](s, "KeepKeys", topic)
}

func (s *stub) FutureDates(_ context.Context, topics oncelog.TopicPatterns) (map[string]time.Time, error) {
	return result[map[string]time.Time](s, "FutureDates", topics)
}

func (s *stub) Schemas(context.Context) ([]oncelog.Schema, error) {
	return result[[]oncelog.Schema](s, "Schemas")
}

func (s *stub) Schema(_ context.Context, topic string) (oncelog.Schema, error) {
	return oncelog.Schema{Document: []byte(`{ "type": "object" }`)}, s.call("Schema", topic)
}

func (s *stub) SetSchema(_ context.Context, schema oncelog.Schema) ([]string, error) {
	return result[[]string](s, "SetSchema", schema)
}

func (*stub) SchemaWarnings([]byte) []oncelog.Warning { return nil }

func (s *stub) RemoveSchema(_ context.Context, topic string) ([]string, error) {
	return result[[]string](s, "RemoveSchema", topic)
}

func (s *stub) Erase(_ context.Context, e oncelog.Erasure, by string) (oncelog.Erased, error) {
	return result[oncelog.Erased](s, "Erase", e, by)
}

func (s *stub) Erasures(context.Context) (oncelog.Erasures, error) {
	return result[oncelog.Erasures](s, "Erasures")
}

func (s *stub) ErasedPosition(_ context.Context, key oncelog.Key) (uint64, error) {
	return result[uint64](s, "ErasedPosition", key)
}

func (s *stub) All(context.Context) ([]access.Token, error) {
	return result[[]access.Token](s, "AllTokens")
}

func (s *stub) Put(context.Context, uint32, []byte) ([]string, error) {
	return result[[]string](s, "PutToken")
}

func (s *stub) Remove(_ context.Context, id uint32) ([]string, error) {
	return result[[]string](s, "RemoveToken", id)
}

// changedMeter is result for a change of the meter with a name.
func (s *stub) changedMeter(method, name string, args ...any) (oncelog.MeterStatus, error) {
	status, err := result[oncelog.MeterStatus](s, method, append([]any{name}, args...)...)
	status.Name = name
	return status, err
}

func (s *stub) CreateMeter(_ context.Context, m oncelog.Meter) (oncelog.MeterStatus, bool, error) {
	status, err := result[oncelog.MeterStatus](s, "CreateMeter", m)
	return status, !s.isBlank, err
}

func (s *stub) PreviewMeter(_ context.Context, m oncelog.Meter) (oncelog.MeterPreview, error) {
	return result[oncelog.MeterPreview](s, "PreviewMeter", m)
}

func (s *stub) PreviewChange(_ context.Context, name string, c oncelog.MeterChange) (oncelog.MeterPreview, error) {
	return result[oncelog.MeterPreview](s, "PreviewChange", name, c)
}

func (s *stub) Meters(_ context.Context, c oncelog.Consistency) ([]oncelog.MeterStatus, error) {
	return result[[]oncelog.MeterStatus](s, "Meters", c)
}

func (s *stub) Meter(_ context.Context, name string, c oncelog.Consistency) (oncelog.MeterStatus, error) {
	return result[oncelog.MeterStatus](s, "Meter", name, c)
}

func (s *stub) ChangeMeter(_ context.Context, name string, c oncelog.MeterChange) (oncelog.MeterStatus, bool, error) {
	status, err := s.changedMeter("ChangeMeter", name, c)
	return status, !s.isBlank, err
}

func (s *stub) SetKeep(_ context.Context, name, keep string) (oncelog.MeterStatus, error) {
	return s.changedMeter("SetKeep", name, keep)
}

func (s *stub) SetThresholds(_ context.Context, name string, t oncelog.Thresholds, newRules bool) (oncelog.MeterStatus, error) {
	return s.changedMeter("SetThresholds", name, t, newRules)
}

func (s *stub) RemoveThresholds(_ context.Context, name string) error {
	return s.call("RemoveThresholds", name)
}

func (s *stub) RemoveMeter(_ context.Context, name string) error { return s.call("RemoveMeter", name) }

func (s *stub) Forget(_ context.Context, f oncelog.Forgetting, by string) (oncelog.Forgotten, error) {
	return result[oncelog.Forgotten](s, "Forget", f, by)
}

// planned records the query that plan returns for a meter of the stub's topic.
func planned[Q any](s *stub, name string, plan func(*oncelog.Meter, *time.Location) (Q, error)) error {
	q, err := plan(&oncelog.Meter{Name: name, Topics: []string{stubTopic}, By: []string{"customer"}}, time.UTC)
	if err != nil {
		return err
	}
	return s.call("Read", name, q)
}

func (s *stub) ReadMeter(
	_ context.Context, name string, _ oncelog.Consistency, plan func(*oncelog.Meter, *time.Location) (oncelog.MeterQuery, error),
	use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
) error {
	if err := planned(s, name, plan); err != nil {
		return err
	}
	return use(oncelog.Totals{}, slices.Values([]oncelog.Row{{Count: 1, By: filled[[]oncelog.Value]()}}))
}

func (s *stub) ReadStatement(
	_ context.Context, name string, _ oncelog.Consistency, plan func(*oncelog.Meter, *time.Location) (oncelog.StatementQuery, error),
	use func(oncelog.Statement, iter.Seq[oncelog.StatementRow]) error,
) error {
	if err := planned(s, name, plan); err != nil {
		return err
	}
	row := oncelog.StatementRow{By: filled[[]oncelog.Value]()}
	for name, figure := range row.Figures() {
		*figure = fmt.Sprint(len(name))
	}
	statement := filled[oncelog.Statement]()
	statement.Totals = oncelog.StatementTotals{}
	return use(statement, slices.Values([]oncelog.StatementRow{row}))
}

func (s *stub) ReadHistory(
	_ context.Context, name string, _ oncelog.Consistency, plan func(*oncelog.Meter, *time.Location) (oncelog.HistoryQuery, error),
	use func(oncelog.BalanceHistory) error,
) error {
	if err := planned(s, name, plan); err != nil {
		return err
	}
	if s.isBlank {
		return use(oncelog.BalanceHistory{Lines: make([]oncelog.HistoryLine, 1)})
	}
	return use(filled[oncelog.BalanceHistory]())
}

func (s *stub) ConsumerSettings(context.Context, string) (oncelog.ConsumerSettings, error) {
	return oncelog.ConsumerSettings{Topics: []string{stubTopic}}, nil
}

func (s *stub) PutConsumer(_ context.Context, name string, settings oncelog.ConsumerSettings) (oncelog.Consumer, bool, error) {
	c, err := result[oncelog.Consumer](s, "PutConsumer", name, settings)
	return c, s.isBlank, err
}

func (s *stub) DefineConsumer(_ context.Context, name string, settings oncelog.ConsumerSettings) (oncelog.Consumer, bool, error) {
	c, err := result[oncelog.Consumer](s, "DefineConsumer", name, settings)
	return c, false, err
}

func (s *stub) Consumers(context.Context) ([]oncelog.Consumer, error) {
	all, err := result[[]oncelog.Consumer](s, "Consumers")
	for i := range all {
		all[i].Claims, all[i].Failures, all[i].MaxAttempts = nil, nil, oncelog.NoLimit
	}
	return all, err
}

func (s *stub) Consumer(_ context.Context, name string) (oncelog.Consumer, error) {
	return result[oncelog.Consumer](s, "Consumer", name)
}

func (s *stub) RemoveConsumer(_ context.Context, name string) error {
	return s.call("RemoveConsumer", name)
}

func (s *stub) Claim(_ context.Context, name string, r wire.ClaimRequest) (wire.Claimed, error) {
	return result[wire.Claimed](s, "Claim", name, r)
}

func (s *stub) Ack(_ context.Context, name string, a wire.Ack) (wire.Acked, error) {
	a.Failed, a.Keep = append([]wire.Failure(nil), a.Failed...), append([]int(nil), a.Keep...) // Empty means the same as nil.
	return result[wire.Acked](s, "Ack", name, a)
}

func (s *stub) SeekConsumer(_ context.Context, name string, after uint64) (oncelog.Consumer, error) {
	c, err := result[oncelog.Consumer](s, "SeekConsumer", name, after)
	c.Name = name
	return c, err
}

func (s *stub) PauseConsumer(_ context.Context, name string, isPaused bool) (oncelog.Consumer, error) {
	return result[oncelog.Consumer](s, "PauseConsumer", name, isPaused)
}

func (s *stub) DeadLetters(_ context.Context, name string, after uint64, _ int) ([]oncelog.DeadLetter, error) {
	if after > 0 {
		return nil, nil
	}
	return result[[]oncelog.DeadLetter](s, "DeadLetters", name)
}

func (s *stub) RemoveDeadLetter(_ context.Context, name string, id uint64) error {
	return s.call("RemoveDeadLetter", name, id)
}

func (s *stub) RetryDeadLetters(_ context.Context, name string, ids []uint64) (oncelog.Retried, error) {
	count, err := result[uint64](s, "RetryDeadLetters", name, ids)
	return oncelog.Retried{Count: count}, err
}

func (s *stub) RemoveDeadLetters(_ context.Context, name string) (uint64, error) {
	return result[uint64](s, "RemoveDeadLetters", name)
}

func (s *stub) Job(_ context.Context, name string, id uint64) (oncelog.Job, error) {
	job, err := result[oncelog.Job](s, "Job", name, id)
	job.State = oncelog.JobFailing
	return job, err
}
