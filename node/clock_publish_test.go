package node

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/inbox"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm"
)

const day = 24 * time.Hour

// skewed is a cluster whose topic "usage" has a key horizon. A test can't set its machine's clock, so it moves the
// right time instead. The one node that keeps the machine's time is then wrong, wherever it reads a clock.
type skewed struct {
	t      *testing.T
	nodes  []*restartable
	clocks map[string]*wrongClock
	right  wrongClock
	signer *inbox.Signer
	ids    int
}

func startSkewed(t *testing.T) *skewed {
	t.Helper()
	secret := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secret, []byte("whsec_"+strings.Repeat("A", 32)), 0o600))
	signer, err := inbox.NewSigner(secret)
	require.NoError(t, err)
	s := &skewed{t: t, clocks: map[string]*wrongClock{}, signer: signer}
	s.nodes = startCluster(t, func(c *Config) {
		s.clocks[c.Name] = new(wrongClock)
		c.Clock = s.clocks[c.Name].now
		c.Inboxes = []inbox.Inbox{{Name: "in", Scheme: inbox.Standard, SecretFile: secret, Topic: "usage"}}
	})
	first := caller{t, s.nodes[0].Node}
	first.defineMeter()
	first.want("PUT /meters/wallet", `{"topics":["a"],"sum":"n","grants":"grant"}`, 201)
	awaitMeter(t, first.n, "wallet")
	first.want("PUT /retention", `{"topic":"usage","max_events":1,"keep_keys_seconds":60}`, 200)
	return s
}

// mislead leaves one node with the machine's time, and makes that time wrong by off.
func (s *skewed) mislead(wrong *restartable, off time.Duration) {
	s.right.Store(-int64(off))
	for name, clock := range s.clocks {
		clock.Store(-int64(off))
		if name == wrong.c.Name {
			clock.Store(0)
		}
	}
	for _, n := range s.nodes {
		testenv.Eventually(s.t, func() bool {
			view, err := n.service().Cluster(s.t.Context())
			require.NoError(s.t, err)
			isStale := func(m oncelog.Member) bool { return m.Clock.Sub(s.clocks[m.Name].now()).Abs() > time.Hour }
			return !slices.ContainsFunc(view.Nodes, isStale) && n.clock.Estimate().IsSure() &&
				strings.Contains(view.Health.Advice, "The clock of "+wrong.c.Name+" is wrong by")
		}, time.Minute, 10*time.Millisecond, n.c.Name+" names the wrong clock")
	}
}

// expireKeysUpTo moves the horizon to a time in the past of all clocks but one.
func (s *skewed) expireKeysUpTo(horizon time.Time) {
	events := make([]oncelog.Event, 10_000)
	for i := range events {
		events[i] = usageAt(horizon, s.id(), "acme", 0)
	}
	_, err := s.nodes[0].service().PublishBatch(s.t.Context(), events)
	require.NoError(s.t, err)
	leader, _ := leaderOf(s.t, s.nodes)
	testenv.Eventually(s.t, func() bool { // each round is an hour later
		later := raftfsm.NewTimeCheckpoint(leader.group.Tick()+uint64(time.Hour.Milliseconds()), leader.group.Store.LastID())
		_, err := leader.asCluster().Propose(s.t.Context(), later)
		require.NoError(s.t, err)
		require.NoError(s.t, leader.keys.Work(s.t.Context()))
		_, err = leader.Publish(s.t.Context(), usageAt(s.right.now(), s.id(), "acme", 0)) // so that the rule removes the others
		require.NoError(s.t, err)
		require.NoError(s.t, leader.retention.Work(s.t.Context()))
		isBehind := func(n *restartable) bool { return n.group.Store.KeyHorizon("usage").Before(horizon) }
		return !slices.ContainsFunc(s.nodes, isBehind)
	}, time.Minute, 10*time.Millisecond)
}

func (s *skewed) id() string {
	s.ids++
	return fmt.Sprint("id", s.ids)
}

// attempt is a request, and what its response has if the event is accepted.
type attempt struct {
	request, body string
	status        int
	part          string
}

const (
	asLines      = "\nContent-Type: application/x-ndjson"
	asCloudEvent = "\nContent-Type: application/cloudevents+json"
	asAsync      = "\nPrefer: respond-async"
)

// datedWays returns each way to publish an event with a timestamp.
func (s *skewed) datedWays(at time.Time) []attempt {
	event := func() string { return dated(usageJSON(s.id(), `{}`, ""), at) }
	text, held := at.Format(time.RFC3339Nano), s.id()
	return append(s.recordWays(`,"time":"`+text+`"`, fmt.Sprintf(`"timeUnixNano":"%d",`, at.UnixNano()), `"@timestamp":"`+text+`",`),
		attempt{"POST /publish", event(), 200, `"stored"`},
		attempt{"POST /publish" + asAsync, event(), 202, ""},
		attempt{"POST /publish/batch", "[" + event() + "]", 200, `"stored"`},
		attempt{"POST /publish/batch" + asLines, event() + "\n", 200, `"stored"`},
		attempt{"POST /holds", dated(holdJSON(held, 0, "me"), at), 200, `"held"`},
		attempt{"POST /holds/batch", "[" + dated(holdJSON(s.id(), 0, "me"), at) + "]", 200, `"held"`},
		attempt{"POST /publish", dated(usageJSON(held, `{"customer":"acme","tokens":0}`, ""), at), 200, `"stored"`},
	)
}

// recordWays returns each way to publish a record whose time is optional. The arguments are the formats' fields for it.
func (s *skewed) recordWays(cloudTime, otlpTime, bulkTime string) []attempt {
	cloud := func() string {
		return fmt.Sprintf(`{"specversion":"1.0","type":"usage","source":"s","id":%q%s}`, s.id(), cloudTime)
	}
	otlp := fmt.Sprintf(`{"resourceLogs":[{"scopeLogs":[{"logRecords":[{%s"body":{"stringValue":%q}}]}]}]}`, otlpTime, s.id())
	bulk := fmt.Sprintf(`{"create":{"_id":%q}}`+"\n"+`{%s"a":1}`+"\n", s.id(), bulkTime)
	return []attempt{
		{"POST /publish" + asCloudEvent, cloud(), 204, ""},
		{"POST /publish/batch\nContent-Type: application/cloudevents-batch+json", "[" + cloud() + "]", 200, `"stored"`},
		{"POST /v1/logs?topic=usage", otlp, 200, "{}"},
		{"POST /_bulk?topic=usage" + asLines, bulk, 200, `"errors":false`},
	}
}

// undatedWays returns each way to let the node choose the timestamp.
func (s *skewed) undatedWays() []attempt {
	return append(s.recordWays("", "", ""), s.webhook(s.right.now()),
		attempt{"POST /publish\nCe-Specversion: 1.0\nCe-Type: usage\nCe-Source: s\nCe-Id: " + s.id(), "{}", 204, ""})
}

func (s *skewed) webhook(signed time.Time) attempt {
	request, header := "POST /inbox/in", http.Header{}
	s.signer.Sign(header, s.id(), signed, []byte("{}"))
	for name := range header {
		request += "\n" + name + ": " + header.Get(name)
	}
	return attempt{request, "{}", 200, `"stored"`}
}

// try sends a request, and returns its status and its response.
func (s *skewed) try(n *restartable, a attempt) (status int, response string) {
	return caller{s.t, n.Node}.send(a.request, a.body)
}

func (s *skewed) wantAccepted(n *restartable, ways []attempt) {
	s.t.Helper()
	for _, way := range ways {
		status, response := s.try(n, way)
		assert.True(s.t, status == way.status && strings.Contains(response, way.part),
			"%s, whose clock is off by %s: %q: %d %s", n.c.Name, s.offsetOf(n), way.request, status, response)
	}
}

func (s *skewed) wantRejected(n *restartable, at time.Time, reason string) {
	s.t.Helper()
	for _, way := range s.datedWays(at) {
		status, response := s.try(n, way)
		// Streams and shippers get a result for each event.
		assert.True(s.t, (status == 422 || status == 200) && strings.Contains(response, reason),
			"%s, whose clock is off by %s: %q: %d %s", n.c.Name, s.offsetOf(n), way.request, status, response)
	}
}

func (s *skewed) offsetOf(n *restartable) time.Duration {
	return time.Duration(s.clocks[n.c.Name].Load() - s.right.Load())
}

// renewal returns a grant that only fits because the first of the most allowances has expired, by the right time.
func (s *skewed) renewal() []attempt {
	var grants []string
	for i := range oncelog.MaxAllowances + 1 {
		expires := s.right.now().Add(time.Duration(i)*day - time.Hour).Format(time.RFC3339)
		grants = append(grants, strings.Replace(usageJSON(s.id(), `{"n":1,"expires":"`+expires+`"}`, ""), "usage", "grant", 1))
	}
	return []attempt{{"POST /publish/batch", "[" + strings.Join(grants, ",") + "]", 200, `"stored"`}}
}

func TestOneWrongClockChangesNoBalance(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		s := startSkewed(t)
		_, followers := leaderOf(t, s.nodes)
		wrong := followers[0]
		for _, off := range []time.Duration{40 * day, -40 * day} {
			s.mislead(wrong, off)
			now := s.right.now().UTC()
			if off < 0 { // no entry has had the right time yet
				s.wantAccepted(wrong, []attempt{{"GET /meters/wallet/statement", "", 200, now.Format(`"month":"2006-01"`)}})
			}
			allowance := fmt.Sprintf(`{"n":45,"starts":%q,"expires":%q}`, now.Add(-day).Format(time.RFC3339), now.Add(day).Format(time.RFC3339))
			grant := dated(strings.Replace(usageJSON(s.id(), allowance, ""), "usage", "grant", 1), now.Add(-time.Minute))
			s.wantAccepted(wrong, []attempt{
				{"POST /publish", grant, 200, `"stored"`},
				{"GET /meters/wallet/totals", "", 200, `"balance":"45"`},
				{"GET /meters/wallet/totals?at=now", "", 200, `"balance":"45"`},
				{"GET /aggregate?since=1h&until=now", "", 200, `"count":1`},
			})
		}
	})
}

// Users' tests move one clock for all nodes, and read a balance right afterwards.
func TestClocksThatJumpDuringTheirComparisonStillAgree(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		var shared wrongClock
		var responsesLeft atomic.Int64
		n := startCluster(t, func(c *Config) {
			c.Clock = func() time.Time {
				now := shared.now()
				if c.Name != "n1" && responsesLeft.Add(-1) == 0 {
					shared.Add(int64(day))
				}
				return now
			}
		})[0]
		for responses := range int64(6) { // a status may read the clock more than once
			responsesLeft.Store(responses + 1)
			n.askNodes(t.Context())
			responsesLeft.Store(0)
			synctest.Wait()
			require.WithinDuration(t, shared.now(), n.agreedTime(), time.Minute)
		}
	})
}

func TestOneWrongClockRejectsNoGoodEvent(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		s := startSkewed(t)
		// A horizon never moves back, so the right time only moves forward.
		for _, off := range []time.Duration{3 * day, -3 * day} {
			for i, wrong := range s.nodes {
				// n1 leads while its clock is wrong, and the others follow.
				s.mislead(wrong, off)
				if i == 0 {
					handOver(t, wrong.Node, wrong.c.Name)
					s.expireKeysUpTo(s.right.now().Add(-day))
				}
				for _, n := range s.nodes {
					s.wantAccepted(n, s.datedWays(s.right.now()))
					s.wantRejected(n, s.right.now().Add(2*day), "more than a day ahead")
					s.wantRejected(n, s.right.now().Add(-3*day), "too old")
					assert.InDelta(t, s.offsetOf(n).Seconds(), metric(t, n.Node, "oncelog_node_clock_offset_seconds", ""), 600)
				}
				s.wantUndatedAccepted(wrong)
			}
		}
		wrong := s.nodes[2]
		s.wantAccepted(wrong, s.renewal())

		require.NoError(t, s.nodes[1].Close())
		s.wantAccepted(wrong, s.datedWays(s.right.now()))
		s.wantUndatedAccepted(wrong)

		// After a restart, the node can't tell which of two clocks is wrong.
		require.NoError(t, wrong.Close())
		wrong.restart()
		awaitReady(t, wrong.Node)
		for _, way := range append(s.datedWays(s.right.now()), s.undatedWays()...) {
			status, response := s.try(wrong, way)
			assert.Equal(t, 503, status, "%q: %s", way.request, response)
		}
		s.wantAccepted(s.nodes[0], s.datedWays(s.right.now()))
	})
}

// wantUndatedAccepted also checks the timestamps that the node chooses.
func (s *skewed) wantUndatedAccepted(n *restartable) {
	s.t.Helper()
	for _, way := range s.undatedWays() {
		s.wantAccepted(n, []attempt{way})
		last := oncelog.Query{Order: oncelog.ByIDDescending, Limit: 1}
		for r, err := range n.service().Events(s.t.Context(), last, oncelog.Linearizable) {
			require.NoError(s.t, err)
			assert.WithinDuration(s.t, s.right.now(), r.Timestamp, time.Hour, way.request)
		}
	}
	status, response := s.try(n, s.webhook(s.right.now().Add(-time.Hour)))
	assert.Equal(s.t, 401, status, response)
}
