//go:build long

package nemesis

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// linkFaultKinds are the faults of the links between nodes.
var linkFaultKinds = []fault{
	onLinks("cut", func(_ context.Context, m *nemesis, l *cluster.Links, random *rand.Rand) string {
		a, b := m.pair(random)
		l.Cut(a, b)
		return fmt.Sprintf("between %s and %s", a, b)
	}),
	onLinks("silence", func(_ context.Context, m *nemesis, l *cluster.Links, random *rand.Rand) string {
		a, b := m.pair(random)
		l.Silence(a, b)
		return fmt.Sprintf("from %s to %s", a, b)
	}),
	onLinks("isolate leader", func(ctx context.Context, m *nemesis, l *cluster.Links, random *rand.Rand) string {
		n := m.leader(ctx, random)
		l.Isolate(n)
		return n.String()
	}),
	onLinks("isolate follower", func(ctx context.Context, m *nemesis, l *cluster.Links, random *rand.Rand) string {
		n := m.follower(ctx, random)
		l.Isolate(n)
		return n.String()
	}),
	onLinks("leader not heard", func(ctx context.Context, m *nemesis, l *cluster.Links, random *rand.Rand) string {
		n := m.leader(ctx, random)
		rig.SilenceAll(l, n, faultnet.ToTarget)
		return n.String()
	}),
	onLinks("leader hears nobody", func(ctx context.Context, m *nemesis, l *cluster.Links, random *rand.Rand) string {
		n := m.leader(ctx, random)
		rig.SilenceAll(l, n, faultnet.ToDialer)
		return n.String()
	}),
	onLinks("bridge", func(ctx context.Context, m *nemesis, l *cluster.Links, random *rand.Rand) string {
		a, b := m.leader(ctx, random), m.follower(ctx, random)
		if a != b {
			l.Cut(a, b)
		}
		return fmt.Sprintf("over all but %s and %s", a, b)
	}),
	onLinks("lose replies", func(_ context.Context, m *nemesis, l *cluster.Links, random *rand.Rand) string {
		every := 1 + random.IntN(20)
		m.eachLink(l, func(link *faultnet.Link) { link.LoseReplies(every) })
		return fmt.Sprintf("every %d", every)
	}),
	onLinks("delay", func(_ context.Context, m *nemesis, l *cluster.Links, random *rand.Rand) string {
		a, b, d := m.any(random), m.any(random), rig.Between(random, 20*time.Millisecond, 400*time.Millisecond)
		m.eachLink(l, func(link *faultnet.Link) { link.Delay(d) }, a, b)
		return fmt.Sprintf("of %s at %s and %s", d.Round(time.Millisecond), a, b)
	}),
	onLinks("throttle", func(_ context.Context, m *nemesis, l *cluster.Links, random *rand.Rand) string {
		n, rate := m.any(random), 5000+random.IntN(100_000)
		m.eachLink(l, func(link *faultnet.Link) { link.Throttle(rate) }, n)
		return fmt.Sprintf("%s to %d bytes/s", n, rate)
	}),
	{"lasting slow links", lastingSlowLinks},
}

// onLinks returns a fault of links that lasts at most 6 s.
func onLinks(name string, fail func(context.Context, *nemesis, *cluster.Links, *rand.Rand) string) fault {
	return fault{name, func(ctx context.Context, m *nemesis, random *rand.Rand) error {
		m.linkFaults.Lock()
		defer m.linkFaults.Unlock()
		links, err := m.links(ctx)
		if err != nil {
			return err
		}
		before := totalLost(m.cluster)
		what := fail(ctx, m, links, random)
		d := rig.Between(random, 500*time.Millisecond, 6*time.Second)
		m.note("%s %s for %s", name, what, d.Round(time.Millisecond))
		sleep.For(ctx, d)
		links.Heal()
		m.note("%s is over: %d", name, totalLost(m.cluster)-before)
		return nil
	}}
}

// links returns the links between the nodes, or an errNotNow.
func (m *nemesis) links(ctx context.Context) (*cluster.Links, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	links, err := m.cluster.Links(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: the nodes do not all know each other", errNotNow)
	}
	return links, nil
}

// eachLink calls do for all links of the given nodes. Without nodes, it calls do for all links.
func (m *nemesis) eachLink(l *cluster.Links, do func(*faultnet.Link), of ...*cluster.Node) {
	if len(of) == 0 {
		of = m.started()
	}
	for _, a := range of {
		for _, b := range m.started() {
			if a != b {
				do(l.Between(a, b))
				do(l.Between(b, a))
			}
		}
	}
}

// totalLost returns how much all links together have lost.
func totalLost(c *cluster.Cluster) (lost int64) {
	for _, p := range rig.Hooks.Proxies(c) {
		for _, link := range p.Links() {
			lost += link.Traffic().Lost()
		}
	}
	return lost
}
