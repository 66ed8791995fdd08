package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Log is the cluster that an export reads. The Go client implements it.
type Log interface {
	Events(context.Context, oncelog.Query, oncelog.Consistency) iter.Seq2[oncelog.Record, error]
	Event(context.Context, uint64) (oncelog.Record, error)
	EventByKey(context.Context, oncelog.Key) (oncelog.Record, error)
	Aggregate(context.Context, oncelog.Aggregation, oncelog.Consistency) (oncelog.Totals, error)
	AllowedTopics(context.Context) (oncelog.TopicPatterns, error)
}

// Options configures one run of an export.
type Options struct {
	// Dir is the directory for the files. It's created if it doesn't exist.
	Dir string
	// Format must be the same in each run. The default is [JSONLines].
	Format Format
	// Columns are only for [Parquet], and must start with those of the newest file. OnNewColumn is called
	// for each of the others before it first appears.
	Columns     []parquetfile.Column
	OnNewColumn func(name string)
	// Selection must be the same in each run.
	Selection Selection
	// Log is the id of the log that Selection.After refers to, or "". Only the first run uses it.
	Log string
	// Whole lets the run continue if retention has removed events before this position.
	Whole uint64
	// AcceptGap lets the run continue whatever retention has removed. It calls OnGap for each gap.
	AcceptGap bool
	OnGap     func(*oncelog.TrimmedError)
	// Resume lets the run continue after the newest finished file, if the state is lost, is older than that
	// file, or belongs to a log that the cluster doesn't know. It also accepts a new Place.
	Resume bool
	// Replayed means that a restored log gets its events back from a [Replay]. The run then continues after the
	// newest finished file, even without Resume, if the log has that file's events at their positions.
	// It's only for [JSONLines].
	Replayed bool
	// Bucket is nil if the files stay in the directory. OnMove is called after a file was moved there.
	Bucket Bucket
	OnMove func(name string)
	// Place names the bucket. Only a run with Resume may change it. If the new place has no
	// exported files, the run calls OnSplit with the earlier place.
	Place   string
	OnSplit func(earlier string)
	// FileSize is the most bytes that a file holds before compression. A larger event gets a file
	// of its own.
	FileSize uint64
	// OnFile is called after a file has appeared.
	OnFile func(File)
}

// File describes a finished file.
type File struct {
	// Name includes the folder, if the format has folders.
	Name string `json:"name"`
	// The file has all selected events from position First through Last. LastEvent is the position of
	// the newest of them.
	First     uint64 `json:"first"`
	Last      uint64 `json:"last"`
	LastEvent uint64 `json:"last_event"`
	Events    uint64 `json:"events"`
	// Columns are those that a Parquet file has after the fixed ones.
	Columns []parquetfile.Tally `json:"columns,omitempty"`
}

func (f *File) finished() finished { return finished{f.First, f.Name} }

// Position is how far an export has come: it has all selected events of the log through ID.
type Position struct {
	Log string `json:"log"`
	ID  uint64 `json:"position"`
}

// Run exports the events that earlier runs haven't exported, up to the newest event at its start. After
// any error, and after ctx has ended, the next run continues after the last finished file.
func Run(ctx context.Context, log Log, o Options) (Position, error) {
	files, err := lockDirectory(o.Dir)
	if err != nil {
		return Position{}, err
	}
	defer files.unlock()
	return run(ctx, log, files, o)
}

// exporter is one run of an export.
type exporter struct {
	Options
	log Log
	dir directory
	// state is ahead of the state file from start until the first commit.
	state state
	// isNew is set until the directory has a state.
	isNew bool
	// inBucket has the files that were in the bucket when the run started. It may
	// lack all but the newest.
	inBucket []finished
	// draft is nil between two files.
	draft *draft
}

func run(ctx context.Context, log Log, files fileSystem, o Options) (Position, error) {
	if o.Format == nil {
		o.Format = JSONLines{}
	}
	e := &exporter{Options: o, log: log, dir: directory{files}}
	end, err := e.start(ctx)
	if err != nil {
		return e.state.Position, err
	}
	err = e.exportThrough(ctx, end)
	return e.state.Position, err
}

// loadState sets the state, and reports whether a finished file is newer than it knows.
func (e *exporter) loadState(ctx context.Context) (isBehind bool, err error) {
	recorded, err := e.dir.load()
	if err != nil && (!e.Resume && !e.Replayed || !errors.Is(err, errCorrupted)) {
		return false, err
	}
	e.state = state{Version: e.Format.stateVersion(), Selection: e.Selection, Position: Position{e.Log, e.Selection.After}}
	e.isNew = recorded == nil
	if !e.isNew {
		e.state = *recorded
	}
	if err := query.CheckSelection(nil, e.Selection.Since, e.Selection.Until); err != nil && e.isNew {
		return false, err
	}
	if e.state.format() != e.Format {
		return false, formatError("the directory has", e.state.format())
	}
	if err := e.checkColumns(&e.state.File); err != nil {
		return false, err
	}
	if err := e.listBucket(ctx); err != nil {
		return false, err
	}
	hasMoved := e.Place != "" && e.state.Place != "" && e.Place != e.state.Place
	newest, inBucket, err := e.newestFile()
	isBehind = newest.first > e.state.File.First
	switch {
	case err != nil:
		return false, err
	case isBehind && !e.Resume && !e.Replayed:
		return false, behindError(newest.name, inBucket)
	case !slices.Equal(e.state.Selection.Flags(), e.Selection.Flags()):
		return false, &SelectionError{Recorded: e.state.Selection, Given: e.Selection, Empty: !e.state.hasFile()}
	case hasMoved && !e.Resume:
		return false, otherPlaceError(e.state.Place, e.Place)
	case hasMoved && len(e.inBucket) == 0 && e.state.hasFile():
		// That's no error, because a loader may have taken the earlier files away.
		e.OnSplit(e.state.Place)
	}
	e.state.Place = cmp.Or(e.Place, e.state.Place)
	return isBehind, nil
}

// prepare loads the state, and completes what earlier runs have left undone.
func (e *exporter) prepare(ctx context.Context) error {
	isBehind, err := e.loadState(ctx)
	if err != nil {
		return err
	}
	// This comes before the cluster can give a reason to stop. The user may then turn to another
	// directory, and the events of a committed draft would be in no file.
	renamed, err := e.dir.recover(e.state.File)
	if err != nil {
		return err
	}
	if renamed {
		e.OnFile(e.state.File)
	}
	if err := e.checkOverlap(ctx); err != nil {
		return err
	}
	// Files without a state may be another export's, so they stay until resume has checked them.
	mustResume := isBehind || e.isNew && e.Resume
	if !mustResume {
		if err := e.moveFiles(ctx); err != nil {
			return err
		}
	}
	if err := e.checkToken(ctx); err != nil || !mustResume {
		return err
	}
	if err := e.resume(ctx); err != nil {
		return err
	}
	return e.moveFiles(ctx)
}

// start finds out where the run begins, and returns the position where it ends.
func (e *exporter) start(ctx context.Context) (end uint64, err error) {
	if err := e.prepare(ctx); err != nil {
		return 0, err
	}
	if err := e.checkNewColumns(ctx); err != nil {
		return 0, err
	}
	newest, err := e.followLog(ctx)
	if err != nil {
		return 0, err
	}
	e.state.Log = newest.Log
	if e.state.ID == oncelog.Newest {
		e.state.ID = newest.ID
	}
	end = newest.ID
	if before := e.Selection.Before; before > 0 {
		end = max(min(end, before-1), e.state.ID)
	}
	return end, nil
}

// endOf returns the position of the log's newest event. If the log has lost anything up to the position
// from, the error is an [*oncelog.CursorAheadError].
func endOf(ctx context.Context, log Log, from Position) (Position, error) {
	// Totals of no topic read no event, but name the log and its end. Unlike the log's statistics, they
	// are open to a token that is limited to topics.
	nothing := oncelog.Query{Allowed: oncelog.TopicPatterns{}, Log: from.Log, After: from.ID}
	totals, err := log.Aggregate(ctx, oncelog.Aggregation{Query: nothing}, oncelog.Linearizable)
	return Position{totals.Log, totals.Through}, err
}

// checkToken returns an error unless the token may read all selected topics. A node leaves the others out
// without an error, so the export would pass over their events, and a better token would come too late.
func (e *exporter) checkToken(ctx context.Context) error {
	allowed, err := e.log.AllowedTopics(ctx)
	if err != nil || allowed == nil {
		return err
	}
	for _, topic := range e.Selection.topics() {
		if !includes(allowed, topic) {
			return fmt.Errorf("the token may only read the topics %s, so the export would miss events; "+
				"use another token, or select only these topics with --topic", strings.Join(allowed, ", "))
		}
	}
	return nil
}

// exportThrough writes the files for the events up to the position end.
func (e *exporter) exportThrough(ctx context.Context, end uint64) error {
	defer func() {
		if e.draft != nil {
			e.draft.discard()
		}
	}()
	for {
		err := e.addEvents(ctx, end)
		if err == nil {
			// Even without a file, the position moves. Otherwise each run would search the same events again,
			// and stop once retention removes them.
			return e.commit(ctx, end)
		}
		gap, ok := errors.AsType[*oncelog.TrimmedError](err)
		if !ok {
			return err
		}
		// If retention has overtaken this run, the draft may have the last copy of its events.
		if err := e.finishFile(ctx); err != nil {
			return err
		}
		if !e.AcceptGap {
			return &removedError{gap, e.isNew}
		}
		e.OnGap(gap)
		e.Whole = gap.First
	}
}

// addEvents adds the selected events from the export's position through end.
func (e *exporter) addEvents(ctx context.Context, end uint64) error {
	var (
		record  oncelog.Record // inside the loop, it would be allocated for each event
		encoded []byte
		err     error
	)
	for record, err = range e.events(ctx, end) {
		if err != nil {
			return err
		}
		encoded = e.Format.appendEvent(encoded[:0], &record)
		if err := e.add(ctx, &record, encoded); err != nil {
			return err
		}
	}
	return nil
}

// events yields the selected events from the export's position through end.
func (e *exporter) events(ctx context.Context, end uint64) iter.Seq2[oncelog.Record, error] {
	// A node reports removed events even if they are beyond the range, which would stop an export that
	// has reached its --before.
	if e.state.ID == end && e.Selection.Before > 0 {
		return func(func(oncelog.Record, error) bool) {}
	}
	q := e.state.Selection.query()
	q.Log = e.state.Log
	q.After = e.state.ID
	q.Before = end + 1
	q.Whole = max(q.After+1, e.Whole) // with 0, a first run would start after a gap without an error
	return e.log.Events(ctx, q, oncelog.Linearizable)
}

// add adds an event to the draft, or to the next one if it doesn't fit.
func (e *exporter) add(ctx context.Context, r *oncelog.Record, encoded []byte) (err error) {
	if d := e.draft; d != nil && (d.size+uint64(len(encoded)) > e.FileSize || !e.Format.shareFile(d.begun, r.ProcessedAt)) {
		if err := e.finishFile(ctx); err != nil {
			return err
		}
	}
	if e.draft == nil {
		if e.draft, err = e.newDraft(r.ProcessedAt); err != nil {
			return err
		}
	}
	return e.draft.add(r.ID, encoded)
}

// finishFile commits the draft, if there is one, as a file that ends with its last event.
func (e *exporter) finishFile(ctx context.Context) error {
	if e.draft == nil {
		return nil
	}
	return e.commit(ctx, e.draft.LastEvent)
}

// commit moves the export to the position last. If there is a draft, it becomes a file that ends there.
func (e *exporter) commit(ctx context.Context, last uint64) error {
	// If the log is restored during a read, the client continues in the new log, provided that it has the
	// events read so far. The position would then be recorded with the wrong log.
	now, err := endOf(ctx, e.log, Position{e.state.Log, last})
	if errors.Is(err, oncelog.ErrCursorAhead) {
		return errLogChanged
	}
	if err != nil {
		return err
	}
	if now.Log != e.state.Log {
		return errLogChanged
	}
	next, d := e.state, e.draft
	next.ID = last
	if d != nil {
		if err := d.finish(); err != nil {
			return err
		}
		e.noticeNewColumns()
		next.File, next.File.Last = d.File, last
		// The draft must no longer be discarded: even a save that fails may have committed it.
		e.draft = nil
	}
	if err := e.dir.save(&next); err != nil {
		return err
	}
	e.state = next
	e.isNew = false
	if d == nil {
		return nil
	}
	if err := e.dir.reveal(next.File); err != nil {
		return err
	}
	e.OnFile(next.File)
	return e.moveFiles(ctx)
}
