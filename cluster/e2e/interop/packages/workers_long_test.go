//go:build long

package packages

import (
	"bytes"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// job is a delivered event of [numbered].
type job struct {
	Payload     struct{ N int }
	Lane        int
	Redelivered *bool
}

func (o object) takeJob(s *scene) job { return decode[job](s.T, o.call("take").ok().Result) }

// stickInWideClaim lets a lone worker process events in order, until it's in a claim with several lanes.
// It returns the event that the worker is then stuck in.
func (s *scene) stickInWideClaim(w object) job {
	s.Helper()
	for n := 0; ; n++ {
		taken := w.takeJob(s)
		require.Equal(s, n, taken.Payload.N)
		// On a busy machine, the claim may have shrunk already. The next one is as good.
		if n > 0 && len(s.consumer().Claims[0].Lanes) > 1 {
			return taken
		}
		w.call("finish", "")
	}
}

// gaveLanesBack returns how often a worker has asked to give lanes back.
func (s *scene) gaveLanesBack() (n int) {
	for _, a := range s.front.attempts("POST /consumers/" + s.name + "/ack") {
		if strings.Contains(a.body, `"keep"`) {
			n++
		}
	}
	return n
}

func givesLanesBack(r *http.Request) bool { return hasField(r, "keep") }

func hasField(r *http.Request, name string) bool {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	return bytes.Contains(body, []byte(strconv.Quote(name)))
}

// The lease is an hour, so the second worker only gets the lanes that the first one gives back. The first
// response to that is lost.
func TestAStuckWorkerOnlyKeepsItsOwnLane(t *testing.T) {
	each(t, func(s *scene) {
		const count = 200
		s.fill(numbered(0, count)...)
		s.front.set(when(givesLanesBack, first(1, lose)))
		stuck := s.worker(s.log, with{"lease_seconds": 3600, "key": "/payload/n"})
		slow := s.stickInWideClaim(stuck)
		s.await("the other lanes are free", func() bool { return len(s.consumer().Claims[0].Lanes) == 1 })

		var free, held []int
		for n := slow.Payload.N + 1; n < count; n++ {
			if int(xxhash.Sum64String(strconv.Itoa(n))%oncelog.DefaultLanes) == slow.Lane {
				held = append(held, n)
			} else {
				free = append(free, n)
			}
		}
		other := s.worker(s.log, with{})
		var done []int
		for range free {
			taken := other.takeJob(s)
			require.Equal(s, new(false), taken.Redelivered)
			done = append(done, taken.Payload.N)
			other.call("finish", "")
		}
		require.ElementsMatch(s, free, done)
		s.Logf("%d of %d later jobs are done while one worker is stuck", len(done), len(free)+len(held))
		other.call("stop")
		other.call("end").ok()

		stuck.call("finish", "")
		for _, n := range held {
			stuck.handle(n, "")
		}
		s.await("all events are done", func() bool { return s.consumer().Lag == 0 })
	})
}

func TestALoneWorkerKeepsTheOrderOfTheLogAfterASlowEvent(t *testing.T) {
	each(t, requireOrderAfterASlowEvent)
}

func requireOrderAfterASlowEvent(s *scene) {
	const count = 40
	s.fill(numbered(0, count)...)
	w := s.worker(s.log, with{"lease_seconds": 3600, "key": "/payload/n", "lanes": 3})
	slow := s.stickInWideClaim(w)
	s.await("a request to give lanes back", func() bool { return s.gaveLanesBack() > 0 })
	w.call("finish", "")
	for n := slow.Payload.N + 1; n < count; n++ {
		w.handle(n, "")
	}
	s.await("all events are done", func() bool { return s.consumer().Lag == 0 })
	w.call("stop")
	w.call("end").ok()
}

func TestAWorkerLearnsThatALostClaimHadItsEvent(t *testing.T) {
	each(t, requireRedelivery)
}

func requireRedelivery(s *scene) {
	s.fill(numbered(0, 2)...)
	settings := oncelog.ConsumerSettings{Topics: []string{s.name}, Lanes: 1, Lease: time.Second}
	_, err := s.nodes.log.Consumer(s.Context(), s.name, settings)
	require.NoError(s, err)
	// This worker claims both events, and is never heard of again.
	url := s.nodes.Targets()[0] + "/consumers/" + s.name + "/claim"
	claim, err := http.NewRequestWithContext(s.Context(), http.MethodPost, url, strings.NewReader(`{"member":"killed"}`))
	require.NoError(s, err)
	claim.Header.Set("Content-Type", "application/json")
	claim.Close = true
	s.await("a claim", func() bool {
		claim.Body, _ = claim.GetBody()
		response, err := http.DefaultClient.Do(claim)
		return err == nil && response.Body.Close() == nil && len(s.consumer().Claims) > 0
	})

	w := s.worker(s.log, with{})
	w.call("take").returns(`{"payload":{"n":0},"attempt":1,"redelivered":true}`)
	w.call("stop")
	w.call("finish", "")
	w.call("end").ok()
}

func TestAWorkerOnlyDropsATopicOnPurpose(t *testing.T) {
	each(t, func(s *scene) {
		_, err := s.nodes.log.Consumer(s.Context(), s.name, oncelog.ConsumerSettings{Topics: []string{s.name, s.name + ".refund"}})
		require.NoError(s, err)
		s.worker(s.log, with{}).call("end").fails("Invalid", s.name+".refund")
		require.Len(s, s.consumer().Topics, 2)
		s.fill(numbered(0, 1)...)
		s.worker(s.log, with{"change_topics": true}).handle(0, "")
		require.Len(s, s.consumer().Topics, 1)
	})
}

func TestWorkersRunAgainstTheLastRelease(t *testing.T) {
	t.Parallel()
	n, err := startNodes(t.Context(), releases.Last.Build(t), cluster.Options{Nodes: 1, Dir: t.TempDir()})
	require.NoError(t, err)
	nodetest.CloseLater(t, n.Cluster)
	t.Cleanup(n.log.Close)
	for _, d := range drivers {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			for _, scenario := range []func(*scene){requireOrderAfterASlowEvent, requireRedelivery, requirePostponingFails} {
				s := newScene(t, d, n)
				s.front = newFront(t, n.Targets())
				s.setHedging(false)
				t.Cleanup(func() { s.setHedging(true) })
				s.log = s.client(patience / 2)
				scenario(s)
			}
		})
	}
}
