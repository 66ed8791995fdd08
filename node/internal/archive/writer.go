package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/raftfsm"
)

const (
	// earlyBytes of new entries start a round early.
	earlyBytes = 16 << 20
	// segmentBytes of entries end a segment, which is built in memory.
	segmentBytes = 8 << 20
)

// writer writes to the place during one term. Only [Copier.Run]'s goroutine calls its methods.
type writer struct {
	Config
	place       *watched
	state       *state
	examiner    *examiner
	isFinishing func() bool
	term        uint64
	lineage     Lineage
	// begun is when the term began. A new folder is named after it, even if the place only works later.
	begun time.Time

	// surveyed is when the place was last listed. It's zero while the next round must do that.
	surveyed time.Time
	// folder lists no files, so that a week of segments takes no memory between two surveys.
	folder *folder
	// ownFulls describes the folder's full backups. allFulls is when those of the cluster's name were made.
	ownFulls fullHistory
	allFulls []time.Time
	// unlisted has the segments that were written since the last listing began, until the survey has taken them.
	unlisted  []*file
	isListing bool
	// predecessors don't know yet that this log is their successor.
	predecessors []predecessor
	// isUnmarked is set if the last survey has failed to mark the log's start.
	isUnmarked bool
	placeClock placeClock
	// end is the last entry before the next segment. It's nil after a gap, until a full backup starts.
	end *point
	// isAnchored is set if a stored full backup leads to end.
	isAnchored bool
	// last is the newest file that a restore needs, or nil.
	last *file
	// These are the earliest times for another attempt.
	nextFull, nextReadBack time.Time

	// hasVerified is set once this term has read its last segments back.
	hasVerified bool

	upload, deletion *task
	readBack         *readBack
	segments         segmentWriter
}

// round copies all entries that are applied, and does whatever else is due.
func (w *writer) round(ctx context.Context) error {
	w.collectFull()
	w.collectReadBack()
	if err := w.checkLastFile(ctx); err != nil {
		return err
	}
	failure := w.copyEntries(ctx)
	if w.end != nil && w.state.isDecisive(w.end.position) {
		w.surveyed = time.Time{}
	}
	// A listing doesn't show an upload in progress, so the segments after it would seem to follow a gap.
	if w.upload == nil && (w.isUnmarked || time.Since(w.surveyed) >= surveyInterval) {
		if err := w.survey(ctx); err != nil { // even after a failure, since it makes room in a full place
			return err
		}
		failure = w.copyEntries(ctx)
	}
	if failure != nil {
		return failure
	}
	return w.startFull(ctx)
}

// isUrgent reports whether a round should start before its time.
func (w *writer) isUrgent() bool {
	if w.upload != nil && w.upload.hasEnded() {
		return true
	}
	if w.end == nil || w.end.index >= w.Log.Applied() {
		return false
	}
	bytes, holdsUpPurge := w.Log.Backlog(w.end.index)
	return bytes >= earlyBytes || holdsUpPurge
}

func (w *writer) stop() {
	w.upload.stop()
	w.deletion.stop()
	w.stopReadBack()
}

// checkLastFile notices an emptied place without a listing, whose cost would grow with the number of files.
func (w *writer) checkLastFile(ctx context.Context) error {
	if w.last == nil {
		return nil
	}
	path := w.folder.pathOf(w.last)
	found, err := w.place.Stat(ctx, path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the last file can't be checked: %w", err)
	}
	if err == nil && found.Size == w.last.size {
		return nil
	}
	if err == nil {
		w.noteDamage(w.last.name())
	} else if err := w.confirmMounted(ctx); err != nil {
		return err
	}
	w.noteLoss("the file " + path)
	return nil
}

// noteLoss makes the next survey find out what is left.
func (w *writer) noteLoss(what string) {
	w.state.noteLoss(what)
	w.upload.stop()
	w.upload = nil
	w.last = nil
	w.end = nil
	w.surveyed = time.Time{}
}

// copyEntries writes segments through the last entry that is applied now.
func (w *writer) copyEntries(ctx context.Context) error {
	if w.end == nil || w.end.index >= w.Log.Applied() {
		return nil
	}
	through, position, digest := w.Log.State()
	if err := w.succeed(ctx, position); err != nil {
		return err
	}
	for w.end.index < through {
		end, err := w.pack(through)
		if errors.Is(err, raft.ErrLogNotFound) {
			w.Logger.Warn("the Raft log has dropped entries that weren't copied, so a full backup follows",
				"after", w.end.index)
			w.end = nil
			w.isAnchored = false
			return nil
		}
		if err != nil {
			return err
		}
		h := header{First: w.end.index + 1, Last: end.index, HashBefore: w.end.hash, LastHash: end.hash}
		if end.index == through {
			end.position = position
			h.Digest = digest
		}
		data := w.segments.finish(h)
		f := &file{kind: kindSegment, first: h.First, end: end, size: int64(len(data))}
		// The place may store the file and still report a failure. The folder must count as ours then, too.
		w.state.update(func(p *Progress) { p.Written = max(p.Written, end.index) })
		if err := w.place.Put(ctx, w.folder.pathOf(f), bytes.NewReader(data), f.size); err != nil {
			return fmt.Errorf("new changes can't be written: %w", err)
		}
		w.noteSegment(f)
	}
	return nil
}

// noteSegment continues after a segment that was just stored.
func (w *writer) noteSegment(f *file) {
	w.last = f
	w.ownFulls.laterBytes += f.size
	if w.isListing {
		w.unlisted = append(w.unlisted, f)
	}
	w.forgetDamage(func(name string) bool { return name == f.name() }) // it may have replaced a damaged file
	w.advance(f.end)
}

// copyDuring keeps copying new entries while it waits for slow work, which must not change the writer.
func (w *writer) copyDuring(ctx context.Context, work func(context.Context) error) error {
	t := startTask(ctx, work)
	due, hasFailed := time.Now().Add(w.Every), false
	for {
		select {
		case <-t.ended:
			return t.err
		case <-time.After(w.Poll):
		}
		if !time.Now().Before(due) || !hasFailed && (w.isUrgent() || w.isFinishing()) {
			due = time.Now().Add(w.Every)
			hasFailed = w.copyEntries(ctx) != nil // the round tries again, and reports the error
		}
	}
}

// pack adds the next entries to a new segment, and returns the last of them.
func (w *writer) pack(through uint64) (point, error) {
	w.segments.begin()
	for end := *w.end; ; {
		entry, err := w.Log.Entry(end.index + 1)
		if err != nil {
			return point{}, err
		}
		w.segments.add(entry)
		end.index = entry.Index
		end.time = max(end.time, raftfsm.StampOf(entry))
		if end.index == through || w.segments.size >= segmentBytes {
			end.hash = hashOf(entry)
			return end, nil
		}
	}
}

// advance sets where the next segment begins.
func (w *writer) advance(end point) {
	w.end = &end
	w.state.update(func(p *Progress) {
		p.Needed = end.index
		p.Written = max(p.Written, end.index)
		if w.isAnchored {
			p.Copied, p.Position = end.index, end.position
		}
	})
}

// task is work that takes too long for a round.
type task struct {
	begun  time.Time
	cancel context.CancelFunc
	// ended is closed by the task's goroutine, after it has set err.
	ended chan struct{}
	err   error
}

func startTask(ctx context.Context, work func(context.Context) error) *task {
	ctx, cancel := context.WithCancel(ctx)
	t := &task{begun: time.Now(), cancel: cancel, ended: make(chan struct{})}
	go func() {
		defer close(t.ended)
		defer cancel()
		t.err = work(ctx)
	}()
	return t
}

func (t *task) hasEnded() bool {
	select {
	case <-t.ended:
		return true
	default:
		return false
	}
}

// stop cancels the task, if there is one, and waits for it.
func (t *task) stop() {
	if t != nil {
		t.cancel()
		<-t.ended
	}
}
