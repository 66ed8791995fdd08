package archive

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

// lastNotesTimeout bounds how long notes delay a stop. Without them, nothing is lost, but a restore may have to ask.
const lastNotesTimeout = 3 * time.Second

// Finish copies what this node has applied and records its stop, unless another node takes over. It returns an error
// if ctx ends before the changes are copied. Call it once, while Run is running.
func (c *Copier) Finish(ctx context.Context) error {
	close(c.finishing)
	applied := c.config.Log.Applied()
	for !c.config.Log.IsSuperseded() {
		r := c.Report()
		if r.Copied >= applied {
			c.writeLastNotes(ctx)
			return nil
		}
		isOver := !sleep.For(ctx, c.config.Poll/10)
		if (isOver || r.Failure != "") && r.Copied > 0 && isRoutine(c.config.Log, r.Copied, applied) {
			return nil // nobody would miss the rest
		}
		if isOver {
			return fmt.Errorf("the changes after position %d (entries %d to %d) aren't copied to %s: %w",
				r.Position, r.Copied+1, applied, c.place, c.state.reasonForLag())
		}
	}
	return nil
}

// writeLastNotes records the stop (rules_snapshot.go), and waits for a survey that the last events have made due.
func (c *Copier) writeLastNotes(ctx context.Context) {
	known := c.state.progress()
	if !c.state.isWriting() || known.Copied == 0 {
		return // the progress may be that of a leader that keeps running
	}
	ctx, cancel := context.WithTimeout(ctx, lastNotesTimeout)
	defer cancel()
	note := &file{kind: kindStopped, end: point{index: known.Copied}, tick: c.config.Log.Tick()}
	path := escapeName(known.ClusterName) + "/" + known.Folder + "/" + note.name()
	if err := c.place.Put(ctx, path, strings.NewReader(""), 0); err != nil {
		c.config.Logger.Warn("the stop couldn't be recorded in the backups, so an earlier snapshot of this disk "+
			"would start a second history", "error", err)
		return
	}
	for c.state.isDecisive(known.Position) && c.config.Log.Leads() != 0 && sleep.For(ctx, c.config.Poll/10) {
	}
}
