package archive

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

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
	// fault is called before each operation, and with "stored" after a Put.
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

func (p *memoryPlace) String() string { return "memory" }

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
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, f := range p.files {
		if folder == "" || strings.HasPrefix(name, folder+"/") {
			visit(f)
		}
	}
	return nil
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
	zero    time.Time
	skew    time.Duration
	erasure uint64
	damage  error
}

func newFakeNode(t testing.TB, p place.Place, every time.Duration) *fakeNode {
	n := &fakeNode{lineage: Lineage{uuid.New()}, zero: time.Now(), stop: func() {}}
	n.Config = Config{
		Log: n, Place: p, Dir: t.TempDir(), Every: every, Poll: every / 4, Keep: 3 * day, Clock: n.now,
		Logger: slog.New(slog.DiscardHandler),
	}
	t.Cleanup(func() { n.stop() })
	return n
}

// start starts or restarts the node, in a new term.
func (n *fakeNode) start() {
	n.stop()
	n.term++
	n.append(1)
	n.copier = NewCopier(n.Config)
	n.stop = startTask(context.Background(), func(ctx context.Context) error {
		n.copier.Run(ctx)
		return nil
	}).stop
}

// refound does to a stopped node what a restore does.
func (n *fakeNode) refound(t *testing.T, from *memoryPlace) {
	n.lineage = append(slices.Clone(n.lineage), uuid.New())
	// In these logs, each entry has a position, even the one that opens the new term.
	n.parted = append(slices.Clone(n.parted), n.Applied()+1)
	n.dropped = n.Applied()
	require.NoError(t, Progress{Seen: listed(t, from).positions()}.saveIn(n.Dir))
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

func (n *fakeNode) now() (now time.Time) {
	n.locked(func() { now = time.Now().Add(n.skew) })
	return now
}

func (n *fakeNode) append(count int) {
	for range count {
		data := raftfsm.EncodePublish(raftfsm.Batch{})
		raftfsm.Stamp(data, time.Now().UnixNano())
		n.appendData(data)
	}
}

func (n *fakeNode) appendData(data []byte) {
	n.locked(func() {
		index := uint64(len(n.entries) + 1)
		n.entries = append(n.entries, &raft.Log{Index: index, Term: n.term, Data: data, AppendedAt: time.Now()})
	})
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
	index = n.Applied()
	return index, index, digest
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
	last, damage := n.entries[len(n.entries)-1], n.damage
	return &Full{
		ReadCloser: io.NopCloser(strings.NewReader("state")), Size: 5, Index: last.Index, Position: last.Index,
		Time: raftfsm.StampOf(last), Verify: func(context.Context) error { return damage },
	}, nil
}
