//go:build long

package packages

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// farAhead is a date that no test reaches.
const farAhead = "2190-02-01T09:00:00Z"

// postpone lets a worker postpone its next event, and returns the event's position.
func (o object) postpone(until string) uint64 {
	o.t.Helper()
	taken := decode[struct{ ID uint64 }](o.t, o.call("take").ok().Result)
	o.call("finish", obj{"until": moment(until)})
	return taken.ID
}

func postpones(r *http.Request) bool { return hasField(r, "postponed") }

func TestAPostponedEventLeavesItsLaneAndComesBack(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(numbered(0, 2)...)
		s.front.set(when(postpones, first(2, inTurn(drop, lose))))
		w := s.worker(s.log, with{"lanes": 1, "max_attempts": 1})
		id := w.postpone("2190-02-01T10:00:00+01:00")
		w.handle(1, "")
		s.await("the second event is done", func() bool { return s.consumer().Lag == 0 })
		s.log.call("consumer", s.name).returns(`{"lag":0,"postponed":1,"dead":0}`)
		s.log.call("job", s.name, id).returns(text(`{"id":%d,"state":"postponed","attempts":0,"due_at":%q}`, id, farAhead))

		_, err := s.nodes.log.RetryDeadLetters(s.Context(), s.name, id)
		require.NoError(s, err)
		require.Equal(s, id, w.postpone("0001-01-01T00:00:00Z"))
		w.call("take").returns(`{"payload":{"n":0},"attempt":1,"redelivered":false}`)
		w.call("finish", "")
		s.await("the job is done", func() bool {
			job, err := s.nodes.log.Job(s.Context(), s.name, id)
			return err == nil && job.State == oncelog.JobDone
		})
		s.log.call("consumer", s.name).returns(`{"postponed":0}`)
		s.log.call("job", s.name+"-other", id).fails("Invalid", s.name+"-other")
	})
}

// The worker postpones every event, and is slow in the middle of a claim. So it also reports dates when it gives lanes
// back, with the claim's new number, and when it stops.
func TestEachAckHasTheDatesOfItsEvents(t *testing.T) {
	each(t, func(s *scene) {
		const count = 12
		s.fill(numbered(0, 100)...)
		w := s.worker(s.log, with{"lease_seconds": 3600, "key": "/payload/n"})
		for n := range count {
			w.call("take").returns(text(`{"payload":{"n":%d}}`, n))
			if n == count/2 {
				s.await("a claim of one lane", func() bool {
					claims := s.consumer().Claims
					return len(claims) == 1 && len(claims[0].Lanes) == 1
				})
			}
			if n == count-1 {
				w.call("stop")
			}
			w.call("finish", obj{"until": moment(farAhead)})
		}
		w.call("end").ok()
		s.log.call("consumer", s.name).returns(text(`{"postponed":%d,"lag":%d}`, count, 100-count))
	})
}

func TestPostponingFailsIfAnotherNodeIsTooOld(t *testing.T) {
	each(t, func(s *scene) {
		const refusal = `{"status":503,"code":"not_ready","detail":"not ready: node n2 runs an earlier version; upgrade it"}`
		s.front.set(when(postpones, respond(http.StatusServiceUnavailable, refusal)))
		requirePostponingFails(s)
	})
}

func TestPostponingWaitsForANodeThatIsStarting(t *testing.T) {
	each(t, func(s *scene) {
		const starting = `{"status":503,"code":"not_ready","detail":"not ready: the node is starting"}`
		s.front.set(when(postpones, first(3, respond(http.StatusServiceUnavailable, starting))))
		s.fill(numbered(0, 1)...)
		s.worker(s.log, with{"max_attempts": 1}).postpone(farAhead)
		s.await("the postponement", func() bool { return s.consumer().Postponed == 1 })
	})
}

// requirePostponingFails covers the ack in a request for events, and the last ack of a worker that stops.
func requirePostponingFails(s *scene) {
	s.fill(numbered(0, 4)...)
	w := s.worker(s.log, with{"lanes": 1, "max_attempts": 1})
	w.handle(0, "")
	w.postpone(farAhead)
	w.handle(2, "")
	w.call("take").returns(`{"payload":{"n":3}}`)
	w.call("stop")
	w.call("finish", obj{"until": moment(farAhead)})
	w.call("end").ok()
	s.log.call("consumer", s.name).returns(`{"lag":0,"postponed":0,"dead":2}`)
	for letter, err := range s.nodes.log.DeadLetters(s.Context(), s.name) {
		require.NoError(s, err)
		require.Contains(s, letter.Reason, "upgrade all nodes")
	}
}
