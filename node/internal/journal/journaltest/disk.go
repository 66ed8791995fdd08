// Package journaltest simulates the disk of a journal, for tests of power losses.
package journaltest

import (
	"bytes"
	"io/fs"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/node/internal/journal"
)

// Disk is a [journal.Disk] in memory. It writes each sector completely or not at all, and in any order until
// the next sync.
type Disk struct {
	// Before is called before each step that changes the disk. Its error fails the step.
	Before func(step string) error
	// Mu is held during each step. Whoever calls Unsynced or AfterPowerLoss must hold it too, unless no step
	// can run.
	Mu sync.Locker

	// cached is the file as programs see it, and durable is what was synced. nil means that there is no file.
	cached, durable []byte
}

// NewDisk returns a disk without a file.
func NewDisk() *Disk { return &Disk{Before: func(string) error { return nil }, Mu: new(sync.Mutex)} }

func (d *Disk) step(name string, change func()) error {
	if err := d.Before(name); err != nil {
		return err
	}
	d.Mu.Lock()
	defer d.Mu.Unlock()
	change()
	return nil
}

// Create implements journal.Disk.
func (d *Disk) Create() (journal.File, error) {
	if _, err := d.Read(); err == nil {
		return nil, fs.ErrExist
	}
	if err := d.step("create", func() { d.cached = []byte{} }); err != nil {
		return nil, err
	}
	return file{d}, d.step("sync the new name", func() { d.durable = []byte{} })
}

// Read implements journal.Disk.
func (d *Disk) Read() ([]byte, error) {
	d.Mu.Lock()
	defer d.Mu.Unlock()
	if d.cached == nil {
		return nil, fs.ErrNotExist
	}
	return bytes.Clone(d.cached), nil
}

// Remove implements journal.Disk.
func (d *Disk) Remove() error {
	if _, err := d.Read(); err != nil {
		return nil
	}
	if err := d.step("remove", func() { d.cached = nil }); err != nil {
		return err
	}
	return d.step("sync the removal", func() { d.durable = nil })
}

// Put replaces the file. With nil, it removes the file.
func (d *Disk) Put(data []byte) { d.cached, d.durable = bytes.Clone(data), bytes.Clone(data) }

// Unsynced reports whether a record is written, but not synced.
func (d *Disk) Unsynced() bool {
	return len(d.cached) == len(d.durable) && !bytes.Equal(d.cached, d.durable)
}

// AfterPowerLoss returns a new disk with what this one could contain if the power failed now.
func (d *Disk) AfterPowerLoss(random *rand.Rand) *Disk {
	after := NewDisk()
	if d.cached == nil || d.durable == nil {
		after.Put([][]byte{d.cached, d.durable}[random.IntN(2)])
		return after
	}
	data := bytes.Clone(d.durable)
	data = append(data, make([]byte, random.IntN(len(d.cached)-len(data)+1))...)
	// The extremes are rare among even odds, but they are what real disks do most.
	odds := []float64{0, 0.1, 0.5, 0.9, 1}[random.IntN(5)]
	at := 0
	for sector := range slices.Chunk(data, journal.SectorBytes) {
		if random.Float64() < odds {
			copy(sector, d.cached[at:])
		}
		at += len(sector)
	}
	after.Put(data)
	return after
}

// file is the open file of a Disk.
type file struct{ *Disk }

// WriteAt implements journal.File.
func (f file) WriteAt(p []byte, at int64) (int, error) {
	return len(p), f.step("write", func() {
		missing := max(0, int(at)+len(p)-len(f.cached))
		f.cached = append(f.cached, make([]byte, missing)...)
		copy(f.cached[at:], p)
	})
}

// Sync implements journal.File.
func (f file) Sync() error {
	return f.step("sync", func() { f.durable = append(f.durable[:0], f.cached...) })
}

// Close implements journal.File.
func (file) Close() error { return nil }
