package export

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// GapTopic is the topic of the placeholders for events that a replay can't bring back.
const GapTopic = "oncelog.gap"

// placeholder returns the event that takes a lost event's position, so that no later event moves.
func placeholder(id uint64) *oncelog.Event {
	return &oncelog.Event{
		Topic: GapTopic, EventID: strconv.FormatUint(id, 10), Timestamp: time.Now().UTC(),
		Source: "oncelog", Payload: []byte("{}"),
	}
}

// Replay publishes the exported events that a restored log lacks, each at its original position. So the files
// remain one history, however often the log is restored, and the log's length is all the progress there is
// to remember.
type Replay struct {
	Log interface {
		Log
		PublishBatch(context.Context, []oncelog.Event) ([]oncelog.Receipt, error)
	}
	// ErasedPosition returns the position of the erased event with a key.
	ErasedPosition func(context.Context, oncelog.Key) (uint64, error)
	From           interface {
		Names(ctx context.Context, only ...string) ([]string, error)
		Download(ctx context.Context, dir string, names ...string) error
	}
	// Dir is an empty directory for the downloaded files.
	Dir string
	// HasBackups means that the files have backups next to them, and that the log was restored.
	HasBackups bool
	// AcceptGap allows placeholders at the positions that no file has. The events at the positions in Skip
	// are replaced by placeholders too.
	AcceptGap bool
	Skip      []uint64
	// OnProgress is called with the number of files that a step, such as "verified", has completed.
	OnProgress func(step string, done, all int)
	OnWarning  func(text string)

	result Replayed
	// restored is the last position that comes from the backup.
	restored uint64
	// batch has the events after result.Position that aren't published yet.
	batch      []oncelog.Event
	batchBytes int
}

// Replayed is the result of a [Replay].
type Replayed struct {
	// After and Position are the log's last position before and after the replay.
	After        uint64 `json:"after"`
	Position     uint64 `json:"position"`
	Events       uint64 `json:"events"`
	Placeholders uint64 `json:"placeholders"`
	// LastExported is the processed_at of the newest event in the files.
	LastExported time.Time `json:"last_exported,omitzero"`
	// Log is the id of the restored log. Through the position Shared, it has the events of the lost log.
	Log    string `json:"log"`
	Shared uint64 `json:"shared"`
}

// The cluster has confirmed the other events, so their publishers will never retry them.
const startOver = `stop all publishers, and save their new events with "oncelog events --output json". ` +
	"Then restore the backup into an empty directory, replay again, and publish the saved events"

// Run verifies all files that it needs, and only then publishes their events. After an error, a new Replay
// continues where this one has stopped.
func (r *Replay) Run(ctx context.Context) (Replayed, error) {
	end, err := endOf(ctx, r.Log, Position{})
	if err != nil {
		return Replayed{}, err
	}
	if r.restored, err = restoredThrough(ctx, r.Log); err != nil {
		return Replayed{}, err
	}
	r.result = Replayed{After: end.ID, Position: end.ID, Log: end.Log, Shared: r.restored}
	files, err := r.download(ctx)
	switch {
	case err != nil:
		return r.result, err
	case len(files) == 0 && !r.HasBackups:
		return r.result, errors.New("there are no exported files and no backups; check --from")
	case len(files) == 0:
		r.OnWarning("there are no exported files, so the log only has the backup's events")
		return r.result, nil
	}
	if err := r.verify(ctx, files); err != nil {
		return r.result, err
	}
	if err := r.checkLog(ctx, files[0]); err != nil {
		return r.result, err
	}
	for i, file := range files {
		if err := r.publishFile(ctx, file); err != nil {
			return r.result, err
		}
		r.OnProgress("published", i+1, len(files))
	}
	return r.result, nil
}

// restoredThrough returns the last position of the backup that a log comes from, or the end of a log that
// wasn't restored. A node sends a reader back there if it's beyond the end.
func restoredThrough(ctx context.Context, log Log) (uint64, error) {
	_, err := endOf(ctx, log, Position{ID: 1 << 53})
	if ahead, ok := errors.AsType[*oncelog.CursorAheadError](err); ok {
		return ahead.Last, nil
	}
	return 0, err
}

// download gets the files after the log's end, and the one before them, which shows whether both belong together.
func (r *Replay) download(ctx context.Context) ([]uint64, error) {
	names, err := r.From.Names(ctx)
	if err != nil {
		return nil, err
	}
	var files []uint64
	for _, f := range finishedFiles(names) {
		files = append(files, f.first)
	}
	after, _ := slices.BinarySearch(files, r.result.After+1)
	files = files[max(after-1, 0):]
	const filesPerDownload = 100
	done := 0
	for some := range slices.Chunk(files, filesPerDownload) {
		names = nil
		for _, first := range some {
			names = append(names, jsonName(first))
		}
		if err := r.From.Download(ctx, r.Dir, names...); err != nil {
			return nil, err
		}
		done += len(some)
		r.OnProgress("downloaded", done, len(files))
	}
	return files, nil
}

// each calls use with each event of a downloaded file.
func (r *Replay) each(first uint64, use func(*oncelog.Record) error) error {
	c, err := r.open(first)
	if err != nil {
		return err
	}
	for record, err := range c.records() {
		if err != nil {
			return fmt.Errorf("%w; replace it with an intact copy, or move it elsewhere to continue without it", err)
		}
		if err := use(&record); err != nil {
			return err
		}
	}
	return nil
}

func (r *Replay) open(first uint64) (contents, error) {
	compressed, err := os.ReadFile(filepath.Join(r.Dir, jsonName(first)))
	return contents{finished{first, jsonName(first)}, bytes.NewReader(compressed)}, err
}

// verify checks that the files are intact, and have each position after the log's end once. It reports all
// gaps together, so that nobody accepts more than they have seen.
func (r *Replay) verify(ctx context.Context, files []uint64) error {
	var (
		gaps []string
		last uint64
	)
	for i, first := range files {
		if first <= last {
			return fmt.Errorf("%s and %s both cover position %d, so two exports have used this place; "+
				"move the files of one of them elsewhere", jsonName(files[i-1]), jsonName(first), first)
		}
		if from := max(last, r.result.After) + 1; from < first {
			missing := jsonName(last + 1)
			if i == 0 && from > 1 {
				missing = "the file before " + jsonName(first)
			}
			gaps = append(gaps, fmt.Sprintf("%s: %s is missing", positions(from, first-1), missing))
		}
		last = first - 1
		err := r.each(first, func(record *oncelog.Record) error {
			if from := max(last, r.result.After) + 1; from < record.ID {
				gaps = append(gaps, fmt.Sprintf("%s: not in %s (probably erased, or removed by retention)",
					positions(from, record.ID-1), jsonName(first)))
			}
			last = record.ID
			r.result.LastExported = record.ProcessedAt
			return ctx.Err()
		})
		if err != nil {
			return err
		}
		r.OnProgress("verified", i+1, len(files))
	}
	r.result.Shared = max(r.restored, last)
	if len(gaps) > 0 && !r.AcceptGap {
		return fmt.Errorf("the files lack events, so nothing was published:\n  %s\n"+
			"Put back what is missing, or restore a newer backup. To continue without these events, add --accept-gap",
			strings.Join(gaps, "\n  "))
	}
	for _, gap := range gaps {
		r.OnWarning(gap)
	}
	return nil
}

func positions(first, last uint64) string {
	if first == last {
		return fmt.Sprint("position ", first)
	}
	return fmt.Sprintf("positions %d to %d", first, last)
}

// checkLog compares the end of the log with the first of the files.
func (r *Replay) checkLog(ctx context.Context, first uint64) error {
	if r.result.After == 0 {
		if !r.HasBackups {
			r.OnWarning("the log is empty; unless it comes from a backup, it lacks your meters, schemas and tokens")
		}
		return nil
	}
	c, err := r.open(first)
	if err != nil {
		return err
	}
	equal := 0
	if first <= r.result.After {
		equal, err = c.compare(ctx, r.Log, r.result.After)
	}
	if errors.Is(err, errDiffers) {
		return fmt.Errorf("%w; check --targets and --from. If both are right, %s", err, startOver)
	}
	if err != nil {
		return err
	}
	if equal == 0 {
		r.OnWarning("the log and the files have no event in common, so nothing shows that they belong together")
	}
	return r.checkUnreadable(ctx, first)
}

// checkUnreadable returns an error if the log has stored an event since the restore, at a position of a file,
// and has then lost what would show that it was the file's event.
func (r *Replay) checkUnreadable(ctx context.Context, first uint64) error {
	after, through := max(r.restored, first-1), r.result.After
	if after >= through {
		return nil
	}
	q := oncelog.Query{After: after, Before: through + 1, Whole: through + 1}
	next, stop := iter.Pull2(r.Log.Events(ctx, q, oncelog.Linearizable))
	defer stop()
	var stored oncelog.Record
	return r.each(first, func(exported *oncelog.Record) (err error) {
		if exported.ID <= after || exported.ID > through || slices.Contains(r.Skip, exported.ID) {
			return nil
		}
		for more := true; more && stored.ID < exported.ID; {
			stored, err, more = next()
			if err != nil {
				return err
			}
		}
		if stored.ID == exported.ID {
			return nil
		}
		_, err = r.Log.EventByKey(ctx, exported.Key())
		switch {
		case err == nil, errors.Is(err, oncelog.ErrNotFound), !keyHorizonOf(err).IsZero():
		case errors.Is(err, oncelog.ErrTrimmed): // retention has left the key, so the log has had this event
			return nil
		default:
			return err
		}
		// A token without admin can't tell. The advice below still applies then.
		if id, err := r.ErasedPosition(ctx, exported.Key()); err == nil && id == exported.ID {
			return nil
		}
		return fmt.Errorf("%s may be missing, because what the log has stored there since the restore was erased or "+
			"removed. If an earlier replay had stored it, add --skip %d. Otherwise, %s",
			eventName(exported.ID, exported.Key()), exported.ID, startOver)
	})
}

// publishFile publishes what the log lacks of a file. No batch has events of two files, so after an
// interruption, checkLog covers all events whose receipts weren't checked.
func (r *Replay) publishFile(ctx context.Context, first uint64) error {
	const batchEvents, batchBytes = 1000, 1 << 20
	err := r.each(first, func(record *oncelog.Record) error {
		for id := r.result.Position + uint64(len(r.batch)) + 1; id <= record.ID; id++ {
			e := &record.Event
			if id < record.ID || slices.Contains(r.Skip, id) {
				e = placeholder(id)
			}
			r.batch = append(r.batch, *e)
			r.batchBytes += len(e.Payload)
			if len(r.batch) == batchEvents || r.batchBytes >= batchBytes {
				if err := r.flush(ctx); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%s: %w", jsonName(first), err)
	}
	if err := r.flush(ctx); err != nil {
		return fmt.Errorf("%s: %w", jsonName(first), err)
	}
	return nil
}

// flush publishes the batch, and checks that each event has its original position.
func (r *Replay) flush(ctx context.Context) error {
	if len(r.batch) == 0 {
		return nil
	}
	receipts, err := r.Log.PublishBatch(ctx, r.batch)
	if receipts == nil {
		return r.explainRejection(err)
	}
	for _, receipt := range receipts {
		id := r.result.Position + 1
		// A restored log keeps keys that the lost log had let expire.
		if receipt.Status == oncelog.Duplicate && receipt.ID < id {
			return fmt.Errorf("%s wasn't stored there, because position %d has its key; %s. If the old log had let that key "+
				"expire, also add --skip %d", eventName(id, receipt.Key), receipt.ID, startOver, id)
		}
		// A duplicate at the right position comes from the client's own retry.
		if receipt.ID != id || receipt.Conflict {
			return fmt.Errorf("%s wasn't stored there, because something else has published to the log; %s",
				eventName(id, receipt.Key), startOver)
		}
		r.result.Position++
		if receipt.Topic == GapTopic {
			r.result.Placeholders++
		} else {
			r.result.Events++
		}
	}
	r.batch = r.batch[:0]
	r.batchBytes = 0
	return nil
}

// explainRejection names the batch's first event that a node has rejected, if that is what err means.
func (r *Replay) explainRejection(err error) error {
	invalid, ok := errors.AsType[*oncelog.ValidationError](err)
	if !ok {
		return err
	}
	faults := wire.ErrorsByEvent(invalid.Fields)
	rejected := slices.Sorted(maps.Keys(faults))
	if len(rejected) == 0 || rejected[0] >= len(r.batch) {
		return err
	}
	i := rejected[0]
	id := r.result.Position + uint64(i) + 1
	advice := "If a schema rejects it, remove that schema until the replay is complete"
	if r.batch[i].Topic != GapTopic {
		advice += fmt.Sprintf(". To leave out this event, add --skip %d", id)
	}
	return fmt.Errorf("%s was rejected: %w\n%s",
		eventName(id, r.batch[i].Key()), &oncelog.ValidationError{Fields: faults[i]}, advice)
}

func eventName(id uint64, key oncelog.Key) string {
	return fmt.Sprintf("the event at position %d (topic %q, event_id %q)", id, key.Topic, key.EventID)
}
