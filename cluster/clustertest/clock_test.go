package clustertest_test

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const day = 24 * time.Hour

var january15 = time.Date(2030, 1, 15, 0, 0, 0, 0, time.UTC)

// user calls a follower's API in a cluster with a test clock.
type user struct {
	*clustertest.Cluster
	t   *testing.T
	url string
}

// onTestClock runs a test on virtual time. An advance then takes so little of it that no background work steps in.
func onTestClock(t *testing.T, test func(user)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := start(t, clustertest.WithClock(january15))
		test(user{c, t, c.Follower().URL()})
	})
}

// send returns the status and the body of a response. request is a method, a path and any body. NOW stands for the time.
func (u user) send(request string) string {
	u.t.Helper()
	method, rest, _ := strings.Cut(strings.ReplaceAll(request, "NOW", u.Now().Format(time.RFC3339Nano)), " ")
	path, body, _ := strings.Cut(rest, " ")
	r, err := http.NewRequestWithContext(u.t.Context(), method, u.url+path, strings.NewReader(body))
	require.NoError(u.t, err)
	r.Header.Set("Content-Type", "application/json")
	if strings.Contains(body, "specversion") {
		r.Header.Set("Content-Type", "application/cloudevents+json")
	}
	response, err := u.HTTPClient().Do(r)
	require.NoError(u.t, err)
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	require.NoError(u.t, err)
	return fmt.Sprintf("%d %s", response.StatusCode, text)
}

func (u user) do(requests ...string) {
	u.t.Helper()
	for _, request := range requests {
		require.Regexp(u.t, "^2", u.send(request), request)
	}
}

func event(topic, id, payload string) string {
	return fmt.Sprintf(`{"topic":%q,"event_id":%q,"source":"test","timestamp":"NOW","payload":%s}`, topic, id, payload)
}

const (
	createWallet = `PUT /meters/wallet {"topics":["usage"],"sum":"usd","grants":"grant"}`
	createMailer = `PUT /consumers/mailer {"topics":["usage"],"lease_seconds":3600}`
	claimAsA     = `POST /consumers/mailer/claim {"member":"a"}`
	claimAsB     = `POST /consumers/mailer/claim {"member":"b"}`
	failForADay  = `POST /consumers/mailer/ack {"claim":1,"failed":[{"id":1,"reason":"down","retry_seconds":86400}],"release":true}`
)

var useADollar = "POST /publish " + event("usage", "r1", `{"usd":1}`)

// deadline is something that happens some time after its setup. before and after are patterns for the response
// to ask.
type deadline struct {
	name          string
	setup         []string
	due           time.Duration
	ask           string
	before, after string
}

var deadlines = []deadline{
	{
		"a month closes",
		[]string{createWallet, useADollar},
		17 * day,
		"GET /meters/wallet/statement?month=2030-01", `"closed":false`, `"closed":true`,
	},
	{
		"last-month moves",
		[]string{useADollar},
		17 * day,
		"GET /aggregate?since=last-month&until=this-month", `"count":0`, `"count":1`,
	},
	{
		"empty windows reach the present",
		[]string{useADollar},
		2 * day,
		"GET /aggregate?since=2030-01-15&window=day&empty=true", `"2030-01-16T[^{]*\]`, `"2030-01-17T[^{]*\]`,
	},
	{
		"an allowance expires",
		[]string{createWallet, "POST /publish " + event("grant", "trial", `{"usd":5,"expires":"2030-01-29T00:00:00Z"}`)},
		14 * day,
		"GET /meters/wallet/totals", `"balance":"5"`, `"balance":"0"`,
	},
	{
		"a hold expires",
		[]string{createWallet, "POST /holds " + event("usage", "r1", `{"usd":1},"holder":"a","ttl":600,"limits":{"wallet":9}`)},
		10 * time.Minute,
		"GET /meters/wallet/totals?held=true&empty=true", `"held":{"usd":"1"`, `"held":{"usd":"0"`,
	},
	{"a lease ends", []string{createMailer, useADollar, claimAsA}, time.Hour, claimAsB, `"claim":(0|null)`, `"r1"`},
	{"a retry is due", []string{createMailer, useADollar, claimAsA, failForADay}, day, claimAsB, `"claim":(0|null)`, `"attempt":2`},
	{
		"retention removes an event",
		[]string{`PUT /retention {"topic":"usage","max_age_seconds":7776000}`, useADollar},
		90 * day,
		"GET /events?topic=usage", `"r1"`, `^200 \[\s*\]`,
	},
	{
		"a day's window expires",
		[]string{`PUT /meters/daily {"topics":["usage"],"window":"day","keep":"7d"}`, useADollar},
		8 * day,
		"GET /meters/daily/totals?at=2030-01-15", `"count":1`, `^410`,
	},
	{
		"a window expires in a new log",
		[]string{`PUT /meters/rate {"topics":["usage"],"window":"minute","keep":"2m"}`, useADollar},
		3 * time.Minute,
		"GET /meters/rate/totals?at=2030-01-15", `"count":1`, `^410`,
	},
}

// margin is more than a start and a failover take, during which the clock runs.
const margin = 30 * time.Second

func TestNothingHappensEarlyAndEverythingHasHappenedAfterAnAdvance(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(user){
		"no fault":           func(user) {},
		"the leader crashes": func(u user) { u.Crash(u.Leader()) },
	} {
		for _, d := range deadlines {
			t.Run(name+"/"+d.name, func(t *testing.T) {
				onTestClock(t, func(u user) {
					u.do(d.setup...)
					u.Advance(d.due - margin)
					require.Regexp(u.t, d.before, u.send(d.ask))
					fault(u)
					u.Advance(margin)
					require.Regexp(u.t, d.after, u.send(d.ask))
				})
			})
		}
	}
}

func TestAFailoverDelaysNoDeadline(t *testing.T) {
	t.Parallel()
	onTestClock(t, func(u user) {
		u.do(`PUT /meters/daily {"topics":["usage"],"window":"day","keep":"7d"}`, useADollar)
		u.AdvanceTo(january15.Add(7 * day))
		u.Isolate(u.Leader())
		u.AdvanceTo(january15.Add(8 * day))
		require.Regexp(u.t, "^410", u.send("GET /meters/daily/totals?at=2030-01-15"))
	})
}

func TestAnAdvanceLetsANewMeterCountFirst(t *testing.T) {
	t.Parallel()
	onTestClock(t, func(u user) {
		u.do(`PUT /retention {"topic":"usage","max_age_seconds":3600}`, useADollar, `PUT /meters/calls {"topics":["usage"]}`)
		u.Advance(time.Hour)
		require.Empty(u.t, u.Events("usage"))
		require.Contains(u.t, u.send("GET /meters/calls/totals"), `"count":1`)
	})
}

func TestKeysExpireWithTheClock(t *testing.T) {
	t.Parallel()
	onTestClock(t, func(u user) {
		log, ctx := u.Client(), u.t.Context()
		require.NoError(u.t, log.SetRetention(ctx, oncelog.RetentionRule{Topic: "order", MaxAge: day, KeepKeys: 30 * day}))
		era := make([]oncelog.Event, 10_000)
		for i := range era {
			era[i] = order(strconv.Itoa(i))
			era[i].Timestamp = u.Now()
		}
		_, err := log.PublishBatch(ctx, era)
		require.NoError(u.t, err)

		u.Advance(30*day - margin)
		receipt, err := log.Publish(ctx, era[0])
		require.NoError(u.t, err)
		require.Equal(u.t, oncelog.Duplicate, receipt.Status)
		u.Advance(17 * day) // an era lasts for half of the keep
		_, err = log.Publish(ctx, era[0])
		require.ErrorContains(u.t, err, "too old")
	})
}

func TestANoticeIsJudgedByTheClock(t *testing.T) {
	t.Parallel()
	onTestClock(t, func(u user) {
		u.do(createWallet, `PUT /meters/wallet/thresholds {"notices":"billing","balance":["2"]}`,
			"POST /publish "+event("grant", "trial", `{"usd":5,"expires":"2030-01-29T00:00:00Z"}`))
		u.Advance(14*day - 2*time.Minute)
		u.do(useADollar)
		u.Advance(2 * time.Minute)
		require.Empty(u.t, u.Events("billing"), "an expiry alone causes no notice")
		u.do("POST /publish " + event("usage", "r2", `{"usd":1}`))
		require.Len(u.t, u.Events("billing"), 1)
	})
}

func TestAnAdvanceWakesAWaitingWorker(t *testing.T) {
	t.Parallel()
	onTestClock(t, func(u user) {
		u.do(createMailer, useADollar, claimAsA, failForADay)
		begin, advanced := time.Now(), make(chan struct{})
		time.AfterFunc(time.Second, func() {
			defer close(advanced)
			u.do(`POST /test/clock {"by":"1d"}`)
		})
		assert.Contains(u.t, u.send(`POST /consumers/mailer/claim {"member":"b","wait":20}`), `"attempt":2`)
		assert.Less(u.t, time.Since(begin), 2*time.Second)
		<-advanced
	})
}

func TestAFailingEventLooksStuckByTheClock(t *testing.T) {
	t.Parallel()
	onTestClock(t, func(u user) {
		u.do(createMailer, useADollar, claimAsA, failForADay)
		require.NotContains(u.t, u.send("GET /consumers/mailer"), `"stuck":1`)
		u.Advance(time.Hour)
		require.Contains(u.t, u.send("GET /consumers/mailer"), `"stuck":1`)
	})
}

func TestANodeThatMissedAnAdvanceHasItsTime(t *testing.T) {
	t.Parallel()
	onTestClock(t, func(u user) {
		u.do(createMailer, useADollar, claimAsA)
		absent := u.Follower()
		u.Crash(absent)
		u.Advance(time.Hour)
		u.Restart(absent)
		require.Contains(u.t, u.send(claimAsB), `"r1"`)
	})
}

func TestTheNodesDateEverythingByTheClock(t *testing.T) {
	t.Parallel()
	onTestClock(t, func(u user) {
		u.do(`POST /test/clock {"to":"2030-03-01T01:00:00+01:00"}`, createWallet,
			`POST /publish {"specversion":"1.0","id":"1","source":"test","type":"login","data":{}}`,
			`POST /v1/logs {"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"hello"}}]}]}]}`)
		events := u.Events()
		require.Len(u.t, events, 2)
		for _, e := range events {
			require.WithinDuration(u.t, u.Now(), e.Timestamp, time.Second)
			require.WithinDuration(u.t, u.Now(), e.ProcessedAt, time.Second)
		}
		require.Contains(u.t, u.send("GET /test/clock"), `{"now":"2030-03-01T00:00:0`)
		require.Contains(u.t, u.send("GET /audit"), `"at":"2030-03-01T00:00:0`)
		require.Contains(u.t, u.send("GET /cluster"), `"test_clock":true`)
		require.Contains(u.t, u.send("GET /cluster"), `"good"`)
	})
}

func TestABadAdvanceMovesNothing(t *testing.T) {
	t.Parallel()
	onTestClock(t, func(u user) {
		for body, response := range map[string]string{
			`{}`:                            `^422.*needs either`,
			`{"by":"1d","to":"2031-01-01"}`: `^422.*needs either`,
			`{"by":"-1d"}`:                  `^422.*never moves back`,
			`{"by":"1 month"}`:              `^422.*for months, give a date`,
			`{"by":"31"}`:                   `^422.*such as 90s`,
			`{"by":31}`:                     `^422.*/by`,
			`{"by":"171y2000h"}`:            `^422.*beyond the year 2200`,
			`{"by":"9999y"}`:                `^422.*/by`,
			`{"to":"2201-01-01"}`:           `^422.*beyond the year 2200`,
			`{"to":"2030-02-30"}`:           `^422.*/to`,
			`{"to":"01/02/2031"}`:           `^422.*/to`,
			`{"to":"31d"}`:                  `^422.*/to`,
			`{"to":"2031"}`:                 `^422.*/to`,
			`{"by":"1d","days":2}`:          `^422.*/days`,
			`{"to":"2029-01-01"}`:           `^200`,
		} {
			assert.Regexp(u.t, response, u.send("POST /test/clock "+body), body)
		}
		require.WithinDuration(u.t, january15, u.Now(), margin)
	})
}

func TestRepeatingAnInterruptedAdvanceCompletesIt(t *testing.T) {
	t.Parallel()
	onTestClock(t, func(u user) {
		u.do(`PUT /retention {"topic":"usage","max_age_seconds":2592000}`, useADollar)
		leader, own := u.Leader(), u.Follower()
		isolated := make(chan struct{})
		time.AfterFunc(20*time.Millisecond, func() {
			defer close(isolated)
			u.Isolate(leader)
			u.Isolate(own)
		})
		require.Regexp(u.t, `^503.*has only reached 2030-01`, u.send(`POST /test/clock {"to":"2030-02-15"}`))
		<-isolated
		require.Greater(u.t, u.Now().Sub(january15), day)
		u.Heal()
		require.Len(u.t, u.Events("usage"), 1)
		u.do(`POST /test/clock {"to":"2030-02-15"}`)
		require.Empty(u.t, u.Events("usage"))
	})
}

func TestAFailedTestShowsThatItsServiceHasTheRealDate(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	outputWith := func(timestamp time.Time) string {
		return outputOf(t, func(t testing.TB) {
			c := clustertest.Start(t, clustertest.WithNodes(1), clustertest.WithClock(time.Unix(1e9, 0)))
			e := order("1")
			e.Timestamp = timestamp
			_, err := c.Client().PublishBatch(t.Context(), []oncelog.Event{e})
			t.Fatal(err)
		})
	}
	require.Contains(t, outputWith(time.Now()), "clustertest: an event in the topic order has the real date")
	require.NotContains(t, outputWith(time.Unix(1e9, 0)), "real date")
}

func TestMistakesWithTheClockFailATest(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	require.Contains(t, outputOf(t, func(t testing.TB) { clustertest.Start(t, clustertest.WithNodes(1)).Advance(day) }), "pass WithClock")
	require.Contains(t, outputOf(t, func(t testing.TB) { clustertest.Start(t, clustertest.WithClock(time.Time{})) }), "between 1970 and 2200")
}

// Each month has 1,000 events, which a meter counts by day, and which retention removes.
func BenchmarkAMonth(b *testing.B) {
	for _, nodes := range []int{1, 3} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			c := clustertest.Start(b, clustertest.WithNodes(nodes), clustertest.WithClock(january15))
			log := c.Client()
			_, err := log.CreateMeter(b.Context(), oncelog.Meter{Name: "daily", Topics: []string{"order"}, Window: "day", Keep: "7d"})
			require.NoError(b, err)
			require.NoError(b, log.SetRetention(b.Context(), oncelog.RetentionRule{Topic: "order", MaxAge: 20 * day}))
			for b.Loop() {
				b.StopTimer()
				orders := make([]oncelog.Event, 1000)
				for i := range orders {
					orders[i] = order(fmt.Sprint(c.Now().Unix(), "-", i))
					orders[i].Timestamp = c.Now()
				}
				_, err := log.PublishBatch(b.Context(), orders)
				require.NoError(b, err)
				b.StartTimer()
				c.Advance(31 * day)
			}
			require.Empty(b, c.Events())
		})
	}
}
