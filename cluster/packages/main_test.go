// Package packages tests the packages for Python and TypeScript, and the guide and the examples
// that use them.
//
// Each scenario runs against all three clients: see [each]. A driver in testdata makes the calls,
// and proxies in front of real nodes inject the faults. What only one language has is tested in that
// language, by the other files in testdata. The tests of responses that are cut off use the same proxies
// for the Go client and the commands.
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
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/testenv"
)

// patience limits every wait. It's generous, because the machine may be very busy.
const patience = 2 * time.Minute

// root is the path of the repository.
var root, _ = filepath.Abs("../..")

// atExit has what ends the shared cluster and drivers.
var atExit struct {
	sync.Mutex
	funcs []func()
}

func closeAtExit(f func()) {
	atExit.Lock()
	defer atExit.Unlock()
	atExit.funcs = append(atExit.funcs, f)
}

func TestMain(m *testing.M) {
	testenv.SetParallel(12)
	code := nodetest.Main{M: m}.Run()
	for _, f := range slices.Backward(atExit.funcs) {
		f()
	}
	os.Exit(code)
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

// nodes is a running cluster with the meter "tokens" of docs/meters.md.
type nodes struct {
	*cluster.Cluster
	log *client.Client
}

func startNodes(ctx context.Context, binary string, o cluster.Options) (n nodes, err error) {
	o.Timeout = patience
	if n.Cluster, err = cluster.StartProcesses(ctx, binary, o); err != nil {
		return n, err
	}
	if n.log, err = n.Client(); err == nil {
		err = n.createMeter(ctx, oncelog.Meter{
			Name: "tokens", Topics: oncelog.TopicPatterns{"usage"}, Sum: "tokens", By: []string{"customer"}, Window: "month",
		})
	}
	if err != nil {
		return n, errors.Join(err, n.Close())
	}
	return n, nil
}

func (n nodes) createMeter(ctx context.Context, m oncelog.Meter) error {
	if _, err := n.log.CreateMeter(ctx, m); err != nil {
		return err
	}
	_, err := n.log.AwaitMeter(ctx, m.Name, nil)
	return err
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

// ownNodes starts a cluster for a test that breaks its nodes, or needs an empty log.
func ownNodes(t testing.TB, o cluster.Options) nodes {
	t.Helper()
	o.Dir = t.TempDir()
	n, err := startNodes(t.Context(), nodetest.Program(t), o)
	require.NoError(t, err)
	t.Cleanup(func() {
		n.log.Close()
		require.NoError(t, n.Close())
	})
	return n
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
		if shared.nodes, shared.err = startNodes(context.Background(), binary, cluster.Options{Dir: dir}); shared.err == nil {
			closeAtExit(func() { _ = shared.Close() })
		}
	})
	require.NoError(t, shared.err)
	return shared.nodes
}

// text is [fmt.Sprintf] under a name that fits into a line of JSON.
var text = fmt.Sprintf
