package relay

import (
	"context"
	"errors"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/outbox"
	"github.com/oncelog/oncelog/internal/english"
)

const (
	// quietFor hides the failures that a retry fixes, such as a closed connection or a change of leader.
	quietFor = time.Second
	// repeatAfter is the least time between two messages about one problem, or about a backlog.
	repeatAfter = 10 * time.Second
	// slowPoll is how long a poll takes before the relay looks for the cause.
	slowPoll = 50 * time.Millisecond
)

// reports remembers what people were told, so that the output stays short.
type reports struct {
	say func(format string, args ...any)

	// failingSince is zero if the last round has succeeded. waitsFor is the last reason that was reported since.
	failingSince, waitsSaidAt time.Time
	waitsFor                  string

	// errors counts the rows that were set aside since errorsSince.
	errors      int
	errorsSince time.Time

	// backlogAt is when the current backlog began or was last reported, or zero.
	backlogAt time.Time

	hasAdopted, isResending bool

	// suspect was the oldest transaction at suspectAt, after a slow poll. blamed is the last transaction that was reported.
	suspect, blamed outbox.OldTransaction
	suspectAt       time.Time
}

// reportFailure reports the error of a round that has begun at the given time.
func (r *reports) reportFailure(err error, begun time.Time) {
	if r.failingSince.IsZero() {
		r.failingSince = begun
	}
	text := "waiting for the database: " + err.Error()
	if errors.As(err, new(clusterError)) {
		text = "waiting for the cluster: " + err.Error()
	}
	if text == r.waitsFor || time.Since(r.failingSince) < quietFor || time.Since(r.waitsSaidAt) < repeatAfter {
		return
	}
	r.say("%s", text)
	r.waitsFor, r.waitsSaidAt = text, time.Now()
}

func (r *reports) reportSuccess() {
	if r.waitsFor != "" {
		r.say("the relay continues after %s", time.Since(r.failingSince).Round(time.Second))
	}
	r.failingSince, r.waitsSaidAt, r.waitsFor = time.Time{}, time.Time{}, ""
}

// reportFinished reports the rows that a batch has set aside, and the progress of a backlog.
func (r *reports) reportFinished(f outbox.Finished, total uint64, isBacklog bool) {
	r.reportErrors(f)
	switch {
	case !isBacklog:
		r.backlogAt = time.Time{}
	case r.backlogAt.IsZero():
		r.backlogAt = time.Now()
	case time.Since(r.backlogAt) >= repeatAfter:
		r.say("working through a backlog: %s sent since the start", english.Count(total, "row"))
		r.backlogAt = time.Now()
	}
}

// reportErrors reports the first few rows of each period that are set aside.
func (r *reports) reportErrors(f outbox.Finished) {
	const shown = 10
	if time.Since(r.errorsSince) >= repeatAfter {
		r.errors, r.errorsSince = 0, time.Now()
	}
	most := max(shown-r.errors, 0)
	for _, row := range f.FirstErrors[:min(len(f.FirstErrors), most)] {
		r.say("row %d is set aside: %s", row.ID, row.Error)
	}
	if r.errors <= shown && r.errors+f.Errors > shown {
		r.say(`more rows are set aside; see "oncelog relay status"`)
	}
	r.errors += f.Errors
}

// reportResent reports when the last lost row is done.
func (r *reports) reportResent(s outbox.State) {
	if r.isResending && !s.HasLost {
		r.say("finished resending")
	}
	r.isResending = s.HasLost
}

// explainSlowPoll names a transaction that has been the oldest one at two slow polls, some seconds apart.
func (r *Relay) explainSlowPoll(ctx context.Context, took time.Duration) error {
	if took < slowPoll || time.Since(r.suspectAt) < repeatAfter {
		return nil
	}
	oldest, err := r.outbox.OldestTransaction(ctx)
	if err != nil {
		return err
	}
	if oldest.Process != "" && oldest == r.suspect && oldest != r.blamed {
		r.Say("a poll takes %s, so the relay polls less often: an old transaction of %s keeps deleted rows in the way",
			took.Round(time.Millisecond), oldest.Process)
		r.blamed = oldest
	}
	r.suspect, r.suspectAt = oldest, time.Now()
	return nil
}
