package pace

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/rpc"
)

// The number of probes per round and link, unless the cluster is idle. A few would miss most lost packets, but many would cost CPU time.
const (
	busyProbes     = 10
	doubtfulProbes = 50
)

// A link with a wrong MTU only drops packets of full size, so about one probe per round has one of these bodies. The
// second also fills a jumbo frame, which has about 9,000 bytes.
var (
	fullPacket  = make([]byte, 2000)
	jumboPacket = make([]byte, 10_000)
)

// jumboRounds is the interval of jumboPacket in an idle cluster, where it would otherwise be most of the traffic.
const jumboRounds = 15

// peer is another voter.
type peer struct {
	trips *Timer
	// heard is what [Link.Heard] reports.
	heard atomic.Bool
	// stop ends the probes.
	stop context.CancelFunc
}

// probe times calls to a voter until ctx ends.
func (w *Watch) probe(ctx context.Context, id uuid.UUID, trips *Timer) {
	var paddedAt, jumboAt, doubtUntil time.Time
	var previous time.Duration
	for ctx.Err() == nil {
		var body []byte
		if time.Since(paddedAt) >= w.Scale.Round*3/4 {
			body, paddedAt = w.padding(jumboAt), time.Now()
		}
		took, ok := w.roundTrip(ctx, id, body, trips)
		// After a failure, a smaller probe would look like a recovery.
		if ok && len(body) == len(jumboPacket) {
			jumboAt = paddedAt
		}
		// A distant voter's probes are all slow, so only a jump is a reason to look closer. After a failure, that also
		// shows a recovery sooner.
		if ok && previous > 0 && (took-previous).Abs() > w.Scale.Floor {
			doubtUntil = time.Now().Add(badRounds * w.Scale.Round)
		}
		previous = took
		switch {
		case !ok:
			w.awaitRound(ctx)
		case time.Now().Before(doubtUntil):
			w.pause(ctx, doubtfulProbes)
		case w.hasWritten():
			w.pause(ctx, busyProbes)
		default:
			w.awaitRound(ctx)
		}
	}
}

// hasWritten reports whether this node has written to its log in the last rounds.
func (w *Watch) hasWritten() bool { return w.Disk.Read().Age < keptRounds*w.Scale.Round }

// padding returns the body of a large probe. jumboAt is when a jumboPacket last got through.
func (w *Watch) padding(jumboAt time.Time) []byte {
	// If the path to the leader drops a write, no log sees it, and only the node where it waits knows of it.
	isIdle := !w.hasWritten() && !w.IsWaiting() && w.Group.LastIndex() <= w.Group.CommitIndex()
	// Once any link fails, all must get the same probes, or a voter's other links would seem better than they are.
	if isIdle && !w.findings.Load().hasLostLink && time.Since(jumboAt) < jumboRounds*w.Scale.Round {
		return fullPacket
	}
	return jumboPacket
}

// roundTrip sends one probe, and records its duration. A failed probe counts as a whole round.
func (w *Watch) roundTrip(ctx context.Context, id uuid.UUID, body []byte, trips *Timer) (took time.Duration, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, w.Scale.Round)
	defer cancel()
	began := time.Now()
	trips.Begin(0)
	// All versions respond to this call immediately, and ignore its body.
	_, err := w.Probes.Post(ctx, id, rpc.MethodConfirm, body)
	took = time.Since(began)
	if err != nil {
		took = w.Scale.Round
	}
	trips.Record(took)
	return took, err == nil
}

// pause waits between two probes, given their number per round. The time is random, so that it can't miss a periodic fault.
func (w *Watch) pause(ctx context.Context, probes int) {
	mean := w.Scale.Round / time.Duration(probes)
	w.sleep(ctx, mean*3/4+rand.N(mean/2))
}

// awaitRound waits for the next multiple of a round. An idle node's other work is due then too, so it wakes up only once.
func (w *Watch) awaitRound(ctx context.Context) bool {
	// After a delay, the next multiple may be so close that both rounds would see the same figures.
	earliest := time.Now().Add(w.Scale.Round / 4)
	return w.sleep(ctx, time.Until(earliest.Truncate(w.Scale.Round).Add(w.Scale.Round)))
}

// sleep waits, and records how late this process wakes up. It reports whether ctx is still alive.
func (w *Watch) sleep(ctx context.Context, d time.Duration) bool {
	due := time.Now().Add(max(d, 0))
	if !sleep.For(ctx, d) {
		return false
	}
	w.stalls.Record(time.Since(due))
	return true
}
