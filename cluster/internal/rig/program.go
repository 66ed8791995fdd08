package rig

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

	"go.uber.org/goleak"

	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/node/place/s3"
)

// With these limits, nodes take snapshots often, and then keep almost nothing of the Raft log.
const (
	tinyLog      = 128 << 10
	tinyTrailing = 1
)

// TinyKeysVariable makes the nodes of [OwnProgram] act as if their logs were large, and panic at a wrong verdict
// on a key.
const TinyKeysVariable = "CLUSTER_TEST_TINY_KEYS"

// ForgetfulNode keeps no entries for an absent member if [TinyKeysVariable] is set, so it sends copies when
// it leads.
const ForgetfulNode = "n1"

// Main is the TestMain of a package that uses [OwnProgram] or [StartBusy], which start the test's program
// again in another role. It fails if the tests leave a goroutine behind.
func Main(m *testing.M) {
	if os.Getenv(busyVariable) != "" {
		beBusy()
	}
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		os.Exit(beNode(os.Args[2:]))
	}
	testenv.SetParallel(6)
	// memberlist's last exchange may run for one timeout after Shutdown.
	goleak.VerifyTestMain(nodetest.Main{M: m},
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).triggerFunc"),
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).pushPullTrigger"))
}

// OwnProgram returns the path of this program, which can run a node with [beNode].
func OwnProgram(t testing.TB) string {
	t.Helper()
	nodetest.SkipShort(t)
	return os.Args[0]
}

// beNode runs a node like "oncelog serve", but with a tiny Raft log and a clock that tests can set.
func beNode(args []string) int {
	logger := slog.New(slog.NewTextHandler(os.Stderr, nil))
	c := node.Config{SnapshotBytes: tinyLog, TrailingBytes: tinyTrailing, Logger: logger}
	c.DisableSlowHandover = os.Getenv("ONCELOG_DISABLE_SLOW_HANDOVER") != ""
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
	flags.Func("columns", "", func(s string) error {
		c.Columns = strings.Split(s, ",")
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
	if os.Getenv(TinyKeysVariable) != "" {
		invariant.CompareKeys = true
		invariant.TinyKeys = true
		// One node has enough memory, one lacks filters, and one soon lacks indexes too.
		c.KeyCacheBytes = map[string]int64{"n2": 8 << 10, "n3": 300}[c.Name]
		if c.Name == ForgetfulNode {
			c.CatchUpBytes = 1
		}
	}
	c.Clock = movedClock(ClockFile(c.DataDir))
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

// ClockFile returns the path of the file that sets a node's clock.
func ClockFile(dataDir string) string { return dataDir + ".clock" }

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
