package clustertest_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/testenv"
)

// The tests in the README and the guide pass in a user's module, and the guide's test finds its bug.
func TestTheDocumentsInAnotherModule(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	module := t.TempDir()
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(root, name))
		require.NoError(t, err)
		return string(text)
	}
	write := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(module, name), []byte(text), 0o600))
	}
	goTest := func() (string, error) {
		cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-v")
		cmd.Dir = module
		out, err := cmd.CombinedOutput()
		t.Logf("%s", out)
		return string(out), err
	}
	blocks := regexp.MustCompile("```go\n((?:package|func) [^`]*)```").FindAllStringSubmatch(read("docs/go.md")+read("README.md"), -1)
	require.Len(t, blocks, 3)
	service, tests := blocks[0][1], blocks[1][1]+blocks[2][1]

	// With our own requirements, the module needs no download.
	const oncelog = "github.com/oncelog/oncelog"
	write("go.mod", strings.Replace(read("go.mod"), oncelog, "example.com/billing", 1)+
		"require "+oncelog+" v0.0.0\nreplace "+oncelog+` => "`+root+`"`)
	write("go.sum", read("go.sum"))
	write("billing_test.go", tests)
	write("billing.go", strings.Replace(service, "event.EventID = order", "", 1))
	out, err := goTest()
	require.Error(t, err)
	require.Contains(t, out, "charged 2 times")

	write("billing.go", service)
	out, err = goTest()
	require.NoError(t, err)
	require.Equal(t, 2, strings.Count(out, "--- PASS"))
}
