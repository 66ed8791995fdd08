package membership

import (
	"time"

	"github.com/oncelog/oncelog"
)

// Lost returns the manual changes that a person must repeat. See [lineage.State.Lost].
func (g *Guard) Lost() []oncelog.LostChange {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Lost()
}

// Dismiss removes changes from Lost, and puts that on disk. See [lineage.State.Dismiss].
func (g *Guard) Dismiss(ids []string) { g.update(func(time.Time) { g.state.Dismiss(ids) }) }
