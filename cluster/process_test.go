package cluster

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

func TestEndOfANodeIsTold(t *testing.T) {
	t.Parallel()
	failures := make(chan Failure, 1)
	c, err := StartProcesses(t.Context(), nodetest.Program(t), Options{
		Timeout: patience, Nodes: 1, Dir: t.TempDir(), OnFailure: func(f Failure) { failures <- f },
	})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	n := c.Nodes()[0]
	p, err := os.FindProcess(n.PID())
	require.NoError(t, err)
	require.NoError(t, p.Kill())
	f := <-failures
	require.Equal(t, n.Name(), f.Node.Name())
	require.Equal(t, n.PID(), f.PID)
	require.ErrorContains(t, f.Err, "killed")
	require.ErrorContains(t, n.Err(), "killed")
	require.False(t, n.Alive())
	require.Equal(t, 1, n.Runs())
	require.NoError(t, n.Start(), "it starts again, at the same place")
	require.Equal(t, 2, n.Runs())
	require.NoError(t, c.WaitReady(t.Context()))
	require.NoError(t, n.Err())
}

func TestWaitInVainExplains(t *testing.T) {
	t.Parallel()
	c, err := NewProcesses("/bin/false", Options{Nodes: 2, Dir: t.TempDir()})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	require.NoError(t, os.WriteFile(c.Nodes()[1].LogPath(), []byte("one\ntwo\nits last words\n"), 0o600))
	err = c.Start(t.Context())
	require.ErrorIs(t, err, ErrGaveUp)
	require.ErrorContains(t, err, "gave up waiting for all nodes to be ready")
	require.ErrorContains(t, err, "has ended: exit status 1")
	require.ErrorContains(t, err, "its last words")

	c.timeout = time.Second
	_, err = c.Leader(t.Context())
	require.ErrorIs(t, err, ErrGaveUp, "no node is alive, and the patience ends")
}

func TestBinaryThatCannotRun(t *testing.T) {
	t.Parallel()
	_, err := StartProcesses(t.Context(), filepath.Join(t.TempDir(), "no-such"), Options{Dir: t.TempDir()})
	require.ErrorIs(t, err, os.ErrNotExist)
	require.ErrorContains(t, err, "start n1")
}

func TestOptionsAreChecked(t *testing.T) {
	t.Parallel()
	taken, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, taken.Close()) })
	port := taken.Addr().(*net.TCPAddr).Port
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	for name, tc := range map[string]struct {
		o    Options
		is   error
		says string
	}{
		"too many nodes":  {Options{Nodes: 8}, ErrOptions, "8 nodes; 1 to 7 are possible"},
		"fewer than one":  {Options{Nodes: -1}, ErrOptions, "-1 nodes"},
		"too many in all": {Options{Nodes: 5, Joiners: 3}, ErrOptions, "5 nodes and 3 to join; 7 in all are possible"},
		"no directory":    {Options{Dir: "-"}, ErrOptions, "a data directory is required"},
		"no port":         {Options{HTTPPort: 65534}, ErrOptions, "HTTP port of n3: 65536 isn't a port"},
		"one port twice":  {Options{HTTPPort: 25001, RaftPort: 25002}, ErrOptions, "25002 is the Raft port of n1 too"},
		"port in use":     {Options{RaftPort: port - 1, Nodes: 2}, ErrPortInUse, fmt.Sprintf("Raft port of n2: the port is in use: listen tcp 127.0.0.1:%d", port)},
		"a file":          {Options{Dir: filepath.Join(file, "below")}, nil, "data directory: mkdir"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			switch tc.o.Dir {
			case "":
				tc.o.Dir = t.TempDir()
			case "-":
				tc.o.Dir = ""
			}
			_, err := NewProcesses("unused", tc.o)
			require.ErrorContains(t, err, tc.says)
			if tc.is != nil {
				require.ErrorIs(t, err, tc.is)
			}
		})
	}
}

func TestFreePortsDiffer(t *testing.T) {
	t.Parallel()
	addrs, err := Options{}.addresses(seatsOf(7))
	require.NoError(t, err)
	seen := make(map[string]bool)
	for _, a := range addrs {
		for _, addr := range []string{a.HTTP, a.Raft, a.Gossip} {
			require.False(t, seen[addr], addr)
			seen[addr] = true
		}
	}
}

// Two processes must not get the same ports, even while no node listens on them.
func TestFreePortsOfTwoProcesses(t *testing.T) {
	t.Parallel()
	seen := make(map[int]bool)
	for range 2 {
		var process freePorts
		for range portsOfAProcess - 1 {
			number, err := process.next()
			require.NoError(t, err)
			require.False(t, seen[number], number)
			seen[number] = true
		}
		again, err := process.next()
		require.NoError(t, err)
		require.True(t, seen[again], "all ports were assigned")
		t.Cleanup(func() { require.NoError(t, process.first.Close()) })
	}
}

// This test goes through all free ports, so it can't run next to tests that take some.
func TestANodeThatIsDownKeepsItsPorts(t *testing.T) {
	down, err := NewInProcess(Options{Nodes: 1, Dir: t.TempDir()})
	require.NoError(t, err)
	allPorts := func() (addrs []string) {
		for range portsOfAProcess {
			var held listeners
			port, err := held.takeFree("port")
			require.NoError(t, err)
			held.close()
			addrs = append(addrs, local(port))
		}
		return addrs
	}
	require.NotContains(t, allPorts(), down.nodes[0].Addresses().Raft)
	require.NoError(t, down.Close())
	require.Contains(t, allPorts(), down.nodes[0].Addresses().Raft)
}

func TestLogTail(t *testing.T) {
	t.Parallel()
	n := &Node{spec: launch.Spec{LogPath: filepath.Join(t.TempDir(), "n1.log")}}
	require.Empty(t, n.LogTail(3), "there is no log yet")
	require.NoError(t, os.WriteFile(n.LogPath(), []byte(strings.Repeat("a long line\n", 100_000)+"b\nc\n"), 0o600))
	require.Equal(t, []string{"a long line", "b", "c"}, n.LogTail(3))
}

// beParent is the process that TestNothingIsLeftBehind kills.
func beParent(dir string) int {
	c, err := StartProcesses(context.Background(), os.Getenv(binaryVariable), Options{Timeout: patience, Nodes: 1, Dir: dir})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	fmt.Println(c.Nodes()[0].PID())
	select {}
}
