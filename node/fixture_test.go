package node

import (
	"archive/zip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// fixtureVariable is the environment variable with the name of the fixture that [TestWriteFixture]
// writes.
const fixtureVariable = "ONCELOG_FIXTURE"

// findings describes a fixture's data, as reported by a node of the version that wrote it. Records
// and ByTime are checksums of all events as returned by the API, in log order and ordered by
// timestamp.
type findings struct {
	Counters store.Counters
	Digest   string
	Tokens   []access.Token
	Rules    []oncelog.RetentionRule
	Topics   []oncelog.TopicStats
	Records  string
	ByTime   string
	Meters   []oncelog.MeterStatus
	// Rows has a line for each row of each meter.
	Rows []string
	// Conditions has the conditions of all consumers.
	Conditions []string
	// Jobs has a line for each consumer with a delay or a pause.
	Jobs []string
	// Shelved has a line for each postponed event.
	Shelved []string
	// Holds has the counts of holds, and Held a line for each row with holds.
	Holds meter.HoldCounts
	Held  []string
	// Balances has one customer of each meter with grants.
	Balances []oncelog.Balance
	// Months has March 2026 of each balance with statements.
	Months []oncelog.Statement
}

func findingsOf(t *testing.T, n *Node) (f findings) {
	t.Helper()
	awaitReady(t, n)
	state, digest := n.group.FSM.State()
	f.Counters, f.Topics, f.Digest = state.Counters, state.Topics, digest.String()
	f.Rules = n.group.FSM.Retention()
	for _, c := range n.group.FSM.Consumers().All() {
		f.Conditions = append(f.Conditions, c.Settings.Where...)
		if c.Settings.Delay > 0 || c.IsPaused() {
			f.Jobs = append(f.Jobs, fmt.Sprintf("%s: delay %s, paused %t, dead %v, aside %d", c.Name, c.Settings.Delay, c.IsPaused(), c.Dead, c.Aside()))
		}
		require.NoError(t, n.group.Store.VisitShelf(c.Name, c.Shelf.Floor, func(p consumer.Postponed) bool {
			f.Shelved = append(f.Shelved, fmt.Sprintf("%s: %d until %d after %d attempts", c.Name, p.ID, p.Until, p.Attempts))
			return true
		}))
	}
	var err error
	f.Tokens, err = n.tokens.All(t.Context())
	require.NoError(t, err)
	f.Records, f.ByTime = checksumOf(t, n, oncelog.ByID), checksumOf(t, n, oncelog.ByTime)
	f.Meters, err = n.meters.Meters(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	for i, m := range f.Meters {
		totals, err := n.local().MeterTotals(t.Context(), m.Name, oncelog.MeterQuery{Held: true, Also: true, Partial: true}, oncelog.Linearizable)
		require.NoError(t, err)
		// No format has the number of rows, so it must be right for the data of any version.
		require.Equal(t, new(uint64(len(totals.Rows))), m.Rows, m.Name)
		f.Meters[i].Rows = nil
		if m.IsBalance() {
			acme, err := n.local().MeterTotals(t.Context(), m.Name, oncelog.MeterQuery{Where: []string{"customer=acme"}}, oncelog.Linearizable)
			require.NoError(t, err)
			f.Balances = append(f.Balances, *acme.Rows[0].Balance)
		}
		if m.Statements {
			f.Months = append(f.Months, bookkeeper{t, n}.statement(m.Name, "2026-03"))
		} else if m.IsBalance() { // the version that wrote it had no such field
			require.Equal(t, m.Earlier, m.CountsAfter)
			f.Meters[i].CountsAfter = 0
		}
		for _, row := range totals.Rows {
			name, last := fmt.Sprint(m.Name, " ", row.WindowText(), " ", row.By), len(row.Values)-1
			f.Rows = append(f.Rows, fmt.Sprint(name, " ", row.Count, " ", row.Values[:last]))
			if held := row.Values[last].Text; held != "0" {
				f.Held = append(f.Held, name+" "+held)
			}
		}
	}
	f.Holds = n.group.Store.Holds().HoldCounts
	return f
}

func checksumOf(t *testing.T, n *Node, order oncelog.Order) string {
	t.Helper()
	sum := sha256.New()
	for r, err := range n.service().Events(t.Context(), oncelog.Query{Order: order}, oncelog.Linearizable) {
		require.NoError(t, err)
		text, err := json.Marshal(r)
		require.NoError(t, err)
		_, _ = sum.Write(append(text, '\n'))
	}
	return hex.EncodeToString(sum.Sum(nil))
}

// fixture unpacks a data directory written by an earlier version.
func fixture(t *testing.T, name string) (dir string, want findings) {
	t.Helper()
	dir = unpackFixture(t, name, &want)
	return dir, want
}

func unpackFixture(t *testing.T, name string, want any) (dir string) {
	t.Helper()
	archive, err := zip.OpenReader(filepath.Join("testdata", name+".zip"))
	require.NoError(t, err)
	defer func() { require.NoError(t, archive.Close()) }()
	dir = filepath.Join(t.TempDir(), name)
	require.NoError(t, os.CopyFS(dir, archive))
	text, err := os.ReadFile(filepath.Join("testdata", name+".json"))
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(withTaggedNames(text), want))
	return dir
}

// withTaggedNames renames the fields that have got a JSON tag since some fixtures were written. Package json would skip them.
func withTaggedNames(text []byte) []byte {
	text = regexp.MustCompile(`("Field": .*\s*"Count": .*\s*)"FirstID"`).ReplaceAll(text, []byte(`$1"first_id"`))
	return []byte(strings.NewReplacer(
		`"MaxAge"`, `"max_age_seconds"`, `"MaxEvents"`, `"max_events"`, `"MaxBytes"`, `"max_bytes"`, `"KeepKeys"`, `"keep_keys_seconds"`,
	).Replace(string(text)))
}

// fixtureKinds has the latest kind of command that each fixture uses, which tells the formats apart.
var fixtureKinds = map[string]raftfsm.Kind{
	"format-1":  raftfsm.KindMixed,
	"format-2":  raftfsm.KindErasures,
	"format-3":  raftfsm.KindMeters,
	"format-4":  raftfsm.KindFilters,
	"format-5":  raftfsm.KindHolds,
	"format-6":  raftfsm.KindBalances,
	"format-7":  raftfsm.KindStatements,
	"format-8":  raftfsm.KindFunctions,
	"format-9":  raftfsm.KindEras,
	"format-10": raftfsm.KindThresholds,
	"format-11": raftfsm.KindNoticeRules,
	"format-12": raftfsm.KindChanges,
	"format-13": raftfsm.KindJobs,
	"format-14": raftfsm.KindPostponed,
}

// latestKindOf returns the latest kind of command that a node's state shows to be in use.
func latestKindOf(n *Node) raftfsm.Kind {
	kind := raftfsm.LatestKind
	for !n.group.FSM.Uses(kind) {
		kind--
	}
	return kind
}

// checkNewFixture returns an error unless this program may write the fixture with a name.
func checkNewFixture(name string) error {
	for _, path := range []string{name + ".zip", name + ".json"} {
		if _, err := os.Stat(filepath.Join("testdata", path)); !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("testdata/%s exists; remove it only if its format has never been released", path)
		}
	}
	if fixtureKinds[name] != raftfsm.LatestKind {
		return fmt.Errorf("this program writes kind %d; if that is %s, add it to fixtureKinds", raftfsm.LatestKind, name)
	}
	return nil
}

func TestNoFixtureIsOverwritten(t *testing.T) {
	t.Parallel()
	for name := range fixtureKinds {
		require.ErrorContains(t, checkNewFixture(name), "exists")
	}
	require.ErrorContains(t, checkNewFixture("format-0"), "fixtureKinds")
}

// TestWriteFixture writes a data directory for [TestEarlierFormatsOpen]. "make fixture" runs it.
// It never overwrites a fixture, because only the program of that time could write it again.
//
// The directory contains everything that the formats can store: events with several topics, times
// and sizes, duplicates, a conflict, a valid token, a revoked token, a topic with events
// removed by retention, a schema, erased events, expired keys, changed meters, notices, rules for a prefix and forever, a
// consumer with conditions, and delayed and paused ones. The log was truncated after a snapshot, and purged. The last events are only in the
// log, as if the process had been killed.
func TestWriteFixture(t *testing.T) {
	name := os.Getenv(fixtureVariable)
	if name == "" {
		t.Skipf("writes testdata/$%s.zip", fixtureVariable)
	}
	require.NoError(t, checkNewFixture(name))
	c := testNode(t, name)
	clock := clockAt(endOfMarch.Add(-time.Hour))
	c.Clock = clock.now
	c.SnapshotBytes, c.TrailingBytes = 64<<10, 1
	n, err := New(c)
	require.NoError(t, err)
	awaitReady(t, n)
	for batch := range 30 {
		_, err := n.service().PublishBatch(t.Context(), fixtureEvents(batch))
		require.NoError(t, err)
	}
	revoked := putToken(t, n, access.Settings{Name: "revoked", Can: []access.Right{access.Read}, Topics: oncelog.TopicPatterns{"*"}})
	putToken(t, n, access.Settings{Name: "shop", Can: []access.Right{access.Publish}, Topics: oncelog.TopicPatterns{"order", "login*"}, Rate: 100})
	require.Eventually(t, func() bool {
		first, err := n.group.Log.FirstIndex()
		return err == nil && first > 1
	}, time.Minute, 10*time.Millisecond, "a snapshot truncates the log")
	require.NoError(t, n.Close())

	c.SnapshotBytes = 0
	n = start(t, c)
	awaitReady(t, n)
	for batch := 25; batch < 35; batch++ { // some of these events are duplicates
		_, err := n.service().PublishBatch(t.Context(), fixtureEvents(batch))
		require.NoError(t, err)
	}
	useEras(ager{caller{t, n}, clock})
	_, err = n.tokens.Remove(t.Context(), revoked)
	require.NoError(t, err)
	removeEvents(t, n, oncelog.RetentionRule{Topic: "login.app", MaxEvents: 50})
	_, err = n.asCluster().Propose(t.Context(), raftfsm.NewSchema("refund*", []byte(`{"type":"object"}`)))
	require.NoError(t, err)
	eraseAndPurge(t, n, oncelog.Erasure{IDs: []uint64{2, 3, 500}, Expired: true, Reason: "ticket 4711"})
	require.NoError(t, n.service().SetRetention(t.Context(), oncelog.RetentionRule{Topic: "refund*", MaxAge: time.Hour}))
	require.NoError(t, n.service().SetRetention(t.Context(), oncelog.RetentionRule{Topic: "order", Forever: true}))
	_, _, err = n.consumers.PutConsumer(t.Context(), "late", oncelog.ConsumerSettings{Where: []string{"batch>30"}})
	require.NoError(t, err)
	useJobs(t, n, "in-the-store")
	useShelf(t, n, "shelf-in-the-store")
	useMeters(t, n)
	useThresholds(t, n, "wallet", oncelog.Thresholds{Notices: "billing", Balance: []string{"0", "5"}, Percent: []string{"80"}})
	useChange(t, n, "wallet", oncelog.MeterChange{Topics: []string{"usage", "batch"}, Aliases: []string{"tokens=units"}, Protected: new(true)})
	useMonths(t, n, clock)
	useChange(t, n, "tokens", oncelog.MeterChange{Where: []string{"source!=only in the log"}})
	useThresholds(t, n, "tokens", oncelog.Thresholds{Notices: "only in the log", Total: []string{"100"}})
	useJobs(t, n, "only-in-the-log")
	useShelf(t, n, "shelf-only-in-the-log")
	useHolds(t, n, "only in the log")
	useBalance(t, n, "only in the log")
	bookkeeper{t, n}.create("rebuilt", new(uint64(0)))
	require.NoError(t, n.service().SetRetention(t.Context(), oncelog.RetentionRule{Topic: "login.web", MaxEvents: 1000, KeepKeys: keptKeys}))
	_, err = n.service().PublishBatch(t.Context(), []oncelog.Event{
		someEvent("only in the log"), usageEvent("fits", "acme", 22, "100"), usageEvent("too much", "acme", 1, "100"),
	})
	require.NoError(t, err)

	// The node is idle now, so the copy looks as if the process had been killed.
	left := filepath.Join(t.TempDir(), name)
	copyWhileOpen(t, left, c.DataDir)
	require.NoError(t, os.Remove(filepath.Join(left, "lock")))
	writeFixture(t, name, left, findingsOf(t, n))
}

// writeFixture saves a directory, and what later versions must find in it.
func writeFixture(t *testing.T, name, dir string, want any) {
	t.Helper()
	archive, err := os.Create(filepath.Join("testdata", name+".zip"))
	require.NoError(t, err)
	w := zip.NewWriter(archive)
	require.NoError(t, w.AddFS(os.DirFS(dir)))
	require.NoError(t, w.Close())
	require.NoError(t, archive.Close())
	text, err := json.MarshalIndent(want, "", "  ")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join("testdata", name+".json"), append(text, '\n'), 0o600))
}

// fixtureEvents returns a batch of the events in a fixture. Each batch number has different events,
// except for one event that is in every batch with a different payload.
func fixtureEvents(batch int) []oncelog.Event {
	day := time.Date(2026, 12, 17, 0, 0, 0, 0, time.UTC)
	var events []oncelog.Event
	for i := range 20 {
		e := someEvent(fmt.Sprintf("%d-%d", batch, i))
		e.Topic = []string{"order", "login.web", "login.app", "größe"}[(batch+i)%4]
		e.Timestamp = day.Add(time.Duration(i*i)*time.Second).AddDate(0, 0, -batch) // each batch is older than the previous one
		e.Payload = fmt.Appendf(nil, `{"batch":%d,"text":"%s"}`, batch, strings.Repeat("x", 10*i))
		events = append(events, e)
	}
	strange := oncelog.Event{Topic: "größe", EventID: "日本", Source: "ß", Timestamp: time.Date(1678, 1, 1, 0, 0, 0, 0, time.UTC)}
	strange.Payload = fmt.Appendf(nil, `{"big":123456789012345678901234567890,"esc":"\u0041\n","nest":[[{}]],"batch":%d}`, batch)
	large := someEvent(fmt.Sprintf("large-%d", batch/10)) // it takes up several chunks in the log
	large.Payload = fmt.Appendf(nil, `{"text":"%s"}`, strings.Repeat("y", 40_000))
	return append(events, strange, large)
}

// useMeters leaves a meter of earlier events, a meter with a refusal and a forgotten row, one with several
// functions, and the number of a removed meter.
func useMeters(t *testing.T, n *Node) {
	t.Helper()
	batch := []string{"batch"}
	for _, m := range []oncelog.Meter{
		tokensMeter,
		{Name: "batches", Topics: []string{"*"}, Sum: "batch", By: []string{"topic"}, Window: "year"},
		{Name: "functions", Topics: []string{"*"}, By: []string{"topic"}, Also: oncelog.MeterFunctions{
			Sum: batch, Min: batch, Max: batch, Avg: batch, Last: []string{"batch", "tokens"},
		}},
		{Name: "removed", Topics: []string{"*"}},
	} {
		_, _, err := n.meters.CreateMeter(t.Context(), m)
		require.NoError(t, err)
		awaitMeter(t, n, m.Name)
	}
	_, err := n.service().PublishBatch(t.Context(), []oncelog.Event{
		usageEvent("1", "acme", 60, "100"), usageEvent("2", "acme", 60, "100"), usageEvent("3", "bolt", 1, ""),
	})
	require.NoError(t, err)
	_, err = n.local().ForgetRows(t.Context(), "tokens", []string{"customer=bolt"})
	require.NoError(t, err)
	useHolds(t, n, "in the store")
	useBalance(t, n, "in the store")
	useExpiry(t, n)
	require.NoError(t, n.meters.RemoveMeter(t.Context(), "removed"))
	awaitPending(t, n)
}

// useJobs leaves a paused consumer with a delay, a dead letter, a retried one, and an event with a long pause.
func useJobs(t *testing.T, n *Node, name string) {
	t.Helper()
	k, ctx := n.consumers, t.Context()
	_, _, err := k.PutConsumer(ctx, name, oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{"order"}, Lanes: 256, Delay: time.Second})
	require.NoError(t, err)
	got, err := k.Claim(ctx, name, wire.ClaimRequest{Member: "worker", Limit: 3})
	require.NoError(t, err)
	require.Len(t, got.Events, 3)
	_, err = k.Ack(ctx, name, wire.Ack{Claim: got.Claim, Failed: []wire.Failure{
		{ID: got.Events[0].ID, GiveUp: true}, {ID: got.Events[1].ID, GiveUp: true}, {ID: got.Events[2].ID, Retry: new(time.Hour)},
	}})
	require.NoError(t, err)
	retried, err := k.RetryDeadLetters(ctx, name, []uint64{got.Events[0].ID})
	require.NoError(t, err)
	require.EqualValues(t, 1, retried.Count)
	_, err = k.PauseConsumer(ctx, name, true)
	require.NoError(t, err)
}

// useShelf leaves a consumer with a key, a postponed event, a dropped one, and a woken one whose claim holds its lane.
func useShelf(t *testing.T, n *Node, name string) {
	t.Helper()
	k, ctx := n.consumers, t.Context()
	_, _, err := k.PutConsumer(ctx, name, oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{"order"}, Key: "source"})
	require.NoError(t, err)
	got, err := k.Claim(ctx, name, wire.ClaimRequest{Member: "worker", Limit: 3})
	require.NoError(t, err)
	ack := wire.Ack{Claim: got.Claim}
	for _, e := range got.Events {
		ack.Postponed = append(ack.Postponed, wire.Postponement{ID: e.ID, Until: time.Date(2200, time.January, 1, 0, 0, 0, 0, time.UTC)})
	}
	_, err = k.Ack(ctx, name, ack)
	require.NoError(t, err)
	require.NoError(t, k.RemoveDeadLetter(ctx, name, got.Events[1].ID))
	_, err = k.RetryDeadLetters(ctx, name, []uint64{got.Events[2].ID})
	require.NoError(t, err)
	_, err = k.SeekConsumer(ctx, name, oncelog.Newest)
	require.NoError(t, err)
	got, err = k.Claim(ctx, name, wire.ClaimRequest{Member: "worker"})
	require.NoError(t, err)
	require.Len(t, got.Events, 1)
	_, err = n.asCluster().Propose(ctx, raftfsm.NewClearReasons(consumer.Clear{Name: name, Failures: []consumer.Failure{{ID: got.Events[0].ID}}}))
	require.NoError(t, err)
}

// useEras leaves a dropped era with its emptied blocks, and one event in the next era. It takes an hour.
func useEras(a ager) {
	a.keepKeys("lines", time.Minute)
	a.fillEra("lines", "expired")
	a.pass(59 * time.Minute)
	require.NoError(a.t, a.n.service().SetRetention(a.t.Context(), oncelog.RetentionRule{Topic: "lines", MaxEvents: 10, KeepKeys: keptKeys}))
	e := usageAt(a.clock.now(), "kept", "acme", 0)
	e.Topic = "lines"
	_, err := a.n.Publish(a.t.Context(), e)
	require.NoError(a.t, err)
}

func useThresholds(t *testing.T, n *Node, meter string, thresholds oncelog.Thresholds) {
	t.Helper()
	_, err := n.meters.SetThresholds(t.Context(), meter, thresholds, false)
	require.NoError(t, err)
}

func useChange(t *testing.T, n *Node, meter string, change oncelog.MeterChange) {
	t.Helper()
	_, err := n.local().ChangeMeter(t.Context(), meter, change)
	require.NoError(t, err)
}

// useMonths leaves a closed month and an archived span in the store.
func useMonths(t *testing.T, n *Node, clock *setClock) {
	t.Helper()
	b := bookkeeper{t, n}
	b.book(usageEvent("used", "acme", 20, ""), usageEvent("refunded", "acme", -2, ""))
	clock.set(time.Now())
	b.book(grantEvent("months later", 5, forever))
	_, err := n.group.Store.Flush()
	require.NoError(t, err)
}

// useHolds settles a hold, releases one, and leaves one open.
func useHolds(t *testing.T, n *Node, name string) {
	t.Helper()
	var holds []oncelog.Hold
	for i := range 3 {
		h := usageHold(fmt.Sprint(name, " ", i), "cato", 7, "100")
		h.TTL = oncelog.MaxHoldTTL
		_, err := n.local().Hold(t.Context(), h)
		require.NoError(t, err)
		holds = append(holds, h)
	}
	_, err := n.Publish(t.Context(), usageEvent(holds[0].EventID, "cato", 5, ""))
	require.NoError(t, err)
	require.NoError(t, n.service().Release(t.Context(), holds[1].Key(), holds[1].Holder))
}

// removeEvents sets a rule and waits until no event exceeds it.
func removeEvents(t *testing.T, n *Node, rule oncelog.RetentionRule) {
	t.Helper()
	require.NoError(t, n.service().SetRetention(t.Context(), rule))
	require.Eventually(t, func() bool {
		_ = n.retention.Work(t.Context()) // The node itself does this only every 10 seconds.
		trims, err := n.group.Store.PlanTrims(t.Context(), 1, func(topic string) store.Keep {
			if topic != rule.Topic {
				return store.Keep{}
			}
			return store.Keep{Events: rule.MaxEvents}
		})
		return err == nil && len(trims) == 0
	}, time.Minute, 10*time.Millisecond)
}

func putToken(t *testing.T, n *Node, s access.Settings) (id uint32) {
	t.Helper()
	id, value, _, err := access.New(s, time.Now())
	require.NoError(t, err)
	_, err = n.tokens.Put(t.Context(), id, value)
	require.NoError(t, err)
	return id
}

// useExpiry leaves a meter with a horizon, a removed row and a late event. Its keep is gone, so that time doesn't
// change what later versions find.
func useExpiry(t *testing.T, n *Node) {
	t.Helper()
	m, now := rateMeter, n.config.Clock()
	m.Topics, m.Window, m.Keep = []string{"rated"}, "2h", "2d"
	_, _, err := n.meters.CreateMeter(t.Context(), m)
	require.NoError(t, err)
	for _, age := range []time.Duration{0, 24 * time.Hour, 72 * time.Hour} {
		e := usageAt(now.Add(-age), age.String(), "acme", 1)
		e.Topic = "rated"
		_, err := n.Publish(t.Context(), e)
		require.NoError(t, err)
	}
	shortenKeep(t, n, 1)
	_, err = n.meters.SetKeep(t.Context(), m.Name, oncelog.KeepForever)
	require.NoError(t, err)
}
