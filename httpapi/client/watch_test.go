package client_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func remembers(t *testing.T, changes ...oncelog.Change) string {
	t.Helper()
	text, err := wire.Encode(&oncelog.History{Samples: []oncelog.Sample{{Second: 7}}, Changes: changes})
	require.NoError(t, err)
	return fmt.Sprintf("event: history\ndata: %s\n\n", text)
}

func frameOf(t *testing.T, node string, second int64, term uint64) string {
	t.Helper()
	text, err := wire.Encode(&oncelog.Frame{At: time.Unix(second, 0), Node: node, Cluster: oncelog.Cluster{Term: term}})
	require.NoError(t, err)
	return fmt.Sprintf("event: frame\ndata: %s\n\n", text)
}

// The watched node was the leader, and fails. The next node's history contains the new leader, and
// the frames continue.
func TestWatchGoesOnAtAnotherNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first := oncelog.Change{At: time.Unix(3, 0).UTC(), What: oncelog.LeaderChanged, To: "a", Term: 1}
		late := first // as another node has noticed it
		late.At = time.Unix(12, 0).UTC()
		next := oncelog.Change{At: time.Unix(12, 0).UTC(), What: oncelog.LeaderChanged, From: "a", To: "b", Why: oncelog.LeaderEnded, Term: 2}
		back := oncelog.Change{At: time.Unix(9, 0).UTC(), What: oncelog.NodeBack, Name: "c"}
		n := &liveNodes{scripts: []liveScript{
			{remembers(t, first), frameOf(t, "a", 10, 1), time.Second, frameOf(t, "a", 11, 1)[:30]},
			{errCut},
			{remembers(t, back, late, next), frameOf(t, "c", 12, 2), time.Second, frameOf(t, "c", 13, 2), time.Hour},
		}}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		past, frames, err := n.client(t, []string{"a", "b", "c"}).Watch(ctx)
		require.NoError(t, err)
		require.Equal(t, oncelog.History{Samples: []oncelog.Sample{{Second: 7}}, Changes: []oncelog.Change{first}}, past)
		var nodes []string
		var changes []oncelog.Change
		for f, err := range frames {
			require.NoError(t, err)
			nodes, changes = append(nodes, f.Node), append(changes, f.Changes...)
		}
		require.Equal(t, []string{"a", "c", "c"}, nodes)
		require.Equal(t, []oncelog.Change{next}, changes)
	})
}

// Only connecting has a time limit: nodes that respond and then hang for minutes don't end the
// frames.
func TestWatchOutlastsNodesThatHang(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hangs, answers := liveScript{remembers(t), time.Hour}, liveScript{remembers(t), frameOf(t, "a", 10, 1), time.Hour}
		n := &liveNodes{scripts: append(slices.Repeat([]liveScript{hangs}, 20), answers)}
		_, frames, err := n.client(t, []string{"a"}).Watch(t.Context())
		require.NoError(t, err)
		for f, err := range frames {
			require.NoError(t, err)
			require.Equal(t, "a", f.Node)
			break
		}
	})
}

func TestWatchFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		refusing := newNode(t, fails(oncelog.ErrRefused))
		_, _, err := newClient(t, []string{refusing.URL}).Watch(t.Context())
		require.ErrorIs(t, err, oncelog.ErrRefused)
		_, _, err = newClient(t, []string{nowhere()}, client.WithoutAwaitingNodes()).Watch(t.Context())
		require.ErrorAs(t, err, new(*client.NotListeningError))

		n := &liveNodes{scripts: []liveScript{{remembers(t), "event: other\ndata: {}\n\n"}}}
		_, frames, err := n.client(t, []string{"a"}).Watch(t.Context())
		require.NoError(t, err)
		for _, err = range frames {
			require.ErrorIs(t, err, wire.ErrAnswer)
		}
		require.Error(t, err)
	})
}
