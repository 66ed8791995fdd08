package node

import (
	"context"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/metrics"
)

// measureStore updates storeBytes and coverage until ctx ends. A status must not measure them itself: the size can
// wait for the disk, and the coverage takes longer as the log grows.
func (n *Node) measureStore(ctx context.Context) {
	for {
		n.coverage.Store(new(n.group.Store.Coverage()))
		if size, err := n.group.Store.Size(); err == nil {
			n.storeBytes.Store(size)
		}
		if !sleep.For(ctx, membership.UntilNext(time.Second)) {
			return
		}
	}
}

// indexBytes returns the size of the files with the index and the columns.
func (n *Node) indexBytes() uint64 {
	if c := n.coverage.Load(); c != nil {
		return c.Bytes
	}
	return 0
}

// addSpace adds the store's size to a status, what waits for disk space, and how the node stands with a full copy.
func (n *Node) addSpace(s *membership.Status) {
	copied := n.storeBytes.Load() // A copy has neither the index nor the columns.
	s.StoreBytes = copied + n.indexBytes()
	s.RewriteLacksBytes = n.group.Store.RewriteLacks()
	s.Copy = n.group.CopyStatus()
	needed := copied + uint64(n.config.DiskReserve)
	// A full disk and a copy in progress have their own advice. DiskFree is 0 until it's known.
	if s.Copy == nil && !s.DiskLow && s.DiskFree > 0 && s.DiskFree < needed {
		s.CopyLacksBytes = needed - s.DiskFree
	}
}

// scrapeCopy reports the copy that this node is getting to Prometheus.
func (n *Node) scrapeCopy(s metrics.Scrape) {
	var c oncelog.CopyStatus
	if current := n.group.CopyStatus(); current != nil {
		c = *current
	}
	for _, stage := range []oncelog.CopyStage{oncelog.CopyNoRoom, oncelog.CopyReceiving, oncelog.CopyVerifying} {
		s.Truth("oncelog_store_copy_stage", "1 while a full copy of the store to this node is in this stage, else 0.",
			c.Stage == stage, "stage", string(stage))
	}
	s.Gauge("oncelog_store_copy_done_ratio", "The share of the copy's stage that is done; 0 without a copy.", c.Done)
	s.Gauge("oncelog_store_copy_remaining_seconds", "The estimated rest of the copy's stage; 0 without an estimate.",
		c.SecondsLeft)
}
