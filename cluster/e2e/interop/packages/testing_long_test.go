//go:build long

package packages

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

const guideToTests = "docs/testing.md"

// copyExamples returns a directory with the guide's examples. Each named language's block must be part of its file.
func copyExamples(t *testing.T, files map[string]string) string {
	t.Helper()
	for language, name := range files {
		code, _ := codeOf(t, document(t, guideToTests), language)
		require.Contains(t, document(t, "docs/examples/billing/"+name), code)
	}
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(root+"/docs/examples/billing")))
	return dir
}

func TestTheGuideToTestsInPython(t *testing.T) {
	t.Parallel()
	python := program(t, "python")
	skipUnless(t, canImport(t, python, "pytest", "freezegun"))
	dir := copyExamples(t, map[string]string{"ini": "pytest.ini", "python": "test_billing.py"})
	require.NoError(t, os.WriteFile(dir+"/test_clock.py", []byte(document(t, "cluster/e2e/interop/packages/testdata/clock_test.py")), 0o600))
	out := run(t, dir, environment(binary(t), "PYTEST_PLUGINS=oncelog.pytest_plugin"), "sh", "-c", `! "$0" -m pytest`, python)
	require.Contains(t, out, "1 failed, 11 passed")
	require.Regexp(t, `(?s)_ test_that_fails_with_the_real_date _.*has the real date, but the test clock shows 2030-01-15`, out)
}

func TestTheGuideToTestsInTypeScript(t *testing.T) {
	t.Parallel()
	node := program(t, "node")
	dir := copyExamples(t, map[string]string{"js": "billing.test.mjs"})
	require.NoError(t, os.WriteFile(dir+"/clock.test.mjs", []byte(document(t, "cluster/e2e/interop/packages/testdata/clock_test.mjs")), 0o600))
	require.NoError(t, os.Mkdir(dir+"/node_modules", 0o700))
	require.NoError(t, os.Symlink(root+"/httpapi/typescript", dir+"/node_modules/oncelog"))
	out := run(t, dir, environment(binary(t)), node, "--test")
	require.Contains(t, out, "pass 12")
	require.Equal(t, 1, strings.Count(out, "has the real date, but"), out)
}

func TestTheGuideToTestsWithCurl(t *testing.T) {
	t.Parallel()
	_, err := exec.LookPath("curl")
	skipUnless(t, err)
	_, section, _ := strings.Cut(document(t, guideToTests), "## Any other language")
	start, _ := codeOf(t, section, "sh")
	serve := exec.CommandContext(t.Context(), nodetest.Program(t), strings.Fields(start)[1:]...)
	serve.Dir = copyExamples(t, nil)
	input, err := serve.StdinPipe()
	require.NoError(t, err)
	output, err := serve.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, serve.Start())
	var ready struct{ URL string }
	require.NoError(t, json.NewDecoder(output).Decode(&ready))

	_, rest, _ := strings.Cut(section, start)
	requests, _ := codeOf(t, rest, "sh")
	const publish = `! curl -sS "$url/publish" -H 'Content-Type: application/json' \
		-d '{"topic":"order","event_id":"1","source":"test","timestamp":"2030-03-01","payload":{}}'`
	require.Regexp(t, `(?s)"2030-02-15T00:0.*"2030-03-01T00:0.*Empty reply`, run(t, "", environment("url="+ready.URL), "sh", "-ec", requests+publish))
	require.NoError(t, input.Close())
	require.NoError(t, serve.Wait())
}
