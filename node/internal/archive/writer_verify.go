package archive

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	week = 7 * day
	// lastSegments are read back in each term, because a power cut may have hit the place too.
	lastSegments = 8
	// readBackRate, in bytes per second, leaves the CPU and the network to publishers.
	readBackRate = 16 << 20
	// maxDamaged bounds [Progress.Damaged].
	maxDamaged = 32
)

// toVerify returns the files that are due to be read back, and what is verified afterwards.
func (d *folder) toVerify(last Verified, now time.Time) (files []*file, next Verified) {
	isDue := func(since time.Time, interval time.Duration) bool {
		return now.Sub(cmp.Or(since, d.begun)).Abs() >= interval
	}
	newest := d.fulls[len(d.fulls)-1]
	next = last
	if isDue(last.Segments, day) {
		// Just after the daily full backup, there would never be a segment to read. So those before it are read once.
		previous := d.fulls[max(len(d.fulls)-2, 0)]
		after := min(newest.end.index, max(last.Through, previous.end.index))
		files = append(files, d.except(func(f *file) bool { return f.end.index <= after }).segments...)
		next.Segments = now
		next.Through = d.end().index
	}
	if isDue(last.Full, week) {
		files = append(files, newest)
		next.Full = now
	}
	return files, next
}

// readBack is a verification of stored files.
type readBack struct {
	*task
	// verified is the progress after its success.
	verified Verified
	// damaged is the name of a file, or "". It belongs to the task until that has ended.
	damaged string
	// took is how long the intact files took. It belongs to the task, too.
	took time.Duration
}

// startReadBack starts to verify the files that are due.
func (w *writer) startReadBack(ctx context.Context, d *folder) {
	if w.readBack != nil || time.Now().Before(w.nextReadBack) || len(d.fulls) == 0 || w.state.progress().Loss.NeedsFull {
		return
	}
	r := &readBack{verified: w.state.progress().Verified}
	var files []*file
	if w.VerifyFull != nil {
		files, r.verified = d.toVerify(r.verified, w.Clock().UTC().Truncate(time.Second))
	}
	if !w.hasVerified {
		recent := d.chain(d.fulls[len(d.fulls)-1].end.index)
		files = slices.Concat(recent[max(len(recent)-lastSegments, 0):], files)
	}
	r.task = startTask(ctx, func(ctx context.Context) error { return w.findDamaged(ctx, files, r) })
	w.readBack = r
}

// findDamaged runs in the verification's goroutine. It stops at the first damaged file, because the full backup that
// follows makes up for all of them.
func (w *writer) findDamaged(ctx context.Context, files []*file, r *readBack) error {
	begun := time.Now()
	for _, f := range files {
		switch err := w.verify(ctx, f); {
		// The file may have expired since the listing. If not, the next listing notices the loss.
		case err == nil, errors.Is(err, fs.ErrNotExist):
			r.took = time.Since(begun)
		// A later version's file is of no use to this version either, and its version's number may be what is damaged.
		case errors.Is(err, oncelog.ErrCorrupt), errors.Is(err, backup.ErrVersion), errors.Is(err, store.ErrFormat):
			w.Logger.Warn("a file of the backups is corrupted", "file", f.in.pathOf(f), "error", err)
			r.damaged = f.name()
			return nil
		default:
			return fmt.Errorf("the backups can't be verified: %s: %w", f.in.pathOf(f), err)
		}
	}
	return nil
}

func (w *writer) verify(ctx context.Context, f *file) error {
	if f.kind == kindSegment {
		_, err := openSegment(ctx, w.place, f)
		sleep.For(ctx, time.Duration(f.size)*time.Second/readBackRate)
		return err
	}
	return w.place.stream(ctx, f.in.pathOf(f), func(content io.Reader) error {
		paced := readerFunc(func(p []byte) (int, error) {
			n, err := io.ReadFull(content, p) // a few long pauses cost less than many short ones
			sleep.For(ctx, time.Duration(n)*time.Second/readBackRate)
			if err != nil {
				return n, io.EOF // the pipe has no other errors
			}
			return n, nil
		})
		return w.VerifyFull(bufio.NewReaderSize(paced, 1<<20))
	})
}

// collectReadBack takes the result of a verification that has ended. After a failure, a later survey repeats it.
func (w *writer) collectReadBack() {
	r := w.readBack
	if r == nil || !r.hasEnded() {
		return
	}
	w.readBack = nil
	w.state.warnOf(&w.state.unverified, r.err)
	if r.damaged != "" {
		w.noteDamage(r.damaged)
		w.noteLoss("the content of " + w.folder.path() + "/" + r.damaged)
		// Finding each of the other files would only cost more full backups.
		w.state.update(func(p *Progress) { p.Verified.Through = p.Written })
		return
	}
	if r.err != nil {
		// One unreadable file must not make the leader download all others every hour.
		w.nextReadBack = time.Now().Add(min(100*r.took, day))
		return
	}
	w.hasVerified = true
	w.state.update(func(p *Progress) { p.Verified = r.verified })
}

func (w *writer) stopReadBack() {
	if w.readBack != nil {
		w.readBack.stop()
		w.readBack = nil
	}
}

// noteDamage keeps a file from counting as copied. It isn't deleted early, since a person may want to repair it.
func (w *writer) noteDamage(name string) {
	w.state.update(func(p *Progress) {
		all := append(slices.Clone(p.Damaged), name)
		p.Damaged = all[max(len(all)-maxDamaged, 0):]
	})
}

func (w *writer) forgetDamage(isGone func(name string) bool) {
	left := slices.DeleteFunc(slices.Clone(w.state.progress().Damaged), isGone)
	w.state.update(func(p *Progress) { p.Damaged = left })
}
