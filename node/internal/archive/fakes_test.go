package archive

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/raftfsm"
)

// memoryPlace is a place whose faults and clock a test controls.
type memoryPlace struct {
	mu       sync.Mutex
	files    map[string]place.File
	contents map[string][]byte
	calls    map[string]int
	skew     time.Duration
	// suffix tells a copy from its original.
	suffix string
	// fault is called before each operation, with "stored" after a Put, and with "listed" after a List.
	fault func(operation, name string) error
}

func newMemoryPlace() *memoryPlace {
	return &memoryPlace{files: map[string]place.File{}, contents: map[string][]byte{}, calls: map[string]int{}}
}

func (p *memoryPlace) locked(do func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	do()
}

func (p *memoryPlace) setFault(fault func(operation, name string) error) {
	p.locked(func() { p.fault = fault })
}

func (p *memoryPlace) enter(operation, name string) error {
	p.mu.Lock()
	p.calls[operation]++
	fault := p.fault
	p.mu.Unlock()
	if fault == nil {
		return nil
	}
	return fault(operation, name)
}

func (p *memoryPlace) String() string { return "memory" + p.suffix }

func (p *memoryPlace) copy() *memoryPlace {
	c := newMemoryPlace()
	p.locked(func() {
		c.files, c.contents, c.skew, c.suffix = maps.Clone(p.files), maps.Clone(p.contents), p.skew, p.suffix+"+"
	})
	return c
}

// corrupt changes a byte of a file.
func (p *memoryPlace) corrupt(name string) {
	p.locked(func() {
		data := slices.Clone(p.contents[name])
		data[len(data)/2]++
		p.contents[name] = data
	})
}

func (p *memoryPlace) deleteFolder(folder string) {
	p.locked(func() {
		maps.DeleteFunc(p.files, func(name string, _ place.File) bool { return strings.Contains(name, "/"+folder+"/") })
	})
}

func (p *memoryPlace) Put(_ context.Context, name string, content io.Reader, size int64) error {
	if err := p.enter("put", name); err != nil {
		return err
	}
	data, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	p.locked(func() {
		p.files[name], p.contents[name] = place.File{Name: name, Size: size, Stored: time.Now().Add(p.skew)}, data
	})
	return p.enter("stored", name)
}

func (p *memoryPlace) Get(_ context.Context, name string) (io.ReadCloser, error) {
	if err := p.enter("get", name); err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, ok := p.files[name]; !ok {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(p.contents[name])), nil
}

func (p *memoryPlace) Stat(_ context.Context, name string) (f place.File, err error) {
	if err := p.enter("stat", name); err != nil {
		return f, err
	}
	p.locked(func() { f = p.files[name] })
	if f.Name == "" {
		return f, fs.ErrNotExist
	}
	return f, nil
}

func (p *memoryPlace) List(_ context.Context, folder string, visit func(place.File)) error {
	if err := p.enter("list", folder); err != nil {
		return err
	}
	p.locked(func() {
		for name, f := range p.files {
			if folder == "" || strings.HasPrefix(name, folder+"/") {
				visit(f)
			}
		}
	})
	return p.enter("listed", folder)
}

func (p *memoryPlace) Delete(_ context.Context, name string) error {
	if err := p.enter("delete", name); err != nil {
		return err
	}
	p.locked(func() {
		delete(p.files, name)
		delete(p.contents, name)
	})
	return nil
}

func (p *memoryPlace) AbortUploads(context.Context, string, time.Time) error {
	return p.enter("abort", "")
}

// names returns the sorted names that contain a text.
func (p *memoryPlace) names(text string) (names []string) {
	p.locked(func() { names = slices.Sorted(maps.Keys(p.files)) })
	return slices.DeleteFunc(names, func(name string) bool { return !strings.Contains(name, text) })
}

// fakeNode is a single node with a real copier, and a log without a state machine.
type fakeNode struct {
	// failingMarks is how many calls of Mark fail.
	failingMarks int
	Config
	copier *Copier
	stop   func()

	mu      sync.Mutex
	lineage Lineage
	parted  []uint64
	// entries begins at index 1. Those up to dropped are no longer in the Raft log.
	entries []*raft.Log
	dropped uint64
	term    uint64
	// The log's own time is the time since zero.
	zero      time.Time
	skew      time.Duration
	erasure   uint64
	damage    error
	overruled uuid.UUID
	openedIn  uint64
	// isExact gives elections no position, as in a real log.
	isExact bool
}

func newFakeNode(t testing.TB, p place.Place, every time.Duration) *fakeNode {
	n := &fakeNode{lineage: Lineage{uuid.New()}, zero: time.Now(), stop: func() {}}
	n.Config = Config{
		Log: n, Place: p, Dir: t.TempDir(), Every: every, Poll: every / 4, Keep: 3 * day, Clock: n.now,
		Logger: slog.New(slog.DiscardHandler),
	}
	completeConfig(&n.Config)
	t.Cleanup(func() { n.stop() })
	return n
}

// start starts or restarts the node, in a new term.
func (n *fakeNode) start() {
	n.stop()
	n.elect()
	n.copier = NewCopier(n.Config)
	n.stop = startTask(context.Background(), func(ctx context.Context) error {
		n.copier.Run(ctx)
		return nil
	}).stop
}

// open is like start, for a log that wasn't accepting events before.
func (n *fakeNode) open() {
	n.stop()
	n.openedIn = n.term + 1
	n.start()
}

// finish is a normal stop, while stop is a crash.
func (n *fakeNode) finish(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*n.Every)
	defer cancel()
	require.NoError(t, n.copier.Finish(ctx))
	n.stop()
}

func (n *fakeNode) elect() {
	n.term++
	n.appendStamped(raftfsm.EncodeOpen(uuid.New())) // differs from a clone's entry in the same nanosecond
}

// refound does to a stopped node what a restore from a folder does.
func (n *fakeNode) refound(t *testing.T, from *memoryPlace, name string) {
	n.lineage = append(slices.Clone(n.lineage), uuid.New())
	_, position, _ := n.State()
	if !n.isExact {
		position++ // for the entry that opens the new term
	}
	n.parted = append(slices.Clone(n.parted), position)
	n.dropped = n.Applied()
	all := listed(t, from).named("")
	d, _ := parseFolder(unnamed + "/" + name)
	if found := all.where(func(other *folder) bool { return other.name() == name }); len(found) > 0 {
		d = found[0]
	}
	require.NoError(t, progressAfterRestore(all, d, n.Applied()).saveIn(n.Dir))
}

// clone returns a stopped node with a copy of the disk.
func (n *fakeNode) clone(t *testing.T) *fakeNode {
	c := newFakeNode(t, n.Place, n.Every)
	c.lineage, c.parted, c.entries, c.dropped = n.lineage, n.parted, n.allEntries(), n.dropped
	c.term, c.zero, c.skew, c.isExact = n.term, n.zero, n.skew, n.isExact
	require.NoError(t, os.CopyFS(c.Dir, os.DirFS(n.Dir)))
	return c
}

// pass lets simulated time pass.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (n *fakeNode) locked(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

// allEntries returns a copy of the entries. A test must not read them directly, because a running copier appends marks.
func (n *fakeNode) allEntries() (entries []*raft.Log) {
	n.locked(func() { entries = slices.Clone(n.entries) })
	return entries
}

func (n *fakeNode) now() (now time.Time) {
	n.locked(func() { now = time.Now().Add(n.skew) })
	return now
}

func (n *fakeNode) append(count int) {
	for range count {
		n.appendStamped(raftfsm.EncodePublish(raftfsm.Batch{Session: raftfsm.SessionID{Node: uuid.New()}}))
	}
}

func (n *fakeNode) operate(o raftfsm.Operation) {
	n.appendStamped(raftfsm.EncodeOperations(raftfsm.Batch{Number: 1, OldestOpen: 1, Operations: []raftfsm.Operation{o}}))
}

func (n *fakeNode) erase() {
	n.operate(raftfsm.NewErasureNote("an erasure", "", ""))
	n.locked(func() { n.erasure = uint64(len(n.entries)) })
}

// idle appends a routine entry.
func (n *fakeNode) idle() { n.operate(raftfsm.NewTimeCheckpoint(1, 1)) }

func (n *fakeNode) appendStamped(data []byte) {
	raftfsm.Stamp(data, time.Now().UnixNano())
	n.appendData(data)
}

func (n *fakeNode) hasPosition(entry *raft.Log) bool {
	c, err := raftfsm.Decode(entry.Data) // a fake event is invalid
	isOperation := len(c.Batches) > 0 && len(c.Batches[0].Operations) > 0
	return err != nil || !isOperation && !n.isExact
}

func (n *fakeNode) appendData(data []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := &raft.Log{Index: uint64(len(n.entries) + 1), Term: n.term, Data: data, AppendedAt: time.Now()}
	position := n.position()
	if n.hasPosition(e) {
		position++
	}
	e.Extensions = binary.BigEndian.AppendUint64(nil, position)
	n.entries = append(n.entries, e)
}

// position needs mu. Each entry carries its position, so that a test can cut a log anywhere.
func (n *fakeNode) position() uint64 {
	if len(n.entries) == 0 {
		return 0
	}
	return binary.BigEndian.Uint64(n.entries[len(n.entries)-1].Extensions)
}

// truncate drops all entries but the last.
func (n *fakeNode) truncate() { n.locked(func() { n.dropped = uint64(len(n.entries) - 1) }) }

func (n *fakeNode) Lineage() Lineage              { return n.lineage }
func (n *fakeNode) Parted() []uint64              { return n.parted }
func (n *fakeNode) Leads() uint64                 { return n.term }
func (n *fakeNode) IsSuperseded() bool            { return false }
func (n *fakeNode) CatchUp(context.Context) error { return nil }
func (n *fakeNode) Peers() []Report               { return nil }
func (n *fakeNode) Tick() time.Duration           { return time.Since(n.zero) }

func (n *fakeNode) Applied() (index uint64) {
	n.locked(func() { index = uint64(len(n.entries)) })
	return index
}

func (n *fakeNode) State() (index, position uint64, digest raftfsm.Digest) {
	n.locked(func() { index, position = uint64(len(n.entries)), n.position() })
	return index, position, digest
}

func (n *fakeNode) PurgeDue() (index uint64) {
	n.locked(func() { index = n.erasure })
	return index
}

func (n *fakeNode) ManualChangesIn(entry *raft.Log) []string {
	if !bytes.Contains(entry.Data, []byte("an erasure")) {
		return nil
	}
	return []string{fmt.Sprint("the erasure at entry ", entry.Index)}
}

func (n *fakeNode) LastManualChanges() map[uuid.UUID]uint64 { return nil }
func (n *fakeNode) Overruled() uuid.UUID                    { return n.overruled }
func (n *fakeNode) OpenedIn() uint64                        { return n.openedIn }

func (n *fakeNode) Mark(_ context.Context, mark raftfsm.Operation) error {
	if n.failingMarks > 0 {
		n.failingMarks--
		return context.DeadlineExceeded
	}
	n.operate(mark)
	return nil
}

func (n *fakeNode) Entry(index uint64) (*raft.Log, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if index <= n.dropped {
		return nil, raft.ErrLogNotFound
	}
	return n.entries[index-1], nil
}

func (n *fakeNode) Backlog(after uint64) (size int64, holdsUpPurge bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, e := range n.entries[after:] {
		size += int64(len(e.Data))
	}
	return size, n.erasure >= after
}

func (n *fakeNode) Backup() (*Full, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	last, state := n.entries[len(n.entries)-1], slices.Concat(n.lineage[len(n.lineage)-1][:], fakeState)
	damage := n.damage
	return &Full{
		ReadCloser: io.NopCloser(bytes.NewReader(state)), Size: int64(len(state)), Index: last.Index, Position: n.position(),
		Time: raftfsm.StampOf(last), Verify: func(context.Context) error { return damage },
	}, nil
}

func identifyFakeState(r io.Reader) (log uuid.UUID, err error) {
	_, err = io.ReadFull(r, log[:])
	return log, err
}

// fakeState is the content of each full backup, after its log's id.
var fakeState = make([]byte, 16<<10)

func verifyFakeState(r io.Reader) error {
	_, _ = identifyFakeState(r) // a short file fails below
	if state, _ := io.ReadAll(r); !bytes.Equal(state, fakeState) {
		return oncelog.ErrCorrupt
	}
	return nil
}

func completeConfig(c *Config) {
	c.FullEvery, c.VerifyFull = day, verifyFakeState
	c.IdentifyFull = identifyFakeState
}

func progressAfterRestore(all catalog, from *folder, entry uint64) Progress {
	origin := all.seenBy(from, entry)
	origin.IsNewUndo = entry < origin.SeenEntries[from.name()]
	return Progress{Origin: origin}
}

func listed(t testing.TB, p *memoryPlace) catalog {
	t.Helper()
	all, err := readCatalog(t.Context(), p, "")
	require.NoError(t, err)
	require.NoError(t, (&examiner{place: watch(p)}).examine(t.Context(), all))
	return all
}

// successor returns what the node would find if it started now.
func (n *fakeNode) successor(t *testing.T) *Successor {
	s, err := NewCopier(n.Config).FindSuccessor(t.Context())
	require.NoError(t, err)
	return s
}

// yieldsTo returns the id of the node's successor, or uuid.Nil.
func (n *fakeNode) yieldsTo(t *testing.T) uuid.UUID {
	if s := n.successor(t); s != nil {
		return s.Log
	}
	return uuid.Nil
}
