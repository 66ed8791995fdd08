package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// TestSimulatedDisks only meets the power losses in this file with some of its seeds.

// oftenTruncated is a cluster whose records have many sectors, and whose Raft logs are truncated every second.
var oftenTruncated = shape{nodes: 3, payloadBytes: 3 << 10, snapshotBytes: 64 << 10, trailingBytes: 1}

// All nodes lose power at the same time, several times, at random moments. Afterwards, every
// acknowledged event still has its position, and the nodes agree.
func TestPowerLossOfAllNodesLosesNothingAcknowledged(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	seed := testenv.NewRand(t).Uint64()
	testenv.Bubble(t, func(t *testing.T) {
		w := newWorld(t, seed, oftenTruncated, new(tally))
		for range 5 {
			time.Sleep(upTo(w.random, 2*time.Second))
			w.losePower(w.machines)
			w.heal(0)
			w.clients.requireService()
		}
		w.clients.requireNothingLost()
	})
}

// A torn record is normal after a power loss. If the nodes took it for damage, two of them would wait for the
// third.
func TestTwoNodesElectALeaderAfterTornRecords(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	testenv.Bubble(t, func(t *testing.T) {
		w := newWorld(t, 1, oftenTruncated, new(tally))
		two := w.machines[:2]
		areWriting := func(*machine) bool { return two[0].disk.isWritingRecord() && two[1].disk.isWritingRecord() }
		for range 3 {
			w.heal(0)
			require.NotEmpty(t, w.watch(time.Minute, areWriting))
			w.cutPower(w.machines...)
			w.powerOn(two...)
			w.clients.requireService()
		}
		w.clients.requireNothingLost()
	})
}
