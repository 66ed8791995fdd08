// Package nodetest helps tests that start whole nodes, or something in their place. It builds the
// program that the nodes run, and skips tests of whole nodes under "go test -short".
package nodetest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/invariant"
)

// raceVariable makes build use the race detector.
const raceVariable = "ONCELOG_RACE"

// programVariable names the program that make has built for all packages. Its path differs in each run, and Go
// only reuses a package's result if the variables that its tests have read are the same.
const programVariable = "PROGRAM_UNDER_TEST"

// BypassCache makes "make test" run this package's tests each time. Call it from a test that depends on files
// which only another process reads, because Go doesn't notice their changes. [Program] has the same effect.
func BypassCache() { _ = os.Getenv(programVariable) }

// SkipShort skips the calling test under "go test -short".
func SkipShort(tb testing.TB) {
	tb.Helper()
	if testing.Short() {
		tb.Skip("starts whole nodes, which -short leaves out")
	}
}

// Program returns the path of the oncelog program, for tests that start nodes as processes. Unless
// make has built it, the first call does. Under "go test -short", Program skips the test.
func Program(tb testing.TB) string {
	tb.Helper()
	SkipShort(tb)
	if path := os.Getenv(programVariable); path != "" && os.Getenv(raceVariable) == "" {
		return path
	}
	path, err := program()
	if err != nil {
		tb.Fatal(err)
	}
	return path
}

// Cluster is the part of cluster.Cluster that [CloseLater] needs. This package can't import cluster,
// because that package's own tests import this one.
type Cluster interface {
	Diagnose(ctx context.Context) string
	Close() error
}

// CloseLater closes a cluster at the end of the test. If the test has failed, it first logs the
// cluster's state.
func CloseLater(tb testing.TB, c Cluster) {
	tb.Helper()
	tb.Cleanup(func() {
		if tb.Failed() {
			tb.Log(c.Diagnose(context.WithoutCancel(tb.Context())))
		}
		if err := c.Close(); err != nil {
			tb.Errorf("close the cluster: %v", err)
		}
	})
}

// WriteScript writes a shell script that can be run.
func WriteScript(tb testing.TB, path, text string) {
	tb.Helper()
	// A process that another test starts now would inherit the open file for a moment. Until it
	// closes the file, the script can't be run.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+text+"\n"), 0o700); err != nil {
		tb.Fatal(err)
	}
}

// Idle returns the path of a program that does nothing until it's killed. With [Serve], it takes
// the place of a node whose responses the test decides.
func Idle(tb testing.TB) string {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), "idle")
	WriteScript(tb, path, "exec sleep 1000")
	return path
}

// Serve serves HTTP at addr until the test ends.
func Serve(tb testing.TB, addr string, h http.HandlerFunc) {
	tb.Helper()
	listener, err := new(net.ListenConfig).Listen(tb.Context(), "tcp", addr)
	if err != nil {
		tb.Fatal(err)
	}
	server := httptest.NewUnstartedServer(h)
	_ = server.Listener.Close()
	server.Listener = listener
	server.Start()
	tb.Cleanup(server.Close)
}

var (
	program = sync.OnceValues(build)
	// programDir is set by build.
	programDir string
)

func build() (path string, err error) {
	if programDir, err = os.MkdirTemp("", "oncelog-cluster-test-"); err != nil {
		return "", err
	}
	path = filepath.Join(programDir, "oncelog")
	// Without -pgo=off, the profile in cmd/oncelog would make Go recompile every package. Nobody
	// debugs the program, and without its symbols, it's linked sooner.
	args := []string{"build", "-pgo=off", "-ldflags=-s -w", "-o", path}
	if os.Getenv(raceVariable) != "" {
		args = append(args, "-race")
	}
	if invariant.Enabled {
		args = append(args, "-tags=oncelog_invariants")
	}
	args = append(args, "github.com/oncelog/oncelog/cmd/oncelog")
	out, err := exec.CommandContext(context.Background(), "go", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build the program: %w\n%s", err, out)
	}
	return path, nil
}

// Root returns the absolute path of the repository, however deep the test's package is in it.
func Root(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for {
		// A go.mod wouldn't show the root, because some tests are in nested modules.
		if _, err := os.Stat(filepath.Join(dir, "cmd", "oncelog", "main.go")); err == nil {
			return dir
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			t.Fatal("the test doesn't run inside the repository")
		}
		dir = parent
	}
}

// Main runs a package's tests and then removes the program.
type Main struct{ M *testing.M }

// Run runs the tests and returns their exit code.
func (m Main) Run() int {
	defer func() {
		if programDir != "" {
			_ = os.RemoveAll(programDir)
		}
	}()
	return m.M.Run()
}
