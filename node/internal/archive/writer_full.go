package archive

import (
	"context"
	"errors"
	"fmt"
	"time"
)

var errTooManyFulls = fmt.Errorf("a full backup is needed, but %d were saved in the last day, "+
	"so the next must wait for up to an hour", freeFulls)

// startFull starts to upload a full backup, if one is due. Rounds continue during the upload.
func (w *writer) startFull(ctx context.Context) error {
	now := w.Clock()
	isDue := !w.isAnchored || w.state.progress().Loss.NeedsFull || w.ownFulls.isDue(now, w.FullEvery, w.Keep, w.Log.PurgeDue())
	if !isDue {
		w.state.noteResult(fulls, time.Now(), nil) // an upload that has failed may have arrived after all
		return nil
	}
	if w.upload != nil || time.Now().Before(w.nextFull) {
		return nil
	}
	if !isFullAllowed(w.countedFulls(), now) {
		return errTooManyFulls
	}
	full, err := w.Log.Backup()
	if err != nil {
		return fmt.Errorf("a full backup can't be created: %w", err)
	}
	end, err := w.connect(ctx, full)
	if err != nil {
		return errors.Join(err, full.Close())
	}
	if err := w.markEarlyChanges(ctx, full); err != nil {
		return errors.Join(err, full.Close())
	}
	path := w.folder.pathOf(&file{kind: kindFull, end: end, tick: w.Log.Tick(), made: now})
	w.Logger.Info("saving a full backup", "file", path, "bytes", full.Size)
	w.state.setUploading(!w.isAnchored)
	w.upload = startTask(ctx, func(ctx context.Context) error {
		defer w.state.setUploading(false)
		err := w.saveFull(ctx, path, full)
		return errors.Join(err, full.Close())
	})
	return nil
}

// countedFulls returns the full backups that count toward the limit. Once a log has a change of its own, only its
// folder's do. A container without a volume restores at each start, and would lose that change at the next one.
func (w *writer) countedFulls() []time.Time {
	founded := w.state.progress().Restored + 1 // a restore adds the new cluster's configuration
	if isRoutine(w.Log, founded, w.Log.Applied()) {
		return w.allFulls
	}
	return w.ownFulls.made
}

// markEarlyChanges lets a segment show that a restored log's first full backup contains changes. Otherwise, the old log
// could call it off. Even events need the mark, because the node may die before it has become a [Successor].
func (w *writer) markEarlyChanges(ctx context.Context, full *Full) error {
	restored := w.state.progress().Restored
	if restored == 0 || len(w.ownFulls.made) > 0 || isRoutine(w.Log, restored+1, full.Index) {
		return nil
	}
	if err := w.Log.Mark(ctx, markChanged); err != nil {
		// A node that is stopping appends nothing, but the backup is the only copy of those changes.
		w.Logger.Info("the log's first changes couldn't be marked", "error", err)
		return nil
	}
	return w.copyEntries(ctx)
}

// connect makes the segments reach a new full backup, or begin at it. It returns the backup's entry.
func (w *writer) connect(ctx context.Context, full *Full) (point, error) {
	entry, err := w.Log.Entry(full.Index)
	if err != nil {
		return point{}, fmt.Errorf("a full backup can't be created: entry %d: %w", full.Index, err)
	}
	end := point{index: full.Index, hash: hashOf(entry), position: full.Position, time: full.Time}
	// The next leader continues after the full backup, and would leave out the entries just before it.
	if err := w.copyEntries(ctx); err != nil {
		return point{}, err
	}
	if w.end == nil {
		w.advance(end)
	}
	return end, nil
}

// saveFull runs in the upload's goroutine.
func (w *writer) saveFull(ctx context.Context, path string, full *Full) error {
	if err := w.place.keepReserve(ctx, full, w.Dir, w.DiskReserve); err != nil {
		return err
	}
	// Corrupted backups would displace the intact ones, day by day.
	if err := full.Verify(ctx); err != nil {
		return fmt.Errorf("a full backup can't be verified: %w", err)
	}
	if err := w.place.Put(ctx, path, full, full.Size); err != nil {
		return fmt.Errorf("a full backup can't be written: %w", err)
	}
	return nil
}

// collectFull takes the result of an upload that has ended.
func (w *writer) collectFull() {
	upload := w.upload
	if upload == nil || !upload.hasEnded() {
		return
	}
	w.upload = nil
	w.surveyed = time.Time{} // even after an error, the file may be there
	w.state.noteResult(fulls, upload.begun, upload.err)
	if upload.err == nil {
		w.state.update(func(p *Progress) { p.Loss.NeedsFull = false })
		return
	}
	// An upload that fails near its end must not keep the disk and the network busy all day.
	w.nextFull = time.Now().Add(min(w.Every, retryPause) + min(4*time.Since(upload.begun), time.Hour))
}
