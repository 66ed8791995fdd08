package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"
)

// placeClock estimates a place's time, and is never ahead of it.
type placeClock struct {
	// stored is the time of the newest file, and seen is when a listing first showed that time.
	stored, seen time.Time
}

// read keeps advancing without new files. Otherwise, nothing would ever expire in a place that is full.
func (c *placeClock) read(newest *file) time.Time {
	if c.seen.IsZero() || !newest.stored.Equal(c.stored) {
		*c = placeClock{stored: newest.stored, seen: time.Now()}
	}
	return c.stored.Add(time.Since(c.seen))
}

// cleanUp deletes old files in the background, because a day has thousands of segments.
func (w *writer) cleanUp(ctx context.Context, all catalog, d, intact *folder) {
	var due []deletion
	var undecided error
	if last := intact.lastCopied(); w.Keep > 0 && last != nil {
		h := horizon{tick: w.Log.Tick() - w.Keep, stored: w.placeClock.read(last).Add(-w.Keep)}
		due = all.toDelete(w.lineage, d, intact, h)
		keptFrom := intact.keptFrom(h)
		w.state.update(func(p *Progress) { p.KeptFrom = keptFrom })
		if unread := all.where(func(old *folder) bool { return old != d && old.unexamined != nil }); len(unread) > 0 {
			undecided = fmt.Errorf("an old folder is kept until it can be read: %w", unread[0].unexamined)
		}
	}
	unaborted := w.copyDuring(ctx, w.abortUploads) // not in the background, where it could hit the next full backup
	w.deletion = startTask(ctx, func(ctx context.Context) error {
		undeleted := w.delete(ctx, due)
		if ctx.Err() == nil || undeleted != nil {
			w.state.warnOf(&w.state.undeleted, cmp.Or(undeleted, unaborted, undecided))
		}
		return undeleted
	})
}

// abortUploads removes what crashes have left. In other folders, another cluster may still be uploading.
func (w *writer) abortUploads(ctx context.Context) error {
	now := w.Clock()
	for folder, age := range map[string]time.Duration{w.folder.path(): 0, escapeName(w.ClusterName): day} {
		err := w.place.AbortUploads(ctx, folder, now.Add(-age))
		if w.Keep <= 0 && errors.Is(err, fs.ErrPermission) {
			return nil // cleaning up is left to the bucket's rules
		}
		if err != nil {
			return fmt.Errorf("abandoned uploads can't be removed: %w", err)
		}
	}
	return nil
}

// delete runs in the deletion's goroutine. It continues after a failure, because one locked file must not keep the
// erased events in all others.
func (w *writer) delete(ctx context.Context, due []deletion) (failure error) {
	deleted := make(map[*folder]int)
	for _, f := range due {
		if old := f.after; old != nil && deleted[old] < len(old.fulls)+len(old.segments)+len(old.notes) {
			continue
		}
		err := w.place.Delete(ctx, f.in.pathOf(f.file))
		if ctx.Err() != nil {
			break
		}
		if err == nil {
			deleted[f.in]++
			continue
		}
		failure = cmp.Or(failure, fmt.Errorf("old files can't be deleted: %w", err))
		if errors.Is(err, errStalled) {
			break // each further call would block another thread
		}
	}
	return failure
}
