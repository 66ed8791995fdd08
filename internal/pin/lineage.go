package pin

import (
	"fmt"
	"math"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Ancestor is a log in the lineage of the current one, or the current log itself.
type Ancestor struct {
	// Log is the log's id, which is also the id of its cluster.
	Log string
	// Last is the id of the last event that the next log in the lineage shares with this one.
	Last uint64
}

// Lineage lists the logs that the current log continues, oldest first, and then that log itself. It
// is empty if the log isn't known, and then accepts every place.
type Lineage []Ancestor

// Place is where a client continues to read.
type Place struct {
	// Log is the log that the client's positions belong to, or "" if the client doesn't name it.
	Log string
	// Read is the position of an event that the client has read, or 0. The log must have this event.
	Read uint64
	// Seen is the highest position that the client relies on.
	Seen uint64
}

// Own returns the id of the current log, or "" if it isn't known.
func (l Lineage) Own() string {
	if len(l) == 0 {
		return ""
	}
	return l[len(l)-1].Log
}

// Check returns an [oncelog.ErrCursorAhead] if the current log lacks anything that the client has
// seen in the log that it names. Unless c is Stale, the node must be up to date before the call.
func (l Lineage) Check(at Place, c oncelog.Consistency) error {
	shared, err := l.shared(at, c)
	if err != nil || at.Seen <= shared {
		return err
	}
	return problem(&oncelog.CursorAheadError{Last: shared, Log: l.Own()},
		"the log was restored or recovered: it has your events up to the id %d, and other ones after that; "+
			"continue from there", shared)
}

// shared returns the last position at which the client's log and the current log have the same event.
func (l Lineage) shared(at Place, c oncelog.Consistency) (uint64, error) {
	shared := uint64(math.MaxUint64)
	if len(l) == 0 || at.Log == "" || at.Seen == 0 {
		return shared, nil // there is nothing to compare
	}
	// Each restore on the way back to the client's log may have cut off more.
	for _, a := range slices.Backward(l) {
		shared = min(shared, a.Last)
		if a.Log == at.Log {
			return shared, nil
		}
	}
	if c == oncelog.Stale {
		return 0, fmt.Errorf(
			"%w: this node doesn't know the log %s, and a stale read can't find out whether the node is behind",
			oncelog.ErrUnavailable, at.Log)
	}
	return 0, nil // the logs are unrelated
}

// AheadError returns the [oncelog.ErrCursorAhead] for a client that has read up to a position that
// doesn't exist yet.
func (l Lineage) AheadError(newest, read uint64) error {
	ahead := &oncelog.CursorAheadError{Last: newest, Log: l.Own()}
	if len(l) > 1 { // the position probably belongs to the log that this one continues
		ahead.Last = min(newest, l[len(l)-2].Last)
	}
	return problem(ahead, "the newest event is %d, so nothing can be read after %d: "+
		"the id is of another log, or of this one before it was restored", newest, read)
}

// problem returns an error of a kind with a message of its own. It is the same value that the Go
// client returns, so a program sees no difference between an embedded node and a remote one.
func problem(kind error, format string, args ...any) error {
	p := wire.ProblemOf(kind)
	p.Detail = fmt.Sprintf(format, args...)
	return &p
}
