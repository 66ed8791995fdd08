package oncelog

import "time"

// Job is what one consumer has done with one event.
type Job struct {
	// ID is the event's position.
	ID    uint64   `json:"id"`
	State JobState `json:"state"`
	// Attempts is how often the event has failed, and Reason explains the last failure. A job that is done has neither.
	Attempts int    `json:"attempts"`
	Reason   string `json:"reason,omitzero"`
	// Due is when a postponed, failing or delayed event can be delivered. Otherwise, it's the zero time.
	Due time.Time `json:"due_at,omitzero"`
}

// JobState is the state of a [Job].
type JobState string

// The states of a job.
const (
	// JobWaiting means that the event waits for a worker, or for its consumer's delay.
	JobWaiting JobState = "waiting"
	// JobClaimed means that a worker has the event.
	JobClaimed JobState = "claimed"
	// JobPostponed means that the event waits for the date that its handler gave to [Postpone].
	JobPostponed JobState = "postponed"
	// JobFailing means that the event has failed, and will be retried.
	JobFailing JobState = "failing"
	// JobDead means that the event is a dead letter.
	JobDead JobState = "dead"
	// JobDone means that the consumer has passed the event. That includes an event that someone has skipped or dropped, and
	// one from before the consumer's start.
	JobDone JobState = "done"
)

// Postpone returns the error with which a handler asks to get its event again at a date. That isn't a failure, and uses
// no attempt. The event leaves its lane, so later events with its key don't wait for it.
func Postpone(until time.Time) error { return &PostponedError{Until: until} }

// PostponedError is the result of [Postpone].
type PostponedError struct{ Until time.Time }

func (e *PostponedError) Error() string { return "postponed until " + e.Until.Format(time.RFC3339) }

// Retried is the result of retrying dead letters.
type Retried struct {
	// Count is how many events the workers will get again.
	Count uint64 `json:"retried"`
	// Gone is how many stay as they were, because retention has removed their events, or the consumer no longer selects them.
	Gone uint64 `json:"gone,omitzero"`
}
