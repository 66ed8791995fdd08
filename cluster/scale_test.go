package cluster

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
)

func TestADirectoryRemembersAddedAndRetiredNodes(t *testing.T) {
	t.Parallel()
	o := Options{Dir: t.TempDir(), MaxVoters: 5, Zones: []string{"a", "b"}}
	c, err := NewProcesses("unused", o)
	require.NoError(t, err)
	for range 2 {
		n, err := c.Add()
		require.NoError(t, err)
		require.NoError(t, os.Mkdir(n.Dir(), 0o700))
	}
	n1, n2, n3, n4, n5 := c.Node("n1"), c.Node("n2"), c.Node("n3"), c.Node("n4"), c.Node("n5")
	require.NoError(t, c.Retire(t.Context(), n1, n5))
	require.ErrorContains(t, c.Retire(t.Context(), n1), "n1 is already retired")
	require.Contains(t, n4.CommandLine(), "--join "+n2.Addresses().Gossip+","+n3.Addresses().Gossip+" --max-voters 5 --failure-zone b")
	require.NoError(t, c.Close())

	c, err = NewProcesses("unused", o)
	require.NoError(t, err)
	_, err = c.Add()
	require.NoError(t, err)
	require.Equal(t, "n2, n3, n4, n6", c.String())
	require.NoError(t, c.Close())

	require.NoError(t, os.WriteFile(filepath.Join(o.Dir, rosterFile), []byte("n1 ../n2"), 0o600))
	_, err = NewProcesses("unused", o)
	require.ErrorContains(t, err, `"../n2" isn't a node's name`)
}

func TestAnAddedNodeTakesOverTheHTTPPortOfARetiredOne(t *testing.T) {
	t.Parallel()
	c := &Cluster{options: Options{Dir: t.TempDir(), HTTPPort: 8080}}
	for _, s := range seatsOf(3) {
		spec, err := c.options.spec("unused", s.index, Addresses{HTTP: local(8080 + s.api)})
		require.NoError(t, err)
		c.nodes = append(c.nodes, newNode(spec, nil, nil))
	}
	require.Equal(t, seat{index: 3, api: 3}, c.nextSeat())
	require.NoError(t, c.Retire(t.Context(), c.Node("n2")))
	require.Equal(t, seat{index: 3, api: 1}, c.nextSeat())
}

func TestClosingAClusterMovesNoVotes(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c, err := StartInProcess(t.Context(), Options{Dir: t.TempDir(), Nodes: 5, MaxVoters: 5, RaftProfile: node.RaftSlow, Timeout: 2 * time.Minute})
	require.NoError(t, err)
	require.NoError(t, c.Close())
	for _, n := range c.Nodes() {
		output, err := os.ReadFile(n.LogPath())
		require.NoError(t, err)
		require.Contains(t, string(output), "initial configuration")
		require.NotContains(t, string(output), "DemoteVoter")
	}
}
