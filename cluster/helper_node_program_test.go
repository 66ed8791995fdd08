package cluster

import (
	"context"
	"flag"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/node/place/s3"
	"github.com/oncelog/oncelog/raftfsm/invariant"
)

// With these limits, nodes take snapshots often, and then keep almost nothing of the Raft log.
const (
	tinyLog      = 128 << 10
	tinyTrailing = 1
)

// tinyKeysVariable makes the nodes of [ownProgram] act as if their logs were large, and panic at a wrong verdict
// on a key.
const tinyKeysVariable = "CLUSTER_TEST_TINY_KEYS"

// forgetfulNode keeps no entries for an absent member if [tinyKeysVariable] is set, so it sends copies when
// it leads.
const forgetfulNode = "n1"

// ownProgram returns the path of this program, which can run a node with [beNode].
func ownProgram(t testing.TB) string {
	t.Helper()
	nodetest.SkipShort(t)
	return os.Args[0]
}

// listenAt changes a node's addresses before its next start.
func (n *Node) listenAt(a Addresses) {
	s := specOf(n)
	s.HTTPAddr, s.RaftAddr, s.GossipAddr, s.Pprof = a.HTTP, a.Raft, a.Gossip, a.Pprof
}

// beNode runs a node like "oncelog serve", but with these limits and a clock that tests can set.
func beNode(args []string) int {
	logger := slog.New(slog.NewTextHandler(os.Stderr, nil))
	c := node.Config{SnapshotBytes: tinyLog, TrailingBytes: tinyTrailing, Logger: logger}
	flags := flag.NewFlagSet("serve", flag.ContinueOnError)
	flags.StringVar(&c.Name, "name", "", "")
	flags.StringVar(&c.DataDir, "data-dir", "", "")
	flags.StringVar(&c.HTTPAddr, "http-addr", "", "")
	flags.StringVar(&c.RaftAddr, "raft-addr", "", "")
	flags.StringVar(&c.GossipAddr, "gossip-addr", "", "")
	flags.StringVar(&c.RaftAdvertise, "raft-advertise", "", "")
	flags.IntVar(&c.BootstrapExpect, "bootstrap-expect", 0, "")
	flags.StringVar((*string)(&c.RaftProfile), "raft-profile", "", "")
	flags.Func("join", "", func(s string) error {
		c.Join = strings.Split(s, ",")
		return nil
	})
	flags.Func("index", "", func(s string) error {
		c.Index = strings.Split(s, ",")
		return nil
	})
	flags.DurationVar(&c.BackupEvery, "backup-every", 0, "")
	flags.Func("backup-to", "", func(s string) (err error) {
		c.BackupTo = place.Directory(s)
		if strings.HasPrefix(s, s3.Scheme) {
			c.BackupTo, err = s3.Open(s, s3.Options{})
		}
		return err
	})
	if err := flags.Parse(args); err != nil {
		return 2
	}
	if os.Getenv(tinyKeysVariable) != "" {
		invariant.CompareKeys = true
		invariant.TinyKeys = true
		// One node has enough memory, one lacks filters, and one soon lacks indexes too.
		c.KeyCacheBytes = map[string]int64{"n2": 8 << 10, "n3": 1 << 10}[c.Name]
		if c.Name == forgetfulNode {
			c.CatchUpBytes = 1
		}
	}
	c.Clock = movedClock(clockFile(c.DataDir))
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	n, err := node.New(c)
	if err == nil {
		err = n.Run(ctx)
	}
	if err != nil {
		logger.Error("the node has ended", "error", err)
		return 1
	}
	return 0
}

// clockFile returns the path of the file that sets a node's clock.
func clockFile(dataDir string) string { return dataDir + ".clock" }

// movedClock returns a clock that is off by the duration in the file. Without the file, it returns
// the real time.
func movedClock(file string) func() time.Time {
	return func() time.Time {
		text, err := os.ReadFile(file)
		if err != nil {
			return time.Now()
		}
		off, err := time.ParseDuration(string(text))
		if err != nil {
			return time.Now()
		}
		return time.Now().Add(off)
	}
}
