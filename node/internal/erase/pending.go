package erase

import (
	"context"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/membership"
)

// Purged returns the log index up to which none of this node's files contains an erased event.
func (e *Eraser) Purged() uint64 { return min(e.Group.Store.AllPurged(), e.Group.Log.Purged()) }

// IsPending reports whether this node has applied an entry that requires a purge, and has yet to
// complete that purge.
func (e *Eraser) IsPending() bool { return e.Purged() < e.Group.FSM.PurgeDue() }

// Erasures describes the log's erasures. A node that doesn't respond is pending, unless it has
// reported the last purge to this node before.
func (e *Eraser) Erasures(ctx context.Context) (oncelog.Erasures, error) {
	if err := e.Cluster.CatchUp(ctx); err != nil {
		return oncelog.Erasures{}, err
	}
	all := e.Group.FSM.Erasures()
	shown := oncelog.Erasures{Count: all.Count, Recent: slices.Clone(all.Recent)}
	if all.Index == 0 {
		return shown, nil
	}
	latest := e.latestAnswers(ctx)
	due := e.Group.FSM.PurgeDue() // after asking, which can take long enough for a retry to arrive
	shown.Pending = e.names(func(id uuid.UUID) bool { return latest[id].Purged < due })
	absent := e.Cluster.Absent()
	shown.Absent = e.names(func(id uuid.UUID) bool {
		_, isAbsent := absent[id]
		return isAbsent && latest[id].Purged < due
	})
	shown.Purging = e.progress(latest)
	return shown, nil
}

// progress returns [oncelog.Erasures.Purging] for the members' answers.
func (e *Eraser) progress(answers map[uuid.UUID]membership.Answer) map[string]uint64 {
	positions := make(map[string]uint64)
	for id, name := range e.Cluster.Members() {
		if position := answers[id].Purging; position > 0 {
			positions[name] = position
		}
	}
	if len(positions) == 0 {
		return nil
	}
	return positions
}

// latestAnswers asks the members, and returns the latest status that each of them has reported. It
// remembers the responses, because a member may stop before the monitor asks it again.
func (e *Eraser) latestAnswers(ctx context.Context) map[uuid.UUID]membership.Answer {
	now := e.Cluster.AskMembers(ctx)
	at, monitored := time.Now(), e.Cluster.Answers()
	e.mu.Lock()
	defer e.mu.Unlock()
	latest := make(map[uuid.UUID]membership.Answer)
	for id := range e.Cluster.Members() {
		s, responds := now[id]
		switch {
		case responds:
			latest[id] = membership.Answer{Status: s, At: at}
		case supersedes(monitored[id], e.heard[id]):
			latest[id] = monitored[id]
		default:
			latest[id] = e.heard[id]
		}
	}
	e.heard = latest
	return latest
}

// supersedes reports whether an answer that the monitor got is later than another one. The monitor
// notes the end of its round, so the member may have responded up to a round earlier. In that case,
// the answer with more progress is the later one.
func supersedes(monitored, other membership.Answer) bool {
	after := monitored.At.Sub(other.At)
	return after > consensus.RoundTimeout || after > 0 && monitored.Purged > other.Purged
}

// names returns the sorted names of the members for which is returns true.
func (e *Eraser) names(is func(uuid.UUID) bool) (names []string) {
	for id, name := range e.Cluster.Members() {
		if is(id) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names) // a dead node and its successor have the same name
}
