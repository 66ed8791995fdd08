// Package releases builds earlier versions of oncelog from the repository's history, for tests of upgrades
// and for benchmarks.
package releases

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/nodetest"
)

// Release is an earlier version, and the commit that it was built from.
type Release struct{ Version, Commit string }

// The earlier versions, oldest first. A version with a + was never released: it's a commit between two releases.
var (
	First = Release{"0.1.0", "cd632350769e6f199b3516f70577b0d8a12beba4"}
	// BeforeRetries always limits the attempts of consumers.
	BeforeRetries = Release{"0.1.0+20261223094540.94aa15cacc82", "94aa15cacc82c4700d22f795191260a8d9a4af85"}
	// BeforeFences stores neither fences nor the kinds of commands that members know, and can't
	// filter or aggregate.
	BeforeFences = Release{"0.1.0+20261224093139.1b91a2a20b83", "1b91a2a20b8327297f328bb0481a2b099bd58ffa"}
	// BeforeMeters has erasures and schemas, but no meters.
	BeforeMeters = Release{"0.2.0", "bb27d21f252649ef3a992a2d2359546a12bdaa87"}
	// BeforeHolds has meters and limits, but no holds.
	BeforeHolds = Release{"0.3.0", "877e52610ade9752a674b7d97db6a75fd16a4616"}
	// BeforeBalances has holds, but no balances.
	BeforeBalances = Release{"0.4.0", "8f90b44c9c0f98a8cf722da03168a903aae95804"}
	// BeforeStatements has balances, but no statements, and keeps no entries for a node that is away.
	BeforeStatements = Release{"0.5.0", "8b6f36c32948ffd912056aaadfe8efbd70567cea"}
	// BeforeParquet has statements, but can't export Parquet, and copies a store only inside a snapshot.
	BeforeParquet = Release{"0.6.0", "938aa68f58a6aafbfabd4e09c10b7a84a56ea58e"}
	// BeforeJournal exports Parquet, but has no journal, no columns, and only one function in each meter.
	BeforeJournal = Release{"0.7.0", "c145eb6a29bf646a5098e3b37b01d3b0b89aa91e"}
	// BeforeThresholds has a journal and columns, but no thresholds, no keys that expire, and no right to define.
	BeforeThresholds = Release{"0.8.0", "24d622b116ef46337777ffce0e7efc7977d5e1b2"}
	// BeforeChanges has thresholds and keys that expire, but can't change a meter, and has no audit.
	BeforeChanges = Release{"0.9.0", "53b1083414478c5612f84405dcfb56cbc4cbbdc3"}
	// BeforeRefunds can change a meter, but has no refunds, and ignores that a request is urgent.
	BeforeRefunds = Release{"0.10.0", "b57fce598dcc64f28da18b751ebbed469f2ba7e6"}
	// BeforeViews has refunds, but no views. Its workers have one claim at a time, and can't give lanes back.
	BeforeViews = Release{"0.11.0", "01d8ed759e5b4965a8351c8ef1842378de1d1399"}
	// Last is the only release that users may run next to this version.
	Last = Release{"0.13.0", "53cdea896d54ccfe96c95952735b44dbbde94a7b"}
)

// Nightly skips a test that compiles a whole release, unless "make test-releases" runs it.
func Nightly(t *testing.T) {
	t.Helper()
	if os.Getenv("ONCELOG_RELEASES") != "all" {
		t.Skip(`builds a release: set ONCELOG_RELEASES=all, or run "make test-releases"`)
	}
}

// building makes a test wait for a build that another test has started, instead of repeating it.
var building sync.Mutex

// Build returns the path of the release's program. A release never changes, so the program stays in
// bin/releases for later runs. A test that needs a release before [Last] is [Nightly].
func (r Release) Build(t testing.TB) string {
	t.Helper()
	nodetest.SkipShort(t)
	if test, ok := t.(*testing.T); ok && r != Last {
		Nightly(test)
	}
	building.Lock()
	defer building.Unlock()
	program := filepath.Join(nodetest.Root(t), "bin", "releases", r.Commit)
	if _, err := os.Stat(program); err == nil {
		return program
	}
	// Use the same flags as for this version's program, because Go has already compiled most
	// packages with them.
	unfinished := fmt.Sprintf("%s.%d", program, os.Getpid())
	cmd := exec.CommandContext(t.Context(), "go", "build", "-pgo=off", "-buildvcs=false",
		"-ldflags=-s -w -X main.release="+r.Version, "-o", unfinished, "./cmd/oncelog")
	cmd.Dir = r.CheckOut(t)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.NoError(t, os.Rename(unfinished, program))
	return program
}

// CheckOut returns a directory with the release's source. A source archive or a shallow clone lacks
// it, which skips the test. In a complete clone, a missing commit fails the test.
func (r Release) CheckOut(t testing.TB) string {
	t.Helper()
	archive := filepath.Join(t.TempDir(), "source.tar")
	if _, missing := git(t, "archive", "--output", archive, r.Commit); missing != nil {
		if shallow, err := git(t, "rev-parse", "--is-shallow-repository"); err == nil && shallow == "false" {
			require.NoError(t, missing)
		}
		t.Skipf(`needs an earlier version from a complete git clone ("git fetch --unshallow"): %v`, missing)
	}
	source := t.TempDir()
	out, err := exec.CommandContext(t.Context(), "tar", "-xf", archive, "-C", source).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return source
}

// git runs git in this repository and returns its output. The error includes git's message.
func git(t testing.TB, args ...string) (string, error) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "git", append([]string{"-C", nodetest.Root(t)}, args...)...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("git %s: %s", args[0], strings.TrimSpace(string(exit.Stderr)))
	}
	return strings.TrimSpace(string(out)), err
}
