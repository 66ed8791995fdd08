package archive

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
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
	found, err := w.list(ctx)
	if err != nil {
		return err
	}
	all := found.folders
	w.state.noteFirstStart(all) // in case FindSuccessor couldn't read the place
	own, err := w.describeLog(ctx, all)
	if err != nil {
		return err
	}
	d := all.toContinue(own)
	if d == nil {
		d = newFolder(w.ClusterName, w.lineage, all.unusedTime(w.begun))
	}
	w.enter(d, own.known)
	if before.Folder != d.name() {
		before.KeptFrom = 0 // the folder's other history may have let more files expire
	}
	if before.KeptFrom > 0 && w.Keep > 0 {
		// The last leader may have died right after deleting files. Its time may have been a little ahead, too.
		before.KeptFrom = max(before.KeptFrom, d.expiredBefore(w.Log.Tick()-w.Keep+w.Keep/10))
	}
	if before.ClusterName == w.ClusterName && all.hasLost(before) {
		w.state.noteLoss("files of the folder " + before.Folder)
	}
	intact := d.intact(w.state.progress().Damaged)
	w.ownFulls = d.fullHistory() // damaged ones count toward the limit, too
	w.allFulls = all.fullTimes()
	defer w.cleanUp(ctx, all, d, intact) // even after a failure, since it makes room in a full place

	// This comes before anything is reported as copied, because a restore couldn't choose a folder without it.
	if err := w.takeOver(ctx, found, own, d); err != nil {
		return err
	}
	w.warnOfOthers(found, own, d)
	w.resume(intact.lastCopied())
	w.startReadBack(ctx, intact)
	w.surveyed = time.Now()
	return nil
}

// list returns the examined folders of the cluster, including the segments that it writes in the meantime.
func (w *writer) list(ctx context.Context) (found listing, err error) {
	w.isListing = true
	err = w.copyDuring(ctx, func(ctx context.Context) (err error) {
		if found, err = list(ctx, w.place, escapeName(w.ClusterName)); err != nil {
			return err
		}
		if err := w.confirmMounted(ctx); err != nil {
			return err
		}
		return w.examiner.examine(ctx, found.folders)
	})
	for _, d := range found.folders {
		if len(w.unlisted) > 0 && d.name() == w.folder.name() {
			d.include(w.unlisted)
		}
	}
	w.isListing = false
	w.unlisted = nil
	return found, err
}

// include adds the new segments that a listing has missed.
func (d *folder) include(segments []*file) {
	last := d.lastCopied()
	for _, f := range segments {
		if last != nil {
			f.stored = last.stored // too early, which deletes less
		}
		if at, isListed := slices.BinarySearchFunc(d.segments, f, byEnd); !isListed {
			f.in = d
			d.segments = slices.Insert(d.segments, at, f)
		}
	}
}

func (w *writer) describeLog(ctx context.Context, all catalog) (ownLog, error) {
	// A deposed leader would take its successor's segments for another history.
	if err := w.Log.CatchUp(ctx); err != nil {
		return ownLog{}, err
	}
	own := ownLog{
		Lineage: w.lineage, parted: w.Log.Parted(), applied: w.Log.Applied(), hashes: make(map[uint64]uint64),
		tick: w.Log.Tick(), known: w.state.progress(), overruled: w.Log.Overruled(), isStarting: w.state.isStarting(w.term),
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
	w.last = nil
	w.end = nil
	w.isAnchored = false
	w.predecessors = nil
	w.surveyed = time.Time{}
	if known.Folder != d.name() {
		w.stopReadBack()
	}
	known = known.in(d)
	known.Written = max(known.Written, d.end().index)
	known.KeptFrom = 0 // until cleanUp has decided
	w.state.lead(known)
	w.forgetDamage(func(name string) bool {
		return !slices.ContainsFunc(slices.Concat(d.fulls, d.segments), func(f *file) bool { return f.name() == name })
	})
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

// takeOver records which folders and logs the folder d replaces. See rules_replace.go.
func (w *writer) takeOver(ctx context.Context, found listing, own ownLog, d *folder) error {
	if err := w.takeBack(ctx, found, own, d); err != nil {
		return err
	}
	if err := w.writeRemarks(ctx, found.folders, own.known.Origin, d); err != nil {
		return err
	}
	followed := found.folders.toFollow(own, d)
	maps.Copy(followed, toLeave(w.findShared(ctx, found.folders, d), d))
	for old, through := range followed {
		if err := w.writeNote(ctx, d, kindFollows, old, through); err != nil {
			return err
		}
	}
	for _, old := range found.folders.toReplace(own, d) {
		if err := w.writeNote(ctx, d, kindReplacement, old, old.end().index); err != nil {
			return err
		}
		w.Logger.Info("this log's backups replace those of an earlier log", "folder", d.name(), "replaced", old.name())
	}
	w.predecessors = found.toSucceed(own, d)
	_, position, _ := w.Log.State()
	w.state.setDecisive(own.decisivePosition(d))
	return w.succeed(ctx, position)
}

// takeBack records that the log continues in the folder d, although it was replaced. See rules_resume.go.
func (w *writer) takeBack(ctx context.Context, found listing, own ownLog, d *folder) error {
	w.isUnmarked = false
	if mark, ok := found.toMark(own, d); ok {
		if err := w.Log.Mark(ctx, mark); err != nil {
			// A node that is stopping must still copy its events. Otherwise, the next round tries again.
			w.isUnmarked = true
			w.Logger.Warn("a restore would still choose another log, because this one's start couldn't be recorded", "error", err)
			return nil
		}
		d.isMarked = true
		w.Logger.Warn("this log continues, although another one had replaced it in the backups", "folder", d.name())
	}
	w.state.noteStarted(w.term)
	// A segment that can't be read counts as a change, so its folder stays a rival until a later survey.
	_ = w.copyDuring(ctx, func(ctx context.Context) (err error) {
		for other, after := range found.folders.toCompare(own, d) {
			err = errors.Join(err, w.examiner.readAfter(ctx, other, after))
		}
		return err
	})
	due, _ := found.toCallOff(own, d)
	for _, other := range due {
		if err := w.writeNote(ctx, d, kindReplacement, other, other.end().index); err != nil {
			return err
		}
		w.Logger.Info("this log's backups replace those of a log without changes", "folder", d.name(), "replaced", other.name())
	}
	return nil
}

// writeRemarks records what the log's restore has left out. See rules_undo.go.
func (w *writer) writeRemarks(ctx context.Context, all catalog, origin Origin, in *folder) error {
	for _, old := range all {
		k, through, isDue := origin.toRemark(old, in)
		if !isDue {
			continue
		}
		if err := w.writeNote(ctx, in, k, old, through); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) writeNote(ctx context.Context, in *folder, k kind, old *folder, through uint64) error {
	note := &file{kind: k, replaced: old.name(), end: point{index: through}, tick: w.Log.Tick()}
	if err := w.place.Put(ctx, in.pathOf(note), strings.NewReader(""), 0); err != nil {
		return fmt.Errorf("record that the folder %s is replaced: %w", old.name(), err)
	}
	in.add(note)
	old.addNoteAbout(note)
	return nil
}

func (w *writer) warnOfOthers(found listing, own ownLog, in *folder) {
	_, undecided := found.toCallOff(own, in)
	w.state.warn(&w.state.late, found.folders.lateWarning(own.known.Origin))
	w.state.warn(&w.state.rivals, found.folders.rivalsWarning(in, undecided))
	w.state.warn(&w.state.succeeded, found.successorProblem(w.ClusterName, w.lineage, w.Log.Overruled()))
}
