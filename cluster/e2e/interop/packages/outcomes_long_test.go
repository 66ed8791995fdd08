//go:build long

package packages

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAHandlerGivesUp(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(obj{"n": 0}, obj{"n": 1})
		w := s.worker(s.log, with{"lanes": 1})
		w.call("take").ok()
		w.call("finish", obj{"reason": "no such account"})
		w.handle(1, "")
		var reasons []string
		for letter, err := range s.nodes.log.DeadLetters(s.Context(), s.name) {
			require.NoError(s, err)
			require.Equal(s, 1, letter.Attempts)
			reasons = append(reasons, letter.Reason)
		}
		require.Equal(s, []string{"GiveUp: no such account"}, reasons)
	})
}

// A node rejects a pause that is negative, a fraction, or longer than a day, and that would end the worker.
func TestAHandlerChoosesThePauseBeforeItsRetry(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(obj{"n": 0})
		w := s.worker(s.log, with{})
		for i, seconds := range []string{"NaN", "-5", "0.2", "Infinity"} {
			require.Equal(s, i+1, decode[struct{ Attempt int }](s.T, w.call("take").ok().Result).Attempt)
			w.call("finish", obj{"reason": "rate limit", "seconds": seconds})
		}
		s.await("the fourth failure", func() bool {
			failures := s.consumer().Failures
			return len(failures) == 1 && failures[0].Attempts == 4
		})
		failure := s.consumer().Failures[0]
		require.Equal(s, "RetryAfter: rate limit", failure.Reason)
		require.InDelta(s, 24*time.Hour, failure.Left, float64(time.Hour))
	})
}

func TestAHandlerPassesOnADateInRetryAfter(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(obj{"n": 0})
		w := s.worker(s.log, with{"lanes": 1})
		w.call("take").ok()
		w.call("finish", obj{"reason": "rate limit", "seconds": time.Now().Add(10 * time.Hour).UTC().Format(http.TimeFormat)})
		s.await("the failure", func() bool { return len(s.consumer().Failures) == 1 })
		require.InDelta(s, 10*time.Hour, s.consumer().Failures[0].Left, float64(time.Hour))
	})
}

// The handler never finishes, so the worker only reaches the second event if it gives up the first.
func TestAHandlerThatHangsFailsAtItsTimeLimit(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(s.log, with{"timeout": 0}).call("end").fails("Invalid", "timeout must be")
		s.fill(numbered(0, 2)...)
		s.worker(s.log, with{"lanes": 1, "max_attempts": 1, "lease_seconds": 3600, "timeout": 0.1}).call("take").ok()
		s.await("two dead letters", func() bool { return s.consumer().Dead == 2 })
		for letter, err := range s.nodes.log.DeadLetters(s.Context(), s.name) {
			require.NoError(s, err)
			require.Contains(s, letter.Reason, "exceeded its time limit of 0.1 s")
		}
	})
}

func TestAHandlerWithinItsTimeLimitDecidesAsUsual(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(numbered(0, 3)...)
		w := s.worker(s.log, with{"lanes": 1, "timeout": 3600})
		w.postpone(farAhead)
		w.call("take").ok()
		w.call("finish", obj{"reason": "no such account"})
		w.handle(2, "")
		s.await("all events are settled", func() bool { return s.consumer().Lag == 0 })
		s.log.call("consumer", s.name).returns(`{"postponed":1,"dead":1,"failing":0}`)
	})
}

func TestAWorkerSetsADelayAndGetsRetriedLetters(t *testing.T) {
	each(t, func(s *scene) {
		w := s.worker(s.log, with{"delay_seconds": 1})
		s.fill(obj{"n": 0})
		w.call("take").ok()
		require.Equal(s, time.Second, s.consumer().Delay)
		w.call("finish", obj{"reason": "no such account"})
		s.await("the dead letter", func() bool { return s.consumer().Dead == 1 })
		_, err := s.nodes.log.RetryAllDeadLetters(s.Context(), s.name)
		require.NoError(s, err)
		w.handle(0, "")
		s.await("the retry", func() bool { return s.consumer().Lag == 0 })
	})
}
