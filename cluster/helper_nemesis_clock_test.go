//go:build long

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"time"
)

// clock changes a node's clock, usually back. The clock keeps the offset.
func clock(_ context.Context, m *nemesis, random *rand.Rand) error {
	return m.setClock(m.any(random), between(random, -5*time.Minute, time.Minute))
}

// clockFarOff sets a node's clock back or ahead by up to hours or days.
func clockFarOff(_ context.Context, m *nemesis, random *rand.Rand) error {
	most := []time.Duration{10 * time.Hour, 10 * 24 * time.Hour}[random.IntN(2)]
	return m.setClock(m.any(random), between(random, -most, most))
}

// setClock sets a node's clock off from the machine's. That only works for the nodes of ownProgram.
func (m *nemesis) setClock(n *Node, off time.Duration) error {
	m.note("clock of %s is off by %s", n, off.Round(time.Millisecond))
	if !m.clocks {
		return fmt.Errorf("%w: the program's clock is the machine's", errNotNow)
	}
	return os.WriteFile(clockFile(n.Dir()), []byte(off.String()), 0o600)
}
