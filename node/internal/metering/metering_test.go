package metering

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/aggregate"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

var requests = oncelog.Meter{Name: "requests", Topics: []string{"usage"}}

// lagging is a node that only applies a change of the meters when it catches up.
type lagging struct {
	*Service
	t *testing.T
	// behind has the changes that it hasn't applied. last is the number of the last meter.
	behind []store.MeterChange
	last   uint32
	// awaited counts the calls of AwaitMembers.
	awaited int
	// mayBackfill is the result of MayBackfill.
	mayBackfill bool
	// lastChange is the result of LastChangeForChecks.
	lastChange atomic.Uint64
}

func newLagging(t *testing.T) *lagging {
	t.Helper()
	s, err := store.Open("/store", store.Options{FS: vfs.NewMem(), CacheBytes: 1 << 20, FilterBytes: 1 << 20})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	n := &lagging{t: t}
	n.Service = &Service{Store: s, Runner: aggregate.NewRunner(s), Node: n, Clock: time.Now, AgreedTime: time.Now, LogID: func() uuid.UUID { return uuid.Nil }, Cluster: &part.Funcs{
		CatchUpFunc:      n.catchUp,
		ProposeFunc:      func(context.Context, ...raftfsm.Operation) (uint64, error) { n.create(); return 1, nil },
		AwaitMembersFunc: func(context.Context) []string { n.awaited++; return nil },
	}}
	return n
}

func (*lagging) QuorumTime(context.Context) (time.Time, error)       { return time.Now(), nil }
func (*lagging) TimeCheckpoints() ([]raftfsm.TimeCheckpoint, uint64) { return nil, 0 }

func (n *lagging) MayBackfill() bool    { return n.mayBackfill }
func (*lagging) LeaderLacksSpace() bool { return false }

func (n *lagging) AppliedIndex() uint64        { return n.Store.Applied().Index }
func (n *lagging) LastChangeForChecks() uint64 { return n.lastChange.Load() }

// LeaderBasis fails as it does if the leader runs version 0.9.0.
func (*lagging) LeaderBasis(context.Context) (Basis, error) { return Basis{}, oncelog.ErrNotApplied }

func (n *lagging) catchUp(context.Context) error {
	steps, next := []store.Step{{Meters: n.behind}}, store.RaftPosition{Index: n.Store.Applied().Index + 1, Term: 1}
	n.behind = nil
	return n.Store.Write(next, steps, func() map[string][]byte { return nil })
}

func (n *lagging) create() {
	definition, err := meter.Define(&requests)
	require.NoError(n.t, err)
	n.last++
	m, err := meter.Decode(n.last, definition)
	require.NoError(n.t, err)
	n.behind = append(n.behind, store.MeterChange{Create: m})
}

func (n *lagging) remove() { n.behind = append(n.behind, store.MeterChange{Remove: n.last}) }

// number returns the number of the meter that a limit gets now.
func (n *lagging) number() uint32 {
	e := oncelog.Event{Topic: "usage", EventID: "1", Payload: []byte("{}"), Limits: oncelog.Limits{requests.Name: "1"}}
	checked, err := n.Check(n.t.Context(), []oncelog.Event{e}, true)
	require.NoError(n.t, err)
	return checked.Limits[0][0].Meter
}

func TestANodeThatIsBehindCatchesUpForALimit(t *testing.T) {
	t.Parallel()
	n := newLagging(t)
	n.current.Store(new(time.Now()))
	n.create()
	require.Equal(t, uint32(1), n.number(), "before it calls a meter unknown")

	n.remove()
	n.create()
	n.current.Store(new(time.Now().Add(-maxStaleness)))
	require.Equal(t, uint32(2), n.number(), "before it uses a number that may be outdated")
}

// If the response to a removal is lost, the retry gets 404 immediately, and the meter may be created again
// while a node still has its old number. That node would have events refused that fit.
func TestCreatingAMeterAfterARemovalWaitsForAllNodes(t *testing.T) {
	t.Parallel()
	n := newLagging(t)
	_, _, err := n.CreateMeter(t.Context(), requests)
	require.NoError(t, err)
	require.Zero(t, n.awaited, "no node can have an old number yet")

	n.remove()
	require.ErrorIs(t, n.RemoveMeter(t.Context(), requests.Name), oncelog.ErrNotFound)
	_, _, err = n.CreateMeter(t.Context(), requests)
	require.NoError(t, err)
	require.Equal(t, 1, n.awaited)
}

// Nobody waits for a silent stand-by, but it may keep checking limits with the number of a removed meter.
func TestAChangeOutlastsWhatASilentNodeKnows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var pending []string
		s := &Service{Cluster: &part.Funcs{AwaitMembersFunc: func(context.Context) []string { return pending }}}
		began := time.Now()
		s.awaitAllNodes(t.Context())
		require.Zero(t, time.Since(began))
		pending = []string{"n4"}
		s.awaitAllNodes(t.Context())
		require.Equal(t, maxStaleness, time.Since(began))
	})
}

func (*lagging) Tick() (tick uint64, leads bool) { return 0, false }

func TestRetentionOnlyWaitsForAMeterThatCanFinish(t *testing.T) {
	t.Parallel()
	n := newLagging(t)
	var ids store.Range
	record := store.AppendRecord(nil, &oncelog.Event{Topic: "usage", EventID: "1", Source: "s", Payload: []byte("{}")})
	steps := []store.Step{{Records: record, IDs: &ids, Outcomes: new([]store.Outcome)}}
	require.NoError(t, n.Store.Write(store.RaftPosition{Index: 1, Term: 1}, steps, func() map[string][]byte { return nil }))
	n.create()
	require.NoError(t, n.catchUp(t.Context()))
	require.Empty(t, n.Uncounted(), "the disk is nearly full")

	n.mayBackfill = true
	require.Equal(t, oncelog.TopicPatterns{"usage"}, n.Uncounted())
	n.Logger = slog.New(slog.DiscardHandler)
	n.Cluster = &part.Funcs{ProposeFunc: func(context.Context, ...raftfsm.Operation) (uint64, error) {
		return 0, oncelog.ErrCorrupt
	}}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { n.backfillMeters(ctx) })
	require.Eventually(t, func() bool { return n.stuck.Load() != nil }, time.Minute, time.Millisecond)
	cancel()
	running.Wait()
	n.stuck.Store(new(time.Now().Add(-patience - time.Second)))
	require.Empty(t, n.Uncounted(), "every step fails")
}

func TestAChangedBalanceWithoutStatementsPromisesNoExactRebuild(t *testing.T) {
	t.Parallel()
	definition, err := meter.Define(&oncelog.Meter{Name: "wallet", Topics: []string{"usage"}, Sum: "n", Grants: "grant"})
	require.NoError(t, err)
	m, err := meter.Decode(1, definition)
	require.NoError(t, err)
	m.Statements = false
	_, err = selectAccounts(&meter.State{Meter: m}, nil)
	require.ErrorContains(t, err, "from its events: oncelog meter create")

	m, err = m.Changed(oncelog.MeterChange{Aliases: []string{"n=cost"}}, 1)
	require.NoError(t, err)
	_, err = selectAccounts(&meter.State{Meter: m}, nil)
	require.ErrorContains(t, err, "the amounts can differ")
}

func TestABalanceThatIsBeingBuiltJudgesNoEvent(t *testing.T) {
	t.Parallel()
	n := newLagging(t)
	wallet := oncelog.Meter{Name: "wallet", Topics: []string{"usage"}, Sum: "n", Grants: "grant", After: new(uint64(0))}
	definition, err := meter.Define(&wallet)
	require.NoError(t, err)
	m, err := meter.Decode(1, definition)
	require.NoError(t, err)
	grant := oncelog.Event{Topic: "grant", EventID: "1", Source: "s", Payload: []byte(`{"n":5,"expires":"2030-01-01T00:00:00Z"}`)}
	steps := []store.Step{{
		Records: store.AppendRecord(nil, &grant), IDs: new(store.Range), Outcomes: new([]store.Outcome),
		Meters: []store.MeterChange{{Create: m}},
	}}
	require.NoError(t, n.Store.Write(store.RaftPosition{Index: 1, Term: 1}, steps, func() map[string][]byte { return nil }))

	grant.EventID, grant.Payload = "canceled", []byte(`{"n":-5,"expires":"2030-01-01T00:00:00Z"}`)
	require.NoError(t, n.CheckGrants(t.Context(), []oncelog.Event{grant}, Sender{}, time.Now()))
	usage := oncelog.Event{Topic: "usage", EventID: "1", Payload: []byte(`{"n":1}`), Limits: oncelog.Limits{"wallet": "0"}}
	_, err = n.Check(t.Context(), []oncelog.Event{usage}, true)
	require.ErrorIs(t, err, oncelog.ErrNotReady)
	n.mayBackfill = true
	require.Equal(t, wallet.AllTopics(), n.Uncounted(), "retention keeps its grants too")
}

func TestBuildingEndsUnderAnyLoad(t *testing.T) {
	t.Parallel()
	const stored, perStep = 100_000, 1000
	for _, arrivals := range []uint64{0, perStep, 100 * perStep} {
		var cursor, planned, steps uint64
		for last := uint64(stored); cursor < last; last += arrivals {
			cursor, planned = withArrivals(min(cursor+perStep, last), planned, last), last
			steps++
			require.LessOrEqual(t, steps, uint64(stored/perStep))
		}
	}
}

// On an overloaded leader, a step can be rejected, or time out and be applied later.
func TestBuildingEndsAlthoughStepsFail(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		// errs are the results of the proposals, in turn. late is how many more are made before one is applied.
		errs []error
		late int
	}{
		"none fails":                   {errs: []error{nil}},
		"every other one is rejected":  {errs: []error{nil, oncelog.ErrNotApplied}},
		"each one times out":           {errs: []error{oncelog.ErrOutcomeUnknown}},
		"each one is applied too late": {errs: []error{oncelog.ErrOutcomeUnknown}, late: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newBuilding(t)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				var proposals int
				var queue []store.MeterChange
				n.Cluster = &part.Funcs{ProposeFunc: func(_ context.Context, o ...raftfsm.Operation) (uint64, error) {
					err := test.errs[proposals%len(test.errs)]
					proposals++
					require.LessOrEqual(t, proposals, 10, "publishers outrun the balance")
					n.publishSteps(1)
					if !errors.Is(err, oncelog.ErrNotApplied) {
						after, through := binary.BigEndian.Uint64(o[0].Argument), binary.BigEndian.Uint64(o[0].Argument[8:])
						step := store.Backfill{Meter: o[0].Subject, After: after, Through: through}
						queue = append(queue, store.MeterChange{Backfill: step})
					}
					if len(queue) > test.late {
						n.behind, queue = queue[:1], queue[1:]
						require.NoError(t, n.catchUp(ctx))
					}
					return 0, err
				}}
				n.backfillMeters(ctx)
				require.True(t, n.Store.Meters()[0].IsReady())
			})
		})
	}
}

func TestStepsAreSmallerWhileChecksArrive(t *testing.T) {
	t.Parallel()
	firstStep := func(areArriving bool) (events uint64) {
		n := newBuilding(t)
		n.AreChecksArriving = func() bool { return areArriving }
		n.Cluster = &part.Funcs{ProposeFunc: func(_ context.Context, o ...raftfsm.Operation) (uint64, error) {
			events = binary.BigEndian.Uint64(o[0].Argument[8:])
			return 0, nil
		}}
		_, err := n.backfill(t.Context())
		require.NoError(t, err)
		return events
	}
	require.EqualValues(t, 16, firstStep(false))
	require.EqualValues(t, 4, firstStep(true))
}

func TestAStepDoesNotGrowThroughoutAnOutage(t *testing.T) {
	t.Parallel()
	var b build
	now := time.Now()
	require.EqualValues(t, 10, b.extend(store.Backfill{Meter: 1, Through: 10}, 1000, now))
	step := store.Backfill{Meter: 1, After: 10, Through: 20}
	require.EqualValues(t, 120, b.extend(step, 1100, now))
	require.EqualValues(t, 220, b.extend(step, 1200, now.Add(patience)))
	require.EqualValues(t, 20, b.extend(step, 1300, now.Add(2*patience)))
	step.Meter, step.After = 2, 0
	require.EqualValues(t, 20, b.extend(step, 1400, now.Add(2*patience)), "another balance starts with a plain step")
}

// newBuilding returns a leader with a balance that is three steps behind the log.
func newBuilding(t *testing.T) *lagging {
	t.Helper()
	n := newLagging(t)
	n.mayBackfill, n.Logger = true, slog.New(slog.DiscardHandler)
	n.publishSteps(3)
	wallet := oncelog.Meter{Name: "wallet", Topics: []string{"usage"}, Sum: "n", Grants: "grant", After: new(uint64(0))}
	definition, err := meter.DefineWithStatements(&wallet)
	require.NoError(t, err)
	m, err := meter.Decode(1, definition)
	require.NoError(t, err)
	n.behind = []store.MeterChange{{Create: m}}
	require.NoError(t, n.catchUp(t.Context()))
	return n
}

// publishSteps stores enough events to fill a number of steps.
func (n *lagging) publishSteps(count int) {
	const perStep = 16
	e := oncelog.Event{Topic: "other", Source: "s", Payload: []byte(`{"a":"` + strings.Repeat("x", backfillBytes/perStep) + `"}`)}
	for range count * perStep {
		e.EventID = strconv.FormatUint(n.Store.LastID(), 10)
		steps := []store.Step{{Records: store.AppendRecord(nil, &e), IDs: new(store.Range), Outcomes: new([]store.Outcome)}}
		next := store.RaftPosition{Index: n.Store.Applied().Index + 1, Term: 1}
		require.NoError(n.t, n.Store.Write(next, steps, func() map[string][]byte { return nil }))
	}
}
