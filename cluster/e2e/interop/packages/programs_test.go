//go:build long

package packages

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/node"
)

// root is the path of the repository.
var root, _ = filepath.Abs("../../../..")

func closeAtExit(f func()) {
	atExit.Lock()
	defer atExit.Unlock()
	atExit.funcs = append(atExit.funcs, f)
}

// find asks the script next to this file for a program that meets the packages' needs.
func find(language string) (string, error) {
	out, err := exec.CommandContext(context.Background(), "./find", language).CombinedOutput()
	if err != nil {
		return "", errors.New(strings.TrimSpace(string(out)))
	}
	return strings.TrimSpace(string(out)), nil
}

var programs = map[string]func() (string, error){
	"python": sync.OnceValues(func() (string, error) { return find("python") }),
	"node":   sync.OnceValues(func() (string, error) { return find("node") }),
}

// program returns the path of "python" or "node". Without it, the test is skipped, except in CI.
func program(t testing.TB, language string) string {
	t.Helper()
	nodetest.SkipShort(t)
	path, err := programs[language]()
	skipUnless(t, err)
	return path
}

// skipUnless skips a test that lacks a tool. CI installs all tools, so there the test fails.
func skipUnless(t testing.TB, missing error) {
	t.Helper()
	if missing != nil && os.Getenv("CI") == "" {
		t.Skip(missing)
	}
	require.NoError(t, missing)
}

// environment returns the variables for a program that imports the package from this checkout.
func environment(more ...string) []string {
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "ONCELOG_") })
	return slices.Concat(env, []string{"PYTHONPATH=" + root + "/httpapi/python", "PYTHONDONTWRITEBYTECODE=1"}, more)
}

// binary returns the variable that names the program for temporary nodes.
func binary(t testing.TB) string {
	t.Helper()
	return "ONCELOG_BINARY=" + nodetest.Program(t)
}

// run runs a program, which must succeed, and returns its output.
func run(t testing.TB, dir string, env []string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env = dir, env
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%v\n%s", args, out)
	return string(out)
}

// targets returns the variable that names the nodes.
func (n nodes) targets() string { return "ONCELOG_TARGETS=" + strings.Join(n.Targets(), ",") }

// events returns the stored events of a topic.
func (n nodes) events(t *testing.T, topic string) (records []oncelog.Record) {
	t.Helper()
	for record, err := range n.log.Events(t.Context(), oncelog.Query{Topics: []string{topic}}, oncelog.Linearizable) {
		require.NoError(t, err)
		records = append(records, record)
	}
	return records
}

var shared struct {
	once sync.Once
	nodes
	err error
}

// sharedNodes returns the cluster of all tests that leave its nodes alone.
func sharedNodes(t *testing.T) nodes {
	t.Helper()
	binary := nodetest.Program(t)
	shared.once.Do(func() {
		var dir string
		if dir, shared.err = os.MkdirTemp("", "oncelog-packages-"); shared.err != nil { //nolint:usetesting // it outlives the test
			return
		}
		closeAtExit(func() { _ = os.RemoveAll(dir) })
		if shared.nodes, shared.err = startNodes(context.Background(), binary, cluster.Options{Dir: dir, RaftProfile: node.RaftSlow}); shared.err == nil {
			closeAtExit(func() { _ = shared.Close() })
		}
	})
	require.NoError(t, shared.err)
	return shared.nodes
}

// text is [fmt.Sprintf] under a name that fits into a line of JSON.
var text = fmt.Sprintf
