package archive

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Restored describes the result of a restore.
type Restored struct {
	// Point and Digest describe the old cluster's state, which the new cluster starts with.
	Point
	Digest string `json:"digest"`
	// ComparedEntry is the last entry at which the backups have the old cluster's own digest. The restored state
	// had the same digest there.
	ComparedEntry uint64 `json:"compared_entry"`
	// DataDigest covers the events, counters, meters and balances. Unlike Digest, it leaves out the cluster's id
	// and members, so the new node has the same one.
	DataDigest string `json:"data_digest"`
	Folder     string `json:"folder"`
	// OldClusterName is the name of the cluster that has written the folder.
	OldClusterName string `json:"old_cluster_name"`
	// ClusterID and ClusterName are the new cluster's.
	ClusterID   uuid.UUID `json:"cluster_id"`
	ClusterName string    `json:"cluster_name"`
	// RetentionRules counts the rules, which are paused until someone confirms them.
	RetentionRules int `json:"retention_rules"`
	// LeftOut lists the manual changes after the restored entry, such as erasures and revoked tokens.
	LeftOut []Change `json:"left_out,omitempty"`
	// Warnings name damaged files that the restore could do without, and other things to look into.
	Warnings []string `json:"warnings,omitempty"`
}

// Change is a manual change. Its Text explains how to repeat it.
type Change struct {
	Entry uint64    `json:"entry"`
	At    time.Time `json:"at"`
	Text  string    `json:"text"`
	// Command repeats the change in the restored cluster, if the log has the facts for that.
	Command string `json:"command,omitempty"`
}

const (
	// batchBytes of entries are applied together.
	batchBytes = 2 << 20
	// maxLeftOut bounds [Restored.LeftOut].
	maxLeftOut = 10_000
)

// restore is a restore in progress.
type restore struct {
	Request
	source source
	// last is the folder's last entry.
	last   point
	fsm    *raftfsm.FSM
	result Restored

	// batch has the entries that are read but not applied, and batchSize is the size of their data.
	batch     []*raft.Log
	batchSize int

	// excluded is the entry after the moment, if replay had to read it.
	excluded *raft.Log
}

func (r *restore) warn(format string, args ...any) {
	r.result.Warnings = append(r.result.Warnings, fmt.Sprintf(format, args...))
}

// fill brings an empty store to the state of the requested moment.
func (r *restore) fill(ctx context.Context, s *store.Store) error {
	base, err := r.loadBase(ctx, s)
	if err != nil {
		return err
	}
	if r.fsm, err = raftfsm.New(s, func(error) {}); err != nil { // ApplyBatch returns the error, too
		return err
	}
	entries := newEntryReader(&r.source, base, r.last.index)
	defer entries.stop()
	if err := r.replay(ctx, entries); err != nil {
		return err
	}
	if members := len(r.fsm.Configuration().Servers); r.SingleNode && members > 1 {
		return fmt.Errorf("the backups come from a cluster of %d nodes, some of which may still have newer data; "+
			`join them, or run "oncelog backup restore"`, members)
	}
	for _, damage := range r.source.damage {
		r.warn("a damaged file wasn't needed: %v", damage)
	}
	r.listLeftOut(ctx, entries, s.Meters())
	return r.awaitPurge(ctx, s)
}

// loadBase loads the newest intact full backup that leads to the moment, and returns its entry.
func (r *restore) loadBase(ctx context.Context, s *store.Store) (point, error) {
	for {
		full, err := r.source.folder.baseFor(r.Moment, r.last)
		if err != nil {
			return point{}, r.source.withDamage(err)
		}
		err = r.load(ctx, full, s)
		if err == nil {
			return full.end, nil
		}
		if err := r.source.reject(full, err); err != nil {
			return point{}, err
		}
	}
}

// load streams a full backup into the store, so that it needs no temporary copy.
func (r *restore) load(ctx context.Context, full *file, s *store.Store) error {
	return r.source.place.stream(ctx, r.source.folder.pathOf(full), func(content io.Reader) error {
		done := uint64(0)
		counted := readerFunc(func(p []byte) (int, error) {
			n, err := content.Read(p)
			done += uint64(n)
			r.Progress("loading the full backup", done, uint64(full.size))
			return n, err
		})
		info, err := backup.Load(store.OnProgress(ctx, r.Progress), s, bufio.NewReaderSize(counted, 64<<10))
		if err != nil {
			return err
		}
		if info.LogIndex != full.end.index || shortID(info.ClusterID) != r.source.folder.log {
			return errMisnamed
		}
		return nil
	})
}

// replay applies the entries up to the moment, and describes the state there.
func (r *restore) replay(ctx context.Context, entries *entryReader) error {
	base := entries.at
	reached := base
	r.result.ComparedEntry = base.index
	for !r.isReachedBy(reached, r.last) {
		entry, digest, err := entries.read(ctx)
		if err != nil {
			return err
		}
		if r.excludes(entries.at) {
			r.excluded = entry
			break
		}
		reached = entries.at
		if err := r.apply(entry, digest); err != nil {
			return err
		}
		r.Progress("applying later changes", reached.index-base.index, cmp.Or(r.UntilEntry, r.last.index)-base.index)
	}
	if err := r.flush(); err != nil {
		return err
	}
	state, digest := r.fsm.State()
	reached.position = state.Unique
	r.result.Point = r.source.folder.moment(reached)
	r.result.Digest = digest.String()
	r.result.DataDigest = raftfsm.Digest(state.Digest).String()
	r.result.RetentionRules = len(r.fsm.Retention())
	return nil
}

// apply adds an entry to the batch. If the cluster's digest after the entry is known, it compares that.
func (r *restore) apply(entry *raft.Log, want raftfsm.Digest) error {
	// Raft passes no other types of entries to the state machine.
	if entry.Type == raft.LogCommand || entry.Type == raft.LogConfiguration {
		r.batch = append(r.batch, entry)
		r.batchSize += len(entry.Data)
	}
	hasDigest := want != raftfsm.Digest{}
	if !hasDigest && r.batchSize < batchBytes {
		return nil
	}
	if err := r.flush(); err != nil || !hasDigest {
		return err
	}
	if _, got := r.fsm.State(); got != want {
		return fmt.Errorf("%w: at entry %d, the state has the digest %s, but the cluster had %s; "+
			"restore with the version of oncelog that the cluster ran", oncelog.ErrCorrupt, entry.Index, got, want)
	}
	r.result.ComparedEntry = entry.Index
	return nil
}

func (r *restore) flush() error {
	responses := r.fsm.ApplyBatch(r.batch)
	r.batch = nil
	r.batchSize = 0
	for _, response := range responses {
		if err, ok := response.(error); ok {
			return err
		}
	}
	return nil
}

// listLeftOut reads the entries after the moment. They aren't needed, so a problem with them is only a warning.
func (r *restore) listLeftOut(ctx context.Context, entries *entryReader, meters []meter.State) {
	later := r.fsm.LeftOut()
	removed := removals{position: r.result.Position}
	var firstEvent time.Time
	isComplete := r.readRest(ctx, entries, func(entry *raft.Log) {
		e := later.Next(entry)
		removed.add(entry.Index, e)
		at := r.source.folder.moment(entries.at).At
		if e.Publishes && firstEvent.IsZero() {
			firstEvent = at
		}
		for _, c := range e.Changes {
			change := spell(c, r.result.Position)
			change.Entry, change.At = entry.Index, at
			r.result.LeftOut = append(r.result.LeftOut, change)
		}
	})
	r.result.Warnings = append(r.result.Warnings, removed.warnings()...)
	if !firstEvent.IsZero() {
		r.warnOfClosedMonths(meters, firstEvent)
	}
	if !isComplete {
		r.warn("the manual changes after entry %d couldn't be listed; check your own records for erasures and revoked tokens",
			entries.at.index)
	}
}

// warnOfClosedMonths names the balances for which the old log has closed the month of the first event that is left out.
func (r *restore) warnOfClosedMonths(meters []meter.State, firstEvent time.Time) {
	end := r.source.folder.moment(r.last).At
	for _, m := range meters {
		if month := meter.MonthOf(firstEvent, m.Location); m.Statements && !end.Before(month.End(m.Location)) {
			r.warn("the balance %s has closed %s, but this restore can change that statement and later ones; "+
				"events that you publish again count in the current month, so replace those statements in your books, "+
				"or they will have that usage twice", m.Name, month)
		}
	}
}

// readRest visits the entries after the moment, and reports whether it has reached their end.
func (r *restore) readRest(ctx context.Context, entries *entryReader, visit func(*raft.Log)) bool {
	if r.excluded != nil {
		visit(r.excluded)
	}
	first := entries.at.index
	for len(r.result.LeftOut) < maxLeftOut {
		entry, _, err := entries.read(ctx)
		if err != nil {
			return errors.Is(err, io.EOF)
		}
		visit(entry)
		r.Progress("looking for changes that are left out", entry.Index-first, r.last.index-first)
	}
	return false
}

// awaitPurge waits until the store's files have nothing left of erased events.
func (r *restore) awaitPurge(ctx context.Context, s *store.Store) error {
	for s.AllPurged() < r.fsm.Erasures().Index {
		r.Progress("purging erased events", 0, 1)
		if _, err := s.Flush(); err != nil { // returns a failure of the purge, too
			return err
		}
		if !sleep.For(ctx, 100*time.Millisecond) {
			break
		}
	}
	return context.Cause(ctx)
}
