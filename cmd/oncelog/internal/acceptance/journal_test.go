package acceptance

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/raftlog"
)

func TestDoctorAndVerifyAcceptTheJournalOfACrash(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const free = "127.0.0.1:0"
	dir := t.TempDir()
	n, err := node.New(node.Config{DataDir: dir, HTTPAddr: free, RaftAddr: free, GossipAddr: free, Temporary: true})
	require.NoError(t, err)
	testenv.Eventually(t, func() bool {
		_, err := os.Stat(filepath.Join(dir, raftlog.JournalFile))
		return err == nil
	}, time.Minute, 10*time.Millisecond)
	require.NoError(t, n.Crash())

	doctor := do(t, "", "doctor", "--data-dir", dir, "--http-addr", free, "--raft-addr", free, "--gossip-addr", free)
	require.Contains(t, doctor.out, "with the journal of a crash")
	good(t, "", "verify", "--data-dir", dir)
}
