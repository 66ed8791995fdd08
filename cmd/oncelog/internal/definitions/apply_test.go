package definitions

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/ruleset"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
)

func startNode(t *testing.T) *client.Client {
	testenv.SkipShort(t)
	return clustertest.Start(t, clustertest.WithNodes(1)).Client()
}

func silent() *console.Console { return console.New(nil, io.Discard, io.Discard) }

func apply(ctx context.Context, log *client.Client, f *File, allowLoss bool) error {
	p, err := NewPlan(ctx, log, f)
	if err != nil {
		return err
	}
	return p.Apply(ctx, silent(), log, allowLoss)
}

func planOf(t *testing.T, log *client.Client, text string) *Plan {
	p, err := NewPlan(t.Context(), log, fileOf(t, text))
	require.NoError(t, err)
	return p
}

// publish stores ten events in each topic.
func publish(t *testing.T, log *client.Client, topics ...string) {
	var events []oncelog.Event
	for i := range 10 * len(topics) {
		events = append(events, oncelog.Event{
			Topic: topics[i/10], EventID: fmt.Sprint(i), Timestamp: time.Now(), Source: "test", Payload: []byte(`{"n":1}`),
		})
	}
	_, err := log.PublishBatch(t.Context(), events)
	require.NoError(t, err)
}

// trap interrupts one PUT, before or after its effect.
type trap struct {
	hasEffect bool
	// The trap closes sprung when it has a request, and the test closes released to abort that request.
	sprung, released chan struct{}
}

func withTraps(next *atomic.Pointer[trap]) clustertest.Option {
	return clustertest.WithConfig(func(c *node.Config) {
		c.Middleware = func(api http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				var caught *trap
				if r.Method == http.MethodPut && !r.URL.Query().Has("dry_run") {
					caught = next.Swap(nil)
				}
				if caught == nil {
					api.ServeHTTP(w, r)
					return
				}
				if caught.hasEffect {
					api.ServeHTTP(httptest.NewRecorder(), r)
				}
				close(caught.sprung)
				<-caught.released
				panic(http.ErrAbortHandler)
			})
		}
	})
}

// Each step is interrupted twice: the command dies before its request arrives, and then dies together with the leader
// before it gets the response.
func TestRepeatingFinishesAfterAKillAtEachStep(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	const before = `
		meter.old = {topic = "*", window = "day", keep = "2d"}
		consumer.old = {topic = "logs.*", where = "n=1"}
		retention."*".max-events = 10`
	const after = `
		schema."*".json = "false"
		schema."logs.*".json = "true"
		meter.old = {topic = "*", window = "day", keep = "3d"}
		meter.new = {topic = "logs.*", sum = "n", thresholds = {notices = "billing", total = 5}}
		consumer.old = {topic = "logs.*", where = "n=1", lease = "1m"}
		consumer.new = {}
		retention."*".max-events = 20
		retention."logs.audit".forever = true`
	var next atomic.Pointer[trap]
	c := clustertest.Start(t, withTraps(&next))
	log, file := c.Client(), fileOf(t, after)
	require.NoError(t, apply(t.Context(), log, fileOf(t, before), true))
	publish(t, log, "logs.web", "logs.audit")

	interrupt := func(hasEffect bool) {
		caught := &trap{hasEffect, make(chan struct{}), make(chan struct{})}
		next.Store(caught)
		defer close(caught.released)
		ctx, kill := context.WithCancel(t.Context())
		defer kill()
		ended := make(chan error, 1)
		go func() { ended <- apply(ctx, log, file, false) }()
		select {
		case <-caught.sprung:
			kill()
			require.Error(t, <-ended)
		case err := <-ended:
			t.Fatalf("the command has sent nothing: %v", err)
		}
	}
	steps, kills := planOf(t, log, after).Changes(), 0
	for ; planOf(t, log, after).Differs(); kills++ {
		require.Less(t, kills, 5*steps, "the command makes no progress")
		interrupt(false)
		interrupt(true)
		leader := c.Leader()
		c.Crash(leader)
		c.Restart(leader)

		s, err := readDefinitions(t.Context(), log)
		require.NoError(t, err)
		require.NotEqualValues(t, 20, ruleset.Finder(s.rules)("logs.audit").MaxEvents)
		require.False(t, len(s.schemas) == 1 && s.schemas[0].Topic == "*", "logs.* is rejected")
		require.True(t, len(s.rules) == 1 || s.meter("new").Ready, "a rule came before the meter had counted")
		for _, consumer := range s.consumers {
			require.Zero(t, consumer.Done)
		}
	}
	t.Logf("%d steps, %d kills of the command, and %d of the leader", steps, 2*kills, kills)
	require.GreaterOrEqual(t, kills, strings.Count(after, "\n"))
	require.Len(t, c.Events(), 20)
	for _, name := range []string{"old", "new"} {
		totals, err := log.MeterTotals(t.Context(), name, oncelog.MeterQuery{}, oncelog.Linearizable)
		require.NoError(t, err)
		require.EqualValues(t, 20, totals.Count)
	}
}

func TestThePreviewConsidersTheWholeFileAndALossStopsEverything(t *testing.T) {
	t.Parallel()
	log := startNode(t)
	publish(t, log, "a", "b")
	const text = `
		schema."*".json = '{"required": ["usd"]}'
		schema.a.json = "true"
		meter.m.topic = "a"
		retention."*".max-events = 3
		retention.a.forever = true`
	p := planOf(t, log, text)
	require.Equal(t, "create a accepts 10 recent events; "+
		"LOSS * rejects 10 of 10 recent events, such as event 20 in b: /payload/usd is required; "+
		"create m counts 10 stored events; create a keeps all events; LOSS * max-events 3, removes about 7 events now: 7 of b", outline(p))
	require.EqualError(t, p.Apply(t.Context(), silent(), log, false), "--allow-loss is needed for 2 changes")
	require.Equal(t, outline(p), outline(planOf(t, log, text)))
}

func TestAStepThatHasBecomeALossIsNotTaken(t *testing.T) {
	t.Parallel()
	log := startNode(t)
	require.NoError(t, log.SetRetention(t.Context(), oncelog.RetentionRule{MaxEvents: 1}))
	p := planOf(t, log, "retention.a.max-events = 2")
	require.NoError(t, log.SetRetention(t.Context(), oncelog.RetentionRule{MaxEvents: 3}))
	require.ErrorContains(t, p.Apply(t.Context(), silent(), log, false), "has changed in the meantime")
}

func TestSelectionsAndThresholdsCountAsAWhole(t *testing.T) {
	t.Parallel()
	log := startNode(t)
	for _, text := range []string{
		"consumer.c = {topic = 'a', where = 'n=1', attempts = 3}",
		"consumer.c = {source = 's', attempts = 0}",
		"meter.m = {topic = 'a', thresholds = {notices = 'n', percent = [90, '80.0'], of = 'quota'}}",
		"meter.m = {topic = 'a', thresholds = {notices = 'n', total = 2.5}}",
		"meter.m = {topic = 'a', thresholds.off = true}",
	} {
		require.True(t, planOf(t, log, text).Differs())
		require.NoError(t, apply(t.Context(), log, fileOf(t, text), true))
		require.False(t, planOf(t, log, text).Differs())
	}
}

func TestASchemaIsNotTriedOnNotices(t *testing.T) {
	t.Parallel()
	log := startNode(t)
	const meter = "meter.m = {topic = 'a', thresholds = {notices = 'billing', total = 1}}\n"
	require.NoError(t, apply(t.Context(), log, fileOf(t, meter), false))
	publish(t, log, "a")
	require.Equal(t, "create * accepts 10 recent events", outline(planOf(t, log, meter+`schema."*".json = '{"required": ["n"]}'`)))
}

func TestAPlanWarnsOfAMisspelledFieldAndOfAFractionAsPercent(t *testing.T) {
	t.Parallel()
	log := startNode(t)
	publish(t, log, "a")
	p := planOf(t, log, "[meter.m] | topic = 'a' | sum = 'tokns' | thresholds = {notices = 'b', percent = 0.8, of = 'n'}")
	require.NoError(t, p.Check(false))
	require.Regexp(t, "f:3: meter m: .*tokns", p.Warnings.Error())
	require.Regexp(t, "f:4: .* less than 1%", p.Warnings.Error())
}

func TestAPlanShowsWhatAMisspelledRuleLeavesUnprotected(t *testing.T) {
	t.Parallel()
	log := startNode(t)
	const exceptions = "retention.invoices.forever = true | retention.'log*'.max-events = 20 | "
	require.Empty(t, planOf(t, log, exceptions).Warnings, "a new cluster has no topics yet")
	publish(t, log, "click", "invoice", "logs")
	p := planOf(t, log, exceptions+"retention.'*'.max-events = 3")
	assert.Contains(t, outline(p), "removes about 14 events now: 7 of click, 7 of invoice")
	assert.Equal(t, "f:1: retention invoices: the rule matches no topic; did you mean invoice?", p.Warnings.Error())

	require.NoError(t, apply(t.Context(), log, fileOf(t, exceptions), true))
	require.Empty(t, planOf(t, log, exceptions).Warnings)
	require.Len(t, planOf(t, log, exceptions+"retention.'*'.max-events = 3").Warnings, 1)
}

func TestAPlanTriesANewBalanceOnTheStoredGrants(t *testing.T) {
	t.Parallel()
	log := startNode(t)
	publish(t, log, "payment")
	for i := range 3 {
		_, err := log.Publish(t.Context(), oncelog.Event{
			Topic: "grant", EventID: fmt.Sprint(i), Timestamp: time.Now(), Source: "test", Payload: []byte(`{"n":1,"expires":"never"}`),
		})
		require.NoError(t, err)
	}
	const balance = "[meter.m] | topic = 'a' | sum = 'n' | "
	p := planOf(t, log, balance+"grants = 'payment' | after = 0")
	assert.Regexp(t, `^LOSS m .*, rejects 10 of 10 recent grants, such as event 10: it needs the field "expires"`, outline(p))

	p = planOf(t, log, balance+"grants = 'grant' | after = 12")
	assert.Contains(t, p.Warnings.Error(), "f:5: meter m: the balance leaves out 2 grants up to position 12")
	require.NoError(t, p.Check(false))

	p = planOf(t, log, balance+"grants = 'grant' | after = 10")
	require.Len(t, p.Warnings, 1)
	require.Contains(t, p.Warnings.Error(), "if this replaces a balance")
	require.NoError(t, p.Apply(t.Context(), silent(), log, false))

	// The older balance still decides which grants are rejected.
	p = planOf(t, log, "[meter.next] | topic = 'a' | sum = 'usd' | grants = 'grant' | after = 0")
	assert.Contains(t, p.Warnings.Error(), "it would skip 3 of 3 recent grants")
	require.NoError(t, p.Check(false))
}

func TestASchemaForAPrefixIsTriedOnEachTopic(t *testing.T) {
	t.Parallel()
	log := startNode(t)
	_, err := log.Publish(t.Context(), oncelog.Event{Topic: "order.rare", EventID: "1", Timestamp: time.Now(), Source: "test", Payload: []byte(`{}`)})
	require.NoError(t, err)
	publish(t, log, slices.Repeat([]string{"order.busy"}, 101)...)
	require.Equal(t, "LOSS order.* rejects 1 of 1,001 recent events, such as event 1 in order.rare: /payload/n is required",
		outline(planOf(t, log, `schema."order.*".json = '{"required": ["n"]}'`)))
}

func TestAPlanWarnsOfWhatAChangedBalanceRisks(t *testing.T) {
	t.Parallel()
	log := startNode(t)
	const balance = "[meter.m] | sum = 'n' | grants = 'g' | "
	const rule = " | [retention.b] | max-age = '2d'"
	require.NoError(t, apply(t.Context(), log, fileOf(t, balance+"topic = 'a'"), false))
	warnings := func(text string) string { return planOf(t, log, balance+text).Warnings.Error() }
	require.Empty(t, warnings("topic = 'a'"+rule))
	require.Regexp(t, "(?s)needs b too.*create credit.*can't be rebuilt.*protect = true$", warnings("topic = ['a', 'b']"+rule))
	require.Regexp(t, "partial history$", warnings("topic = ['a', 'b'] | protect = true"+rule))
}

func TestAPlanWarnsOfAConditionOnARenamedAmount(t *testing.T) {
	t.Parallel()
	log := startNode(t)
	const meter = "[meter.m] | topic = 'a' | sum = 'n' | "
	const both = meter + "where = 'n>0' | alias = 'n=cost'"
	for _, has := range []string{"", meter + "where = 'n>0'", meter + "where = [] | alias = 'n=cost'", both} {
		require.NoError(t, apply(t.Context(), log, fileOf(t, has), true))
		assert.Equal(t, has != both, strings.Contains(planOf(t, log, both).Warnings.Error(), `"n>0" ignores aliases`), has)
	}
}

func TestAPlanHasTheProblemsThatTheNodeFinds(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	c := clustertest.Start(t, clustertest.WithNodes(1), clustertest.WithClock(time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC)))
	log := c.Client()
	const existing = `meter.watched = {topic = 'a', thresholds = {notices = 'notices', total = 99}}
		meter.wide.topic = ['a*', 'b'] | meter.old.topic = 'a' | retention.trimmed.max-age = '1d'`
	require.NoError(t, apply(t.Context(), log, fileOf(t, existing), true))
	publish(t, log, "a", "trimmed")
	for i := 1; i < oncelog.MaxMeterRevisions; i++ {
		_, err := log.ChangeMeter(t.Context(), "old", oncelog.MeterChange{Where: []string{fmt.Sprint("n!=", i)}})
		require.NoError(t, err)
	}
	c.Advance(72 * time.Hour)

	const balance = "[meter.m] | topic = 'b' | sum = 'n' | "
	for text, want := range map[string]string{
		"[meter.m] | topic = 'a' | window = 'minute'":     "f:1: meter m: keep must be a duration",
		"[meter.wide] | topic = ['a', 'b']":               `f:2: meter wide: topic must still select "a\*"`,
		"[meter.watched] | topic = '*'":                   "f:2: .* its own notices",
		`[meter.watched] | topic = 'a' | where = "a='x'"`: "f:3: meter watched: where",
		"[meter.old] | topic = 'a' | where = 'n>0'":       "f:1: .* 100 revisions",
		balance + "grants = 'a'":                          "f:1: .* has already had events.*after",
		balance + "grants = 'notices'":                    "f:1: .* its notices",
		balance + "grants = 'trimmed' | after = 0":        "f:1: .* retention has removed",
		balance + "grants = 'g' | after = 99":             "f:5: .* ends at position 20",
	} {
		assert.Regexp(t, "^"+want, planOf(t, log, text).Problems.Error(), text)
	}
	assert.Regexp(t, "will lack 10 events that retention has removed", planOf(t, log, "meter.m.topic = 'trimmed'").Warnings.Error())
	// An earlier step frees the topic of notices.
	require.NoError(t, apply(t.Context(), log, fileOf(t, "meter.watched = {topic = '*', thresholds.off = true}"), true))
}
