//go:build long

package packages

import (
	"bytes"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// These tests check the bounds of workers in docs/consuming.md. They count jobs instead of measuring time, and on a
// slower machine, fewer jobs fit into a bound. TestAWorkerStopsAfterItsEvent and TestHowWorkersEnd cover stops.

const (
	jobTime = 400 * time.Millisecond
	// jobsPerClaim is how many such jobs can start within two seconds.
	jobsPerClaim = 5
)

var claimLimit = regexp.MustCompile(`"limit": ?\d+`)

// overestimate makes a worker claim as if its jobs had been quick so far.
func overestimate(w http.ResponseWriter, r *http.Request, node http.Handler) {
	body, _ := io.ReadAll(r.Body)
	body = claimLimit.ReplaceAll(body, []byte(`"limit":100`))
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	node.ServeHTTP(w, r)
}

// overloadedWorker starts a worker whose claims are far too large, for the events 0 to 99.
func (s *scene) overloadedWorker(settings with) object {
	s.Helper()
	s.fill(numbered(0, 100)...)
	s.front.set(when(func(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/claim") }, overestimate))
	return s.worker(s.log, settings)
}

// finishLater lets the worker's job take its time.
func (o object) finishLater() {
	time.Sleep(jobTime)
	o.call("finish", "")
}

// finishLast stops the worker after its job.
func (o object) finishLast() {
	o.call("stop")
	o.call("finish", "")
	o.call("end").ok()
}

func TestASeekTakesEffectWithinTwoSeconds(t *testing.T) {
	each(t, func(s *scene) {
		w := s.overloadedWorker(with{})
		w.takeJob(s)
		_, err := s.nodes.log.SeekConsumer(s.Context(), s.name, oncelog.Newest)
		require.NoError(s, err)
		s.fill(numbered(100, 101)...)
		for started := 1; ; started++ {
			require.LessOrEqual(s, started, jobsPerClaim)
			w.finishLater()
			if w.takeJob(s).Payload.N == 100 {
				break
			}
		}
		w.finishLast()
	})
}

func TestACrashWouldOnlyRepeatTheLastJobs(t *testing.T) {
	each(t, func(s *scene) {
		w := s.overloadedWorker(with{"lanes": 1})
		const jobs = jobsPerClaim + 2
		for n := range jobs {
			require.Equal(s, n, w.takeJob(s).Payload.N)
			reported := 100 - int(s.consumer().Lag)
			require.Less(s, n-reported, jobsPerClaim)
			w.finishLater()
		}
		// The next job hangs, so only a report in between can settle the others.
		w.takeJob(s)
		s.await("a request that reports the progress", func() bool { return s.gaveLanesBack() > 0 && s.consumer().Lag == 100-jobs })
		w.finishLast()
	})
}

func TestARetryWaitsForOneClaimAtMost(t *testing.T) {
	each(t, func(s *scene) {
		w := s.overloadedWorker(with{"max_attempts": 5, "key": "/payload/n"})
		w.handle(0, "once")
		// One job starts before the failure is reported. The pause is over before the next claim is.
		for others := 1; w.takeJob(s).Payload.N != 0; others++ {
			require.LessOrEqual(s, others, 1+3+jobsPerClaim)
			w.finishLater()
		}
		w.finishLast()
	})
}

// Other workers finish those events, so retention may remove them without a gap.
func TestAWorkerForgetsTheEventsThatItHasGivenBack(t *testing.T) {
	each(t, func(s *scene) {
		w := s.overloadedWorker(with{"key": "/payload/n", "lanes": oncelog.MaxLanes})
		first := decode[struct{ ID uint64 }](s.T, w.call("take").ok().Result).ID
		s.await("the other lanes are free", func() bool { return len(s.consumer().Claims[0].Lanes) == 1 })
		w.finishLast()
		acks := s.front.attempts("POST /consumers/" + s.name + "/ack")
		require.NotEqual(s, first, decode[struct{ Through uint64 }](s.T, []byte(acks[len(acks)-1].body)).Through)
	})
}

func TestAWorkerReportsWhereItsOpenEventsBegin(t *testing.T) {
	each(t, func(s *scene) {
		w := s.overloadedWorker(with{"lanes": 1})
		first := decode[struct{ ID uint64 }](s.T, w.call("take").ok().Result).ID
		w.finishLast()
		// With this position, the node notices if retention has removed them. Package consume tests that.
		acks := s.front.attempts("POST /consumers/" + s.name + "/ack")
		require.GreaterOrEqual(s, decode[struct{ Through uint64 }](s.T, []byte(acks[len(acks)-1].body)).Through, first)
		require.EqualValues(s, 99, s.consumer().Lag)
	})
}
