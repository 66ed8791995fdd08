package consume

import (
	"slices"
	"time"

	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// maxAnswerAge is the maximum age of another node's status for its waiting workers to count.
// The nodes ask each other once a second. If a node is down, its workers switch to other nodes.
const maxAnswerAge = 5 * time.Second

// share returns how many lanes a new claim can have, and the most that any worker can have. The lanes
// are divided among the workers that have a claim or are waiting, on any node. Waiting workers only
// share the lanes that are free. For example, with 16 lanes and 12 workers, each worker has one or
// two lanes, and none is idle.
func (k *Keeper) share(c *consumer.Consumer, member string) (lanes, most int) {
	worker := wire.WorkerOf(member)
	holders := holdersOf(c, member, k.now())
	left := len(c.Lanes)
	for _, held := range holders {
		left -= held
	}
	own := holders[worker]
	holders[worker] = own // so this worker is counted once, whether or not it's in line
	waiting := k.othersWaiting(c.Name, holders)
	most = divideUp(len(c.Lanes), waiting+len(holders))
	// A worker whose other claims use up its share still gets a lane, because these claims may be
	// slow, and the other workers may have no handler for it.
	return min(max(most-own, 1), divideUp(left, waiting+1)), most
}

// holdersOf returns the workers that have a claim, each with its number of lanes. It ignores the
// claim with the name except.
func holdersOf(c *consumer.Consumer, except string, now uint64) map[string]int {
	lanes := make(map[uint64]int, len(c.Claims))
	for _, lane := range c.Lanes {
		lanes[lane.Claim]++
	}
	holders := make(map[string]int)
	for _, claim := range c.Claims {
		// A worker for dead letters needs no share, and the lanes of an expired claim are free.
		if claim.Member != except && now < claim.Until && !claim.Dead {
			holders[wire.WorkerOf(claim.Member)] += lanes[claim.Number]
		}
	}
	return holders
}

// othersWaiting returns how many workers other than the holders are waiting, on any node.
func (k *Keeper) othersWaiting(name string, holders map[string]int) (waiting int) {
	for id, a := range k.Cluster.Answers() {
		// This node's own status may be a second old, so its line is counted below.
		if id != k.Self && time.Since(a.At) < maxAnswerAge {
			waiting += a.Waiting[name]
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return waiting + len(k.lines[name].workersExcept(holders))
}

// hasOtherClaim reports whether a member's worker has a claim under another name.
func (k *Keeper) hasOtherClaim(c *consumer.Consumer, member string) bool {
	worker, now := wire.WorkerOf(member), k.now()
	return slices.ContainsFunc(c.Claims, func(claim consumer.Claim) bool {
		return claim.Member != member && now < claim.Until && wire.WorkerOf(claim.Member) == worker
	})
}

func divideUp(n, by int) int { return (n + by - 1) / by }
