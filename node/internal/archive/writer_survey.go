package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// surveyInterval is how often the leader lists the place. It also does that in a new term, and after each full
// backup.
const surveyInterval = time.Hour

// survey lists the place, and continues from what is really there.
func (w *writer) survey(ctx context.Context) error {
	w.deletion.stop()
	before := w.state.progress() // the previous leader may still add a file during the listing
	all, err := readCatalog(ctx, w.place, escapeName(w.ClusterName))
	if err != nil {
		return err
	}
	own, err := w.describeLog(ctx, all)
	if err != nil {
		return err
	}
	d := all.toContinue(own)
	if d == nil {
		d = newFolder(w.ClusterName, w.lineage, all.unusedTime(w.begun))
	}
	if before.ClusterName == w.ClusterName && all.hasLost(before) {
		w.noteLoss("files of the folder " + before.Folder)
	}
	w.enter(d, own.known)
	w.allFulls = all.fullTimes()
	// This comes before anything is reported as copied, because a restore couldn't choose a folder without it.
	for _, old := range all.toReplace(own, d) {
		if err := w.replace(ctx, old, d); err != nil {
			return err
		}
	}
	w.resume(d.lastCopied())
	rivals := all.current().where(func(other *folder) bool { return other != d && len(d.fulls) > 0 })
	w.state.noteRivals(rivals)
	w.cleanUp(ctx, all, d)
	w.surveyed = time.Now()
	return nil
}

func (w *writer) describeLog(ctx context.Context, all catalog) (ownLog, error) {
	// A deposed leader would take its successor's segments for another history.
	if err := w.Log.CatchUp(ctx); err != nil {
		return ownLog{}, err
	}
	own := ownLog{
		Lineage: w.lineage, parted: w.Log.Parted(), applied: w.Log.Applied(), hashes: make(map[uint64]uint64),
		known: w.state.progress(),
	}
	for _, d := range all {
		index := d.end().index
		if index == 0 || index > own.applied {
			continue
		}
		entry, err := w.Log.Entry(index)
		if errors.Is(err, raft.ErrLogNotFound) {
			continue
		}
		if err != nil {
			return ownLog{}, err
		}
		own.hashes[index] = hashOf(entry)
	}
	return own, nil
}

// enter makes d the folder that the writer uses.
func (w *writer) enter(d *folder, known Progress) {
	w.folder = newFolder(w.ClusterName, w.lineage, d.begun)
	w.ownFulls = catalog{d}.fullTimes()
	w.last = nil
	w.end = nil
	w.isAnchored = false
	if known.Folder != d.name() {
		known = Progress{Place: known.Place, Folder: d.name(), ClusterName: w.ClusterName, Seen: known.Seen}
	}
	known.Written = max(known.Written, d.end().index)
	known.KeptFrom = 0 // until cleanUp has decided
	w.state.lead(known)
}

// resume continues after the last copied file, which is nil without a full backup.
func (w *writer) resume(last *file) {
	if last == nil {
		w.state.update(func(p *Progress) { p.Needed, p.Copied, p.Position = 0, 0, 0 })
		return
	}
	w.last = last
	w.isAnchored = true
	w.advance(last.end)
}

// replace records in the folder d that it replaces the folder old.
func (w *writer) replace(ctx context.Context, old, d *folder) error {
	f := &file{kind: kindReplacement, replaced: old.name(), end: point{index: old.end().index}, tick: w.Log.Tick()}
	if err := w.place.Put(ctx, d.pathOf(f), strings.NewReader(""), 0); err != nil {
		return fmt.Errorf("record that the folder %s is replaced: %w", old.name(), err)
	}
	d.add(f)
	w.Logger.Info("this log's backups replace those of an earlier log", "folder", d.name(), "replaced", old.name())
	return nil
}

// cleanUp deletes old files in the background, because a day has thousands of segments.
func (w *writer) cleanUp(ctx context.Context, all catalog, d *folder) {
	var paths []string
	if w.Keep > 0 && w.last != nil {
		h := horizon{tick: w.Log.Tick() - w.Keep, stored: w.last.stored.Add(-w.Keep)}
		paths = all.toDelete(w.lineage, d, h)
		keptFrom := d.keptFrom(h)
		w.state.update(func(p *Progress) { p.KeptFrom = keptFrom })
	}
	unaborted := w.abortUploads(ctx) // not in the background, where it could hit this writer's next upload
	w.deletion = startTask(ctx, func(ctx context.Context) error {
		undeleted := w.delete(ctx, paths)
		if ctx.Err() == nil {
			w.state.noteDeletion(cmp.Or(undeleted, unaborted))
		}
		return undeleted
	})
}

// abortUploads removes what crashes have left. In other folders, another cluster may still be uploading.
func (w *writer) abortUploads(ctx context.Context) error {
	for folder, age := range map[string]time.Duration{w.folder.path(): 0, escapeName(w.ClusterName): day} {
		if err := w.place.AbortUploads(ctx, folder, w.Clock().Add(-age)); err != nil {
			return fmt.Errorf("abandoned uploads can't be removed: %w", err)
		}
	}
	return nil
}

// delete runs in the deletion's goroutine.
func (w *writer) delete(ctx context.Context, paths []string) error {
	for _, path := range paths {
		if err := w.place.Delete(ctx, path); err != nil {
			return fmt.Errorf("old files can't be deleted: %w", err)
		}
	}
	return nil
}
