package archive

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/raftfsm"
)

// Log is a node's log, as its copier sees it.
type Log interface {
	// Lineage is empty until the node has applied a leader's first command.
	Lineage() Lineage
	// Parted returns, for each earlier log of the lineage, the last position that this log shares with it.
	Parted() []uint64
	// Leads returns the term if this node leads a log that accepts events, and otherwise 0.
	Leads() uint64
	// IsSuperseded reports whether another node leads, or another log has taken this one's place.
	IsSuperseded() bool
	// CatchUp waits until this node has applied all that any leader had committed before the call.
	CatchUp(ctx context.Context) error
	// Applied returns the index of the last applied entry, and State also the state there.
	Applied() uint64
	State() (index, position uint64, digest raftfsm.Digest)
	// Entry returns a raft.ErrLogNotFound if the log has dropped the entry.
	Entry(index uint64) (*raft.Log, error)
	// Backlog returns the size of the entries after an index, and whether a purge is waiting for them.
	Backlog(after uint64) (bytes int64, holdsUpPurge bool)
	// PurgeDue returns the last entry that erases something or contains something erased, or 0.
	PurgeDue() uint64
	// ManualChangesIn describes the manual changes in another log's entry, for the status.
	ManualChangesIn(entry *raft.Log) []string
	// LastManualChanges returns the entry of the last manual change that this log has from each log.
	LastManualChanges() map[uuid.UUID]uint64
	// Overruled returns the log instead of which a person has let this one continue, or uuid.Nil.
	Overruled() uuid.UUID
	// OpenedIn returns the term when this node last let the log start. An election in an open log doesn't count.
	OpenedIn() uint64
	// Mark appends a [raftfsm.NewMark], and waits until it's applied.
	Mark(ctx context.Context, mark raftfsm.Operation) error
	// Tick returns the log's own time, while this node leads.
	Tick() time.Duration
	// Backup returns a full backup at an applied entry.
	Backup() (*Full, error)
	// Peers returns the reports of the other members that respond.
	Peers() []Report
}

// Full is a full backup that can be read once.
type Full struct {
	io.ReadCloser
	Size            int64
	Index, Position uint64
	// Time is the latest processed_at, in nanoseconds since 1970.
	Time int64
	// Verify returns an error if the backup's content is corrupted.
	Verify func(context.Context) error
}

// Config configures a copier.
type Config struct {
	Log         Log
	Place       place.Place
	ClusterName string
	// Dir is the node's data directory.
	Dir string
	// DiskReserve is how many bytes must stay free on the disk of Dir.
	DiskReserve int64
	// Every is the time between two rounds. Keep is how far back a restore must work; if it isn't positive,
	// nothing is deleted. Poll is how often the copier looks for work.
	Every, Keep, Poll time.Duration
	// FullEvery is the longest time between two full backups.
	FullEvery time.Duration
	// VerifyFull verifies a full backup that is read back. If it's nil, only a new term's last segments are read back.
	VerifyFull func(io.Reader) error
	// IdentifyFull returns the id of the log in a full backup.
	IdentifyFull func(io.Reader) (uuid.UUID, error)
	Clock        func() time.Time
	Logger       *slog.Logger
}

// retryPause is the longest pause after a failed round.
const retryPause = 10 * time.Second

// Copier copies the log while its node leads. On the other members, it tracks how far the leader has come.
type Copier struct {
	config Config
	place  *watched
	state  *state
	// finishing is closed by Finish.
	finishing chan struct{}
	// writer is nil unless this node leads, or was the last to lead. Only Run's goroutine uses it.
	writer *writer
	// examiner outlives the writers, so that an election needs few downloads.
	examiner *examiner
}

// NewCopier doesn't touch the place, so that a node starts whether the place works or not.
func NewCopier(c Config) *Copier {
	p := watch(c.Place)
	return &Copier{
		config: c, place: p, state: loadState(c), finishing: make(chan struct{}),
		examiner: &examiner{place: p, describe: c.Log.ManualChangesIn},
	}
}

// Report returns what this node tells the others. It never waits for the place.
func (c *Copier) Report() Report { return c.state.report() }

// LeftOut returns the position through which an undo has left out another log's events on purpose, or 0.
func (c *Copier) LeftOut(log uuid.UUID) uint64 { return c.state.progress().LeftOut[shortID(log)] }

// IsResponsible reports whether this node leads, or was the last to write to the place.
func (c *Copier) IsResponsible() bool { return c.config.Log.Leads() != 0 || c.state.isWriting() }

// Run works until ctx ends.
func (c *Copier) Run(ctx context.Context) {
	defer c.state.save()
	var listening sync.WaitGroup
	defer listening.Wait()
	listening.Go(func() { c.listen(ctx) })
	defer c.resign()
	var due time.Time
	hasFailed := false
	for sleep.For(ctx, c.config.Poll) {
		isNew := c.followLeadership()
		isUrgent := !hasFailed && c.writer != nil && c.writer.isUrgent()
		if time.Now().Before(due) && !isNew && !isUrgent && !c.isFinishing() {
			continue
		}
		begun := time.Now()
		err := c.round(ctx)
		if ctx.Err() != nil {
			return
		}
		c.state.noteResult(rounds, begun, err)
		hasFailed = err != nil
		due = begun.Add(c.config.Every)
		if hasFailed {
			due = begun.Add(min(c.config.Every, retryPause))
		}
	}
}

// listen has a goroutine of its own, so that the status stays up to date while the place hangs.
func (c *Copier) listen(ctx context.Context) {
	for sleep.For(ctx, c.config.Poll) {
		c.state.hear(c.config.Log.Peers())
		c.state.noteApplied(c.config.Log.Applied())
		c.state.save()
	}
}

// followLeadership gives each of this node's terms a new writer, and reports whether it has just done so.
func (c *Copier) followLeadership() bool {
	term := c.config.Log.Leads()
	if term == 0 {
		if c.config.Log.IsSuperseded() {
			c.resign()
		}
		return false
	}
	if c.writer != nil && c.writer.term == term {
		return false
	}
	c.resign()
	c.state.hear(c.config.Log.Peers())
	c.writer = &writer{
		Config: c.config, place: c.place, state: c.state, term: term, lineage: c.config.Log.Lineage(), begun: c.config.Clock(),
		examiner: c.examiner, isFinishing: c.isFinishing,
	}
	return true
}

func (c *Copier) resign() {
	if c.writer != nil {
		c.writer.stop()
		c.writer = nil
		c.state.resign()
	}
}

func (c *Copier) round(ctx context.Context) error {
	if err := c.checkMarker(ctx); err != nil {
		return err
	}
	switch {
	case c.writer == nil:
		return nil
	// The cluster has lost its majority, perhaps because all nodes are stopping. What this node has applied
	// is still committed, and nobody else would copy it.
	case c.config.Log.Leads() != c.writer.term:
		c.writer.collectFull()
		return c.writer.copyEntries(ctx)
	}
	return c.writer.round(ctx)
}

func (c *Copier) isFinishing() bool {
	select {
	case <-c.finishing:
		return true
	default:
		return false
	}
}

// AwaitStart waits until the copier has acted on the log's start, or has failed. That may take a mark, which a node
// can't append once it's closed.
func (c *Copier) AwaitStart(ctx context.Context) {
	for c.state.isStarting(c.config.Log.Leads()) && c.Report().Failure == "" && sleep.For(ctx, c.config.Poll/10) {
	}
}

// isRoutine reports whether a log has no change after one entry and through another. An entry that it has dropped
// counts as a change.
func isRoutine(log Log, after, through uint64) bool {
	for index := through; index > after; index-- {
		if entry, err := log.Entry(index); err != nil || !raftfsm.IsRoutine(entry) {
			return false
		}
	}
	return true
}
