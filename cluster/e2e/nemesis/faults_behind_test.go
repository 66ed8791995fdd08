//go:build long

package nemesis

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/internal/sleep"
)

// whileBehind calls during while one follower gets its entries so slowly that it falls behind, although it
// still responds. The other nodes are healthy, and no other link fails.
func (m *nemesis) whileBehind(
	ctx context.Context, random *rand.Rand, during func(leader, behind *cluster.Node, healthy []*cluster.Node) error,
) error {
	m.linkFaults.Lock()
	defer m.linkFaults.Unlock()
	if err := m.cluster.WaitReady(ctx); err != nil {
		return err
	}
	links, err := m.cluster.Links(ctx)
	if err != nil {
		return err
	}
	defer links.Heal()
	leader := m.leader(ctx, random)
	behind := m.anyBut(random, leader)
	healthy := m.startedBut(behind)
	for _, n := range healthy {
		links.Between(n, behind).Throttle(32 << 10)
	}
	sending, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	m.traffic.asker(testsOwn).publishBulk(sending, leader)
	cancel()
	return during(leader, behind, healthy)
}

// transferToBehind is an operator who keeps asking for a transfer to a node that is behind. Writes must
// continue. Sometimes the leader then loses its term, and must be able to lead again later.
func transferToBehind(ctx context.Context, m *nemesis, random *rand.Rand) error {
	if err := needsTime(ctx); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	var former *cluster.Node
	err := m.whileBehind(ctx, random, func(leader, behind *cluster.Node, healthy []*cluster.Node) error {
		for range 2 + random.IntN(2) {
			m.askTransfer(ctx, healthy[random.IntN(len(healthy))], behind.Name())
		}
		if random.IntN(2) == 0 {
			return m.requireWrites(ctx, stallTime, healthy)
		}
		former = leader
		m.note("pause %s, so that it loses its term", leader)
		err := leader.Pause()
		sleep.For(ctx, 2*time.Second)
		return errors.Join(err, leader.Continue())
	})
	if err != nil || former == nil {
		return err
	}
	m.linkFaults.Lock()
	defer m.linkFaults.Unlock()
	if err := m.cluster.WaitReady(ctx); err != nil {
		return err
	}
	m.askTransfer(ctx, former, former.Name())
	return m.requireWrites(ctx, stallTime, m.started())
}

// leaveWhileBehind is an operator who keeps asking to remove the leader, or a node that is behind, from a
// cluster of four. The leader must hand over first, and writes must continue.
func leaveWhileBehind(ctx context.Context, m *nemesis, random *rand.Rand) error {
	if err := needsTime(ctx); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	if err := join(ctx, m, random); err != nil && !errors.Is(err, errNotNow) {
		return err
	}
	var n, by *cluster.Node
	var answer error
	err := m.whileBehind(ctx, random, func(leader, behind *cluster.Node, healthy []*cluster.Node) error {
		n, by = []*cluster.Node{leader, behind}[random.IntN(2)], m.anyBut(random, leader, behind)
		m.setDoomed(n, true)
		for range 3 {
			asking, cancel := context.WithTimeout(ctx, 2*time.Second)
			_, answer = by.Client().Leave(asking, n.Name(), false)
			cancel()
			m.note("leave %s, told to %s, while %s is behind: %v", n, by, behind, answer)
		}
		return m.requireWrites(ctx, stallTime, healthy)
	})
	defer m.setDoomed(n, false)
	if err != nil {
		return err
	}
	if answer != nil { // even after a rejection, an earlier request may still take effect
		answer = m.leaveForSure(ctx, n, by, false)
	}
	return m.finishLeave(ctx, random, n, false, answer)
}
