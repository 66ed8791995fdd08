//go:build long

package nemesis

import (
	"os"
	"testing"

	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// isMixed reports whether TestNemesis runs on a cluster that is halfway through an upgrade. Its clients must then do
// without what the last release lacks.
func isMixed() bool { return os.Getenv("ONCELOG_MIXED") != "" }

// mixVersions gives n2 the last release, if the cluster is mixed. The nodes' digests then show whether both versions
// compute the same state.
func (ch *chaos) mixVersions(t *testing.T) {
	t.Helper()
	if !isMixed() {
		return
	}
	older := ch.cluster.Nodes()[1]
	rig.Spec(older).Binary = releases.Last.Build(t)
	ch.nemesis.clocks = false // only the tests' own program has a clock that they can set
	t.Logf("%s runs version %s", older.Name(), releases.Last.Version)
}
