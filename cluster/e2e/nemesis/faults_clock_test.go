//go:build long

package nemesis

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// clock changes a node's clock, usually back. The clock keeps the offset.
func clock(_ context.Context, m *nemesis, random *rand.Rand) error {
	return m.setClock(m.any(random), rig.Between(random, -5*time.Minute, time.Minute))
}

// clockFarOff sets a node's clock back or ahead by up to hours or days.
func clockFarOff(_ context.Context, m *nemesis, random *rand.Rand) error {
	most := []time.Duration{10 * time.Hour, 10 * 24 * time.Hour}[random.IntN(2)]
	return m.setClock(m.any(random), rig.Between(random, -most, most))
}

// setClock sets a node's clock off from the machine's. That only works for the nodes of rig.OwnProgram.
func (m *nemesis) setClock(n *cluster.Node, off time.Duration) error {
	m.note("clock of %s is off by %s", n, off.Round(time.Millisecond))
	if !m.clocks {
		return fmt.Errorf("%w: the program's clock is the machine's", errNotNow)
	}
	return os.WriteFile(rig.ClockFile(n.Dir()), []byte(off.String()), 0o600)
}
