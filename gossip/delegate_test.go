package gossip

import (
	"testing"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// An exchange over TCP can report that a node is gone before its announcement has arrived over UDP.
func TestALateAnnouncementTurnsAFailureIntoALeave(t *testing.T) {
	t.Parallel()
	d := &delegate{dir: &directory{self: testConfig("a").Meta}}
	meta := testConfig("b").Meta
	running := &memberlist.Node{Name: "b", Meta: meta.encode(false)}
	leaving := &memberlist.Node{Name: "b", Meta: meta.encode(true)}
	statusAfter := func(outdated *memberlist.Node) oncelog.Liveness {
		require.NoError(t, d.NotifyAlive(outdated))
		m, _ := d.dir.lookup("b")
		return m.Status
	}

	d.NotifyJoin(running)
	require.Equal(t, oncelog.Alive, statusAfter(leaving), "the node may have returned since")
	d.NotifyLeave(running)
	require.Equal(t, oncelog.Failed, statusAfter(running))
	require.Equal(t, oncelog.Left, statusAfter(leaving))
}
