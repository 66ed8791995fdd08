package lineage

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
)

func change(log uuid.UUID, index uint64, text string) datadir.Change {
	return datadir.Change{Log: log, Index: index, At: time.Unix(int64(index), 0).UTC(), Text: text}
}

func (n *scripted) lostTexts() (texts []string) {
	for _, c := range n.Lost() {
		texts = append(texts, c.Text)
	}
	return texts
}

// restart forgets everything that isn't on disk.
func (n *scripted) restart() {
	n.input.Stored, n.State = n.Facts, State{}
	n.run(2*OpenDelay, n.hears())
}

func TestALogShowsTheChangesOfACopyUntilTheyAreDismissed(t *testing.T) {
	t.Parallel()
	n := newScripted()
	inherited := change(n.input.Self.Log, 5, "before the backup")
	n.input.Self.Events, n.input.Self.Changes = 101, []datadir.Change{inherited}
	copied := n.copyOf(100)
	copied.YieldsTo = n.input.Self.Log
	copied.Changes = []datadir.Change{inherited, change(copied.Log, 8, "revoke")}
	n.run(2*OpenDelay, n.hears(), n.meets(copied))
	require.True(t, n.IsOpen())
	n.restart()
	require.Equal(t, []string{"revoke"}, n.lostTexts(), "even if the copy is gone")
	seen, peer := n.Lost()[0].ID, n.Facts

	copied.Changes = append(copied.Changes, change(copied.Log, 9, "erase"))
	n.run(tick, n.meets(copied))
	n.Dismiss([]string{seen, "unknown"})
	n.Hear(n.now, n.input.Self.Log, Peer{ID: n.peer, Facts: &peer})
	n.run(tick, n.meets(copied))
	n.restart()
	require.Equal(t, []string{"erase"}, n.lostTexts(), "neither a peer nor the copy brings the first change back")
}

// The old log has made changes after the backup, and then yields to the restored one.
func TestBothLogsShowTheChangesSinceTheBackup(t *testing.T) {
	t.Parallel()
	old := newScripted()
	before, after := change(old.input.Self.Log, 5, "before"), change(old.input.Self.Log, 9, "erase")
	after.Position = 101
	old.input.Self.Changes = []datadir.Change{before, after}
	restored := newScripted(datadir.Origin{Log: old.input.Self.Log, Last: 100})
	restored.input.Self.Events = 101
	restored.input.Self.Changes = []datadir.Change{before, change(restored.input.Self.Log, 8, "revoke")}
	restored.run(2*OpenDelay, restored.hears())

	old.run(2*OpenDelay, old.hears(), old.meets(restored.Report(restored.now)))
	require.True(t, old.IsFenced())
	restored.run(tick, restored.meets(old.Report(old.now)))
	old.restart()
	want := []string{"erase (careful: after position 100, the two logs have different events)"}
	require.Equal(t, want, restored.lostTexts())
	require.Equal(t, want, old.lostTexts())

	_, err := old.Lift(old.now, false)
	require.NoError(t, err)
	require.Equal(t, []string{"revoke"}, old.lostTexts(), "now the restored log's change is the lost one")
}

func TestWhichLogsChangesCount(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		set  func(n *scripted, other *Report)
		lost int
	}{
		"a copy":                   {func(*scripted, *Report) {}, 1},
		"a node that is leaving":   {func(_ *scripted, r *Report) { *r = LastWords(*r) }, 1},
		"a copy with another name": {func(_ *scripted, r *Report) { r.ClusterName = "staging" }, 0},
		"an unrelated log":         {func(_ *scripted, r *Report) { r.Origins = nil }, 0},
		"an empty disk that yields": {
			func(n *scripted, r *Report) { r.Origins, r.YieldsTo = nil, n.input.Self.Log }, 1,
		},
		"while the node copies": {func(n *scripted, _ *Report) { n.input.Partial = true }, 0},
	} {
		n := newScripted()
		other := n.copyOf(100)
		other.Changes = []datadir.Change{change(other.Log, 8, "revoke")}
		test.set(n, &other)
		n.run(tick)
		n.run(tick, n.meets(other))
		require.Len(t, n.Lost(), test.lost, name)
	}
}

func TestLastWordsKeepNoLogWaiting(t *testing.T) {
	t.Parallel()
	n := newScripted()
	n.run(OpenDelay, n.hears(), n.meets(LastWords(n.copyOf(100))))
	require.True(t, n.IsOpen())
}
