package export

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog"
)

// followLog moves the state to the cluster's current log, and returns the position of its newest event.
// It fails if a restore has lost an event that was exported.
func (e *exporter) followLog(ctx context.Context) (Position, error) {
	newest, err := endOf(ctx, e.log, e.state.Position)
	if ahead, ok := errors.AsType[*oncelog.CursorAheadError](err); ok && !e.isNew {
		if err := e.stepBack(ctx, ahead); err != nil {
			return Position{}, err
		}
		return endOf(ctx, e.log, e.state.Position)
	}
	if err != nil {
		return newest, err
	}
	if e.state.Log != "" && e.state.Log != newest.Log {
		// The logs may share more than the export has read so far.
		e.state.Earlier, err = e.shared(ctx, append(e.state.Earlier, Position{e.state.Log, newest.ID + 1}))
	}
	return newest, err
}

// stepBack moves the export back to the last position that the current log shares with the export's log.
func (e *exporter) stepBack(ctx context.Context, ahead *oncelog.CursorAheadError) error {
	// Two restores of one backup don't know each other, but both know the log that the backup came from.
	earlier, err := e.shared(ctx, e.state.Earlier)
	if err != nil {
		return err
	}
	if ahead.Last > 0 {
		earlier = append(earlier, Position{e.state.Log, ahead.Last})
	}
	var last uint64
	for _, p := range earlier {
		last = max(last, p.ID)
	}
	switch {
	case last > 0 && last >= e.state.File.LastEvent:
		// The restore has only lost events that the export passed over. Others have their positions now.
		e.state.Position = Position{ahead.Log, min(last, e.state.ID)}
		e.state.Earlier = earlier
		return nil
	case e.Replayed:
		return e.resume(ctx)
	case ahead.Last > 0 && e.looksReplayed(ctx):
		return errReplayed
	case ahead.Last > 0:
		return lostError(Position{e.state.Log, ahead.Last})
	case e.Resume:
		return e.resume(ctx)
	}
	// The logs may still be related through a log that the export never saw. Only the events can show that.
	return otherLogError(e.state.Log, ahead.Log)
}

// shared cuts positions in other logs back to what the current log shares with them, and leaves out
// unrelated logs.
func (e *exporter) shared(ctx context.Context, positions []Position) (kept []Position, _ error) {
	for _, p := range positions {
		_, err := endOf(ctx, e.log, p)
		if ahead, ok := errors.AsType[*oncelog.CursorAheadError](err); ok {
			p.ID = ahead.Last
		} else if err != nil {
			return nil, err
		}
		if p.ID > 0 {
			kept = append(kept, p)
		}
	}
	return kept, nil
}
