// Package releases builds the last release of oncelog from the repository's history, for tests of upgrades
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

	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// Release is a version, and the commit that it was built from.
type Release struct{ Version, Commit string }

// Last is the only release that users may run next to this version. Fixtures in the testdata folders stand for the
// data of earlier releases.
var Last = Release{"0.14.0", "9f3d532108efe99c27172bdf68f8817fe3649116"}

// Nightly skips a test that packages this version, unless "make test-releases" runs it.
func Nightly(t *testing.T) {
	t.Helper()
	if os.Getenv("ONCELOG_RELEASES") != "all" {
		t.Skip(`builds a release: set ONCELOG_RELEASES=all, or run "make test-releases"`)
	}
}

// building makes a test wait for a build that another test has started, instead of repeating it.
var building sync.Mutex

// Build returns the path of the release's program. A release never changes, so the program stays in
// bin/releases for later runs.
func (r Release) Build(t testing.TB) string {
	t.Helper()
	nodetest.SkipShort(t)
	building.Lock()
	defer building.Unlock()
	program := filepath.Join(nodetest.Root(t), "bin", "releases", r.Commit)
	if invariant.Enabled { // A benchmark must not get the slower program that tests have built.
		program += "-invariants"
	}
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
		t.Skipf(`needs the last release from a complete git clone ("git fetch --unshallow"): %v`, missing)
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
