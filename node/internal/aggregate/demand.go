package aggregate

import (
	"math"
	"time"
)

const (
	// writingPeriod is how long writes keep a core after the node has applied an entry. Under load, entries come more
	// often than that, while a trickle of events hardly slows a scan down.
	writingPeriod = 25 * time.Millisecond
	// loadPeriod is about how far back the load looks. One slow entry changes it little, but a bulk load shows within
	// a tenth of a second.
	loadPeriod = 500 * time.Millisecond
	// longestGap is how long the load stays valid without a new measurement. It outlasts the pause between two rounds of
	// the index's builder.
	longestGap = 5 * time.Second
	// coresPerLoad converts the load into cores. Applying is a small part of a write, next to HTTP, Raft and
	// compactions. The factor fits a flood of single events, for which that part is the smallest. With half of it, a total
	// on two cores would cost such a flood half of its speed.
	coresPerLoad = 32
	// leastShare is the share of the cores that reads keep, however much the writes need.
	leastShare = 0.2
)

// demand estimates how many cores the writes need. It isn't safe for concurrent use.
type demand struct {
	// applied returns the index of the last Raft entry that the node has applied, and busy the total time that it
	// has spent applying entries.
	applied func() uint64
	busy    func() time.Duration

	// These are their last results, and the time when the index changed.
	lastApplied uint64
	lastBusy    time.Duration
	appliedAt   time.Time
	// load is a moving average of the share of its time that the node spends applying entries.
	load float64
}

// measure updates the estimate. elapsed is the time since the last call.
func (d *demand) measure(now time.Time, elapsed time.Duration) {
	if index := d.applied(); index != d.lastApplied {
		d.lastApplied = index
		d.appliedAt = now
	}
	if elapsed <= 0 {
		return
	}
	busy := d.busy()
	latest := float64(busy-d.lastBusy) / float64(elapsed)
	weight := -math.Expm1(-float64(elapsed) / float64(loadPeriod))
	d.load += weight * (latest - d.load)
	d.lastBusy = busy
	// After a long time without reads, the average could be that of a bulk load that has ended.
	if elapsed > longestGap {
		d.load = 0
	}
}

// leftOf returns how many of the cores are left for reads. quota is how many of them the node may use on average.
func (d *demand) leftOf(cores, quota float64, now time.Time) float64 {
	// Even a few writes need an idle core, which notices their requests. A single core can only be idle at times.
	least := min(1, quota/2)
	needed := coresPerLoad * d.load
	// Large entries can be further apart than writingPeriod, so the load must be low too.
	if needed < least && now.Sub(d.appliedAt) >= writingPeriod {
		return cores // Linux then enforces the quota alone, which lets a short read use all cores.
	}
	// This isn't a share of the quota, because needed is too high for light writes, and would leave little of a small one.
	kept := leastShare * cores
	return min(max(quota-needed, kept), quota-least)
}
