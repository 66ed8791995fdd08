//go:build long

package nemesis

import (
	"os"
	"testing"

	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// mixVersions gives n2 the last release, if ONCELOG_MIXED is set. The nodes' digests then show whether both versions
// compute the same state.
func (ch *chaos) mixVersions(t *testing.T) {
	t.Helper()
	if os.Getenv("ONCELOG_MIXED") == "" {
		return
	}
	older := ch.cluster.Nodes()[1]
	rig.Spec(older).Binary = releases.Last.Build(t)
	ch.nemesis.clocks = false // only the tests' own program has a clock that they can set
	t.Logf("%s runs version %s", older.Name(), releases.Last.Version)
}
