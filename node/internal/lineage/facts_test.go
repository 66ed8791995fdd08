package lineage

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
)

// A node that is still copying reports its log without origins, members or events.
func TestANodeThatKnowsLessTakesNothingAway(t *testing.T) {
	t.Parallel()
	full := open(alone(member("n1", "a"), 95, datadir.Origin{Log: uuid.New(), Last: 90}))
	var seen sighting
	now := time.Now()
	seen.add(full, now, false)
	seen.add(Report{Log: full.Log}, now.Add(time.Second), false)
	require.Equal(t, full, seen.Report)
	seen.add(Report{Log: full.Log}, now.Add(time.Minute), false)
	require.Equal(t, Report{Log: full.Log, Origins: full.Origins, Members: full.Members, Events: 95}, seen.Report)
}

func TestFencesMergeInAnyOrder(t *testing.T) {
	t.Parallel()
	own, other := uuid.New(), uuid.New()
	set := datadir.Fence{Log: own, Epoch: 1, YieldsTo: other}
	lifted := datadir.Fence{Log: own, Epoch: 2, Despite: other}
	setAgain := datadir.Fence{Log: own, Epoch: 2, YieldsTo: other}
	for _, pair := range [][2]datadir.Fence{{set, lifted}, {lifted, setAgain}} {
		require.Equal(t, pair[1:], mergeFences(own, pair[:1], pair[1:]))
		require.Equal(t, pair[1:], mergeFences(own, pair[1:], pair[:1]))
	}

	all := []datadir.Fence{set}
	for i := range 2 * maxFences {
		all = mergeFences(own, all,
			[]datadir.Fence{{Log: uuid.New(), Epoch: 1, YieldsTo: own, At: time.Unix(int64(i), 0)}})
	}
	require.Len(t, all, maxFences+1)
	require.Equal(t, set, all[maxFences], "the log's own fence is the oldest, and stays")
	require.Equal(t, time.Unix(maxFences, 0), all[maxFences-1].At)
}

func TestACopyWithANewNameIsNotFenced(t *testing.T) {
	t.Parallel()
	f := datadir.Fence{Log: uuid.New(), Epoch: 1, YieldsTo: uuid.New()}
	require.Equal(t, f, fenceOf([]datadir.Fence{f}, f.Log, ""))
	require.Zero(t, fenceOf([]datadir.Fence{f}, f.Log, "staging").YieldsTo)
}
