package membership

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	// diskInterval is how often a node checks its free disk space if it has the usual reserve. With
	// a smaller reserve, it checks more often, because the reserve is used up faster.
	diskInterval = time.Second
	usualReserve = 256 << 20
	// minDiskInterval limits how often it checks.
	minDiskInterval = 50 * time.Millisecond
)

var errDiskLow = fmt.Errorf("%w: no events are accepted until there is room", oncelog.ErrDiskFull)

// DiskGuard maintains a reserve of free disk space. If less is free, the node doesn't accept
// events, and hands leadership to a node with more space. The reserve exists because the node can't
// reject entries that other nodes commit, and because compactions need space before they free any.
type DiskGuard struct {
	Reserve uint64
	// Free returns the free space of the disk.
	Free    func() (uint64, error)
	Cluster *Cluster
	Logger  *slog.Logger

	// low is set while the node accepts no events, and lastFree is the free space at the last check.
	low      atomic.Bool
	lastFree atomic.Uint64
}

// Err returns errDiskLow if there is too little space, and nil otherwise.
func (d *DiskGuard) Err() error {
	if d.low.Load() {
		return errDiskLow
	}
	return nil
}

// LastFree returns the free space at the last check.
func (d *DiskGuard) LastFree() uint64 { return d.lastFree.Load() }

// Run checks the disk until ctx ends. If the data directory disappears from its path, Run stops the
// node.
func (d *DiskGuard) Run(ctx context.Context) {
	interval := time.Duration(float64(diskInterval) * float64(d.Reserve) / usualReserve)
	interval = min(max(interval, minDiskInterval), diskInterval)
	for {
		d.Check(ctx)
		if !sleep.For(ctx, UntilNext(interval)) {
			return
		}
		if err := d.Cluster.Dir.CheckPresent(); err != nil {
			d.Cluster.Fail(err)
			return
		}
	}
}

// UntilNext returns the time until the next multiple of interval. Regular work that is due at the
// same moment wakes an idle node only once.
func UntilNext(interval time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(interval).Add(interval).Sub(now)
}

// Check compares the free space with the reserve. The node accepts events again when the free space
// exceeds the reserve by a quarter. This margin keeps the node from switching back and forth.
func (d *DiskGuard) Check(ctx context.Context) {
	free, err := d.Free()
	if err != nil {
		d.Logger.Warn("can't find out how much free space the disk has", "error", err)
		return
	}
	d.lastFree.Store(free)
	switch low := d.low.Load(); {
	case !low && free < d.Reserve:
		d.low.Store(true)
		d.Logger.Error("the disk is nearly full: no events are accepted until there is room",
			"free", free, "reserve", d.Reserve)
	case low && free >= d.Reserve+d.Reserve/4:
		d.low.Store(false)
		d.Logger.Info("the disk has room again", "free", free)
	}
	// Try at every check: the last handover may have failed, or this node may have been elected since.
	if d.low.Load() {
		d.Cluster.stepDown(ctx, "its disk is nearly full", func(t Target) bool { return t.DiskLow })
	}
}
