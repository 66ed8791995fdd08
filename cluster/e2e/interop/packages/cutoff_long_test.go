//go:build long

package packages

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// breakAfterAnEvent sends the beginning of a long list of events, calls die, and closes the connection, as a node
// does that dies between two chunks. It passes other responses on.
func breakAfterAnEvent(w http.ResponseWriter, r *http.Request, node http.Handler, die func()) {
	whole := httptest.NewRecorder()
	node.ServeHTTP(whole, r)
	maps.Copy(w.Header(), whole.Header())
	w.WriteHeader(whole.Code)
	body := whole.Body.Bytes()
	// processed_at is an event's last field.
	ends := regexp.MustCompile(`"processed_at":"[^"]*"}\n?`).FindAllIndex(body, 101)
	if len(ends) <= 100 {
		_, _ = w.Write(body)
		return
	}
	_, _ = w.Write(body[:ends[99][1]])
	_ = http.NewResponseController(w).Flush()
	die()
	panic(http.ErrAbortHandler)
}

// behindCaddy is one node behind Caddy, with events 1 to 1,000 in the topic "usage".
type behindCaddy struct {
	nodes
	front *front
	url   string
}

const listedEvents = 1000

func startBehindCaddy(t *testing.T) behindCaddy {
	t.Helper()
	b := behindCaddy{nodes: ownNodes(t, cluster.Options{Nodes: 1})}
	rig.PublishUsage(t, b.Cluster, 0, listedEvents)
	b.front = newFront(t, b.Targets())
	b.url = "http://" + startProxy(t, "caddy", strings.TrimPrefix(b.front.targets[0], "http://"))
	return b
}

// killDuring runs read, kills the node in the middle of the first long list, and restarts it.
func (b behindCaddy) killDuring(t *testing.T, read func()) {
	t.Helper()
	node := b.Nodes()[0]
	runs := node.Runs()
	restarted := make(chan error, 1)
	b.front.set(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		breakAfterAnEvent(w, r, next, func() {
			b.front.set(pass)
			killed := node.Kill()
			go func() { restarted <- errors.Join(killed, b.Start(context.WithoutCancel(t.Context()))) }()
		})
	})
	read()
	require.True(t, node.Runs() > runs || !node.Alive(), "the node was killed")
	require.NoError(t, <-restarted)
}

func TestANodeThatDiesBehindCaddyFoolsNobody(t *testing.T) {
	t.Parallel()
	b, dir := startBehindCaddy(t), t.TempDir()
	command := func(args ...string) (out string) {
		args = append([]string{nodetest.Program(t)}, append(args, "--targets", b.url, "--timeout", patience.String())...)
		b.killDuring(t, func() { out = run(t, dir, environment(), args...) })
		return out
	}
	require.Equal(t, listedEvents, strings.Count(command("events", "--output", "json"), `"processed_at"`))
	require.Equal(t, listedEvents, strings.Count(command("events", "--output", "csv"), ",usage,"))
	require.Contains(t, command("export", "--dir", "lines", "--output", "json"), text(`"events": %d`, listedEvents))
	require.Contains(t, command("export", "--dir", "parquet", "--format", "parquet", "--output", "json"), text(`"events": %d`, listedEvents))

	c, err := client.New([]string{b.url}, client.WithTimeout(patience))
	require.NoError(t, err)
	defer c.Close()
	b.killDuring(t, func() {
		records, err := collect(c.Events(t.Context(), oncelog.Query{}, oncelog.Linearizable))
		require.NoError(t, err)
		require.Len(t, records, listedEvents)
	})
	for _, d := range drivers {
		log := d.root(t).call("client", obj{}, with{"targets": []string{b.url}, "timeout": patience.Seconds() / 2}).object()
		b.killDuring(t, func() {
			events := log.call("events", with{"topics": "usage"}).object().call("take", 2*listedEvents).ok()
			require.Len(t, decode[[]obj](t, events.Result), listedEvents, d.name)
		})
	}

	command("erase", "--topic", "usage", "--where", "tokens>=0", "--yes")
	require.Empty(t, b.events(t, "usage"))
}

func TestAResponseThatEndsEarlyIsRequestedAgain(t *testing.T) {
	each(t, func(s *scene) {
		fillBalance(s.T, s.nodes, s.name)
		acme, other := obj{"customer": "acme"}, s.name+".other"
		batch := []obj{{"topic": other, "event_id": "b", "payload": obj{}}, {"topic": other, "event_id": "c", "payload": obj{}}}
		over := with{"event_id": "over", "limits": obj{s.name: 0}}
		for name, call := range map[string]func() outcome{
			"events":    func() outcome { return s.log.call("events", with{"topics": s.name}).object().call("take", 9) },
			"totals":    func() outcome { return s.log.call("aggregate", with{"topics": s.name, "sum": "tokens"}) },
			"meter":     func() outcome { return s.log.call("meter_totals", s.name) },
			"statement": func() outcome { return s.log.call("meter_statement", s.name) },
			"history":   func() outcome { return s.log.call("meter_history", s.name, with{"where": acme}) },
			"receipt":   func() outcome { return s.log.call("publish", other, obj{}, with{"event_id": "a"}) },
			"receipts":  func() outcome { return s.log.call("publish_batch", batch) },
			"refusal": func() outcome {
				return s.log.call("publish", s.name, obj{"customer": "acme", "tokens": 1}, over).fails("OverLimit", "")
			},
		} {
			proxy := newCutter(s.front)
			want := call()
			require.True(s, want.Error == "" || name == "refusal", want.Message)
			for end := range proxy.each(s.T, 100) {
				got := call()
				require.Equal(s, want.Error, got.Error, "%s, cut after %d bytes: %s", name, end, got.Message)
				if got.Error == "" {
					require.JSONEq(s, string(want.Result), string(got.Result), "%s, cut after %d bytes", name, end)
				}
			}
		}
	})
}

func TestAWorkerGetsAllEventsOfAClaimThatEndsEarly(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(obj{"n": 0, "key": "a"}, obj{"n": 1, "key": "a"}, obj{"n": 2, "key": "a"}, obj{"n": 3, "key": "a"})
		s.front.set(halveFirstClaim())
		w := s.worker(s.log, with{"key": "/payload/key"})
		for n := range 4 {
			w.handle(n, "")
		}
		require.Greater(s, len(s.front.attempts("POST /consumers/"+s.name+"/claim")), 1)
	})
}
