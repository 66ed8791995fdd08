package lineage

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
)

func TestASuccessorFencesALogUntilAPersonOverrulesIt(t *testing.T) {
	t.Parallel()
	n, first := newScripted(), Successor{Log: uuid.New(), Shared: 90}
	startNextTo := func(s Successor) {
		n.State = State{Facts: n.Facts}
		n.Supersede(s)
		n.run(2*OpenDelay, n.hears())
	}
	startNextTo(first)
	require.False(t, n.IsOpen())
	require.Contains(t, n.Blocked, "--after 90")
	_, err := n.Lift(n.now, false)
	require.NoError(t, err)
	startNextTo(first)
	require.True(t, n.IsOpen())
	startNextTo(Successor{Log: uuid.New()})
	require.True(t, n.IsFenced(), "the node has moved again")
}

// During a rolling restart, a node may lead before it has heard that its log is open.
func TestASuccessorDoesNotStopAnOpenLog(t *testing.T) {
	t.Parallel()
	n := newScripted()
	n.Supersede(Successor{Log: uuid.New()})
	n.run(2*OpenDelay, func() { n.Hear(n.now, n.input.Self.Log, Peer{ID: n.peer, Facts: &n.Facts, Open: time.Hour}) })
	require.True(t, n.IsOpen())
	n.input.Self.Led = false
	n.input.Self.Current = false
	n.run(time.Minute)
	n.input.Self = leading(n.input.Self)
	n.run(2*OpenDelay, n.hears())
	require.True(t, n.IsOpen(), "after a long election")
}
