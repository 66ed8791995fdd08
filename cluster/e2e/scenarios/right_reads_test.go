package scenarios

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// lookalikes has the fields that the reads use, and for each the names that other publishers use.
var lookalikes = map[string][]string{
	"error": {"errors"}, "test": {"text", "tests"}, "internal": {"interval"}, "cost": {"host", "costs"}, "discount": {"discounts"}, "coupon": {"coupons"},
}

// savedRead is a link that a dashboard keeps requesting. It may only begin to fail while no event of usage has a value in needs.
type savedRead struct{ path, needs string }

func randomRead(random *rand.Rand) savedRead {
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	field := pick(slices.Sorted(maps.Keys(lookalikes))...)
	route := pick("/aggregate?", "/aggregate?", "/events?limit=5&")
	use := "where=" + url.QueryEscape(pick(field, "!"+field, field+"=1", field+"!=1", field+">0"))
	if route == "/aggregate?" {
		use = pick(use, use, "max="+field, "by="+field, use+"&window=day")
	}
	period := pick("", "&since=7d", "&since=this-month&until=yesterday", "&since=today&until=1h", "&since=last-month&until=this-month",
		"&since=this-week&until=today", "&since=2030-01-01&until=2030-02-01", "&since=30d&until=2030-02-15")
	read := savedRead{path: route + pick("topic=usage&", "topics=usage*&", "where=topic=usage&") + use + period}
	if use = strings.TrimSuffix(use, "&window=day"); use != "where="+field && use != "where=%21"+field {
		read.needs = field
	}
	return read
}

// busyLog has the topic usage, which keeps all its events, and the topic logs, which soon loses them.
type busyLog struct {
	*testing.T
	*clustertest.Cluster
	random *rand.Rand
	// inUse has the fields in which an event of usage has a plain value.
	inUse     map[string]bool
	published int
}

func (l *busyLog) publish(topic string, count int, payload string) {
	events := make([]oncelog.Event, count)
	for i := range events {
		l.published++
		events[i] = oncelog.Event{Topic: topic, EventID: fmt.Sprint(l.published), Timestamp: l.Now(), Source: "test", Payload: []byte(payload)}
	}
	_, err := l.Client().PublishBatch(l.Context(), events)
	require.NoError(l, err)
}

// publishForeign publishes one stray event, or enough to fill any sample.
func (l *busyLog) publishForeign() {
	field := slices.Sorted(maps.Keys(lookalikes))[l.random.IntN(len(lookalikes))]
	similar := lookalikes[field][l.random.IntN(len(lookalikes[field]))]
	payloads := []string{`{"` + similar + `":1}`, `{"items":[{"` + field + `":1}]}`, `{"` + field + `":[1]}`, `{"` + field + `":{"a":1}}`, `{}`}
	topic := []string{"usage", "usage", "logs"}[l.random.IntN(3)]
	l.publish(topic, []int{1, 70, 1100}[l.random.IntN(3)], payloads[l.random.IntN(len(payloads))])
}

// get returns the status and the body of a response, or 0 and the error's text.
func (l *busyLog) get(path string) (int, string) {
	r, err := http.NewRequestWithContext(l.Context(), http.MethodGet, l.URLs()[0]+path, nil)
	if err != nil {
		return 0, err.Error()
	}
	res, err := l.HTTPClient().Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, err.Error()
	}
	return res.StatusCode, string(body)
}

func TestAReadThatWorksKeepsWorking(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, 3, func(t *testing.T, seed uint64) {
		nodes := clustertest.Start(t, clustertest.WithNodes(1), clustertest.WithClock(time.Date(2030, time.January, 15, 12, 0, 0, 0, time.UTC)))
		l := &busyLog{T: t, Cluster: nodes, random: rand.New(rand.NewPCG(seed, 0)), inUse: make(map[string]bool)}
		for _, field := range slices.Sorted(maps.Keys(lookalikes)) {
			if l.random.IntN(4) > 0 {
				l.publish("usage", 1, `{"`+field+`":1}`)
				l.inUse[field] = true
			}
		}
		require.NoError(t, l.Client().SetRetention(t.Context(), oncelog.RetentionRule{Topic: "logs", MaxEvents: 10}))
		reads := make([]savedRead, 30)
		for i := range reads {
			reads[i] = randomRead(l.random)
			status, body := l.get(reads[i].path)
			require.Equal(t, http.StatusOK, status, "%s: %s", reads[i].path, body)
		}

		for month := time.February; month <= time.April; month++ {
			for _, fromItsStart := range []time.Duration{-36 * time.Hour, -time.Minute, 30 * time.Minute} {
				l.publishForeign()
				l.publish("logs", 20, `{}`)
				l.AdvanceTo(time.Date(2030, month, 1, 0, 0, 0, 0, time.UTC).Add(fromItsStart))
				// All reads run at the same time, and next to a publisher.
				var reading sync.WaitGroup
				for _, read := range reads {
					reading.Go(func() {
						status, body := l.get(read.path)
						mayFail := status == http.StatusBadRequest && read.needs != "" && !l.inUse[read.needs]
						assert.True(t, status == http.StatusOK || mayFail, "%s at %s: %s", read.path, l.Now(), body)
					})
				}
				l.publishForeign()
				reading.Wait()
			}
		}
		_, all := l.get("/aggregate?topic=logs")
		require.Contains(t, all, `"code":"removed"`, "retention must have run")
	})
}
