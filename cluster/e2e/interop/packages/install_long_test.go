//go:build long

package packages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
)

func canImport(t *testing.T, python string, modules ...string) error {
	t.Helper()
	const script = "import importlib.util as u, sys; sys.exit(not all(map(u.find_spec, sys.argv[1:])))"
	if exec.CommandContext(t.Context(), python, append([]string{"-c", script}, modules...)...).Run() != nil {
		return fmt.Errorf("needs %s for %s", strings.Join(modules, ", "), python)
	}
	return nil
}

// freshClone returns a clone of a repository with the files of the packages that git would commit.
func freshClone(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	run(t, dir, environment("ROOT="+root, "GIT_CONFIG_GLOBAL=/dev/null"), "sh", "-ec", `git init --quiet --bare origin.git
		export GIT_DIR="$PWD/origin.git"
		(cd "$ROOT" && git --work-tree . add httpapi/python httpapi/typescript LICENSE &&
			git --work-tree . -c user.name=test -c user.email=test commit --quiet --message "The packages")
		unset GIT_DIR
		git clone --quiet origin.git oncelog`)
	return filepath.Join(dir, "oncelog")
}

// codeOf returns the first block of a language in a page, and the block of text that follows it.
func codeOf(t *testing.T, page, language string) (code, output string) {
	t.Helper()
	match := regexp.MustCompile("(?s)```" + language + "\n(.*?)```\n\n(?:```text\n(.*?)```)?").FindStringSubmatch(page)
	require.NotNil(t, match)
	return match[1], match[2]
}

// outside returns the variables of a program that knows nothing about this checkout.
func outside(n nodes) []string { return environment(n.targets(), "PYTHONPATH=") }

func TestThePythonPackageInstallsAndRunsItsReadme(t *testing.T) {
	t.Parallel()
	python := program(t, "python")
	skipUnless(t, canImport(t, python, "pip", "pytest", "setuptools", "wheel"))
	for name, source := range map[string]func(t *testing.T, clone string) string{
		"git": func(_ *testing.T, clone string) string { return "git+file://" + clone + "#subdirectory=httpapi/python" },
		"wheel": func(t *testing.T, clone string) string {
			t.Helper()
			dir := t.TempDir()
			run(t, clone, environment("PYTHON="+python), root+"/cluster/deploy/package", "python", "1.2.3", dir)
			return dir + "/oncelog-1.2.3-py3-none-any.whl"
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, dir := ownNodes(t, cluster.Options{Nodes: 1}), t.TempDir()
			run(t, dir, outside(n), python, "-m", "venv", "--system-site-packages", "--without-pip", ".")
			installed := dir + "/bin/python"
			run(t, dir, outside(n), installed, "-m", "pip", "install", "--no-index", "--no-build-isolation", source(t, freshClone(t)))
			require.FileExists(t, strings.TrimSpace(run(t, dir, outside(n), installed, "-c", "import oncelog; print(oncelog.__path__[0])"))+"/py.typed")
			run(t, dir, outside(n), installed, "-c", `import importlib.metadata as m, oncelog
assert m.version("oncelog") == oncelog.__version__ and "LICENSE" in [file.name for file in m.files("oncelog")]
assert "sniffio" in m.requires("oncelog"), m.requires("oncelog")`)

			page := document(t, "httpapi/python/README.md")
			createMeters(t, n, page)
			code, output := codeOf(t, page, "python")
			requireOutput(t, output, run(t, dir, outside(n), installed, "-c", code))

			require.NoError(t, os.WriteFile(dir+"/test_plain.py", []byte("def test(oncelog_node): assert oncelog_node.url"), 0o600))
			require.Contains(t, run(t, dir, append(outside(n), binary(t)), installed, "-m", "pytest", "test_plain.py"), "1 passed")
			require.NoError(t, os.CopyFS(dir+"/defined", fstest.MapFS{
				"pytest.ini": {Data: []byte("[pytest]\noncelog_apply = d.toml")},
				"d.toml":     {Data: []byte("meter.m.topic = 'a'")},
				"test_it.py": {Data: []byte("import httpx\ndef test(oncelog_node): httpx.get(oncelog_node.url + '/meters/m').raise_for_status()")},
			}))
			require.Contains(t, run(t, dir, append(outside(n), binary(t)), installed, "-m", "pytest", "defined"), "1 passed")

			// The first guide says that a second run is refused.
			page = document(t, "docs/getting-started.md")
			createMeters(t, n, page)
			code, _ = codeOf(t, page, "python")
			twice := "import sys\nexec(sys.argv[1])\ntry: exec(sys.argv[1])\nexcept oncelog.OverLimit as error: print(error.left['tokens'])"
			require.Equal(t, "3800\n", run(t, dir, outside(n), installed, "-c", twice, code))
		})
	}
}

func TestTheTypeScriptPackageInstallsAndRunsItsReadme(t *testing.T) {
	t.Parallel()
	node := program(t, "node")
	_, err := exec.LookPath("npm")
	skipUnless(t, err)
	n, dir := ownNodes(t, cluster.Options{Nodes: 1}), t.TempDir()
	env := append(outside(n), "npm_config_offline=true", "npm_config_audit=false", "npm_config_cache="+t.TempDir())
	page := document(t, "httpapi/typescript/README.md")
	install, _ := codeOf(t, page, "sh")
	require.NoError(t, os.WriteFile(dir+"/package.json", []byte("{}"), 0o600))
	// npm takes a path such as httpapi/typescript for a repository on GitHub.
	require.NoError(t, os.Symlink(freshClone(t)+"/httpapi", dir+"/httpapi"))
	run(t, dir, env, "sh", "-ec", strings.Replace(install, "path/to/oncelog/", "", 1))
	require.FileExists(t, dir+"/node_modules/oncelog/LICENSE")

	createMeters(t, n, page)
	code, output := codeOf(t, page, "ts")
	require.NoError(t, os.WriteFile(dir+"/readme.mjs", []byte(code), 0o600))
	requireOutput(t, output, run(t, dir, env, node, "readme.mjs"))
	for _, name := range []string{"billing.test.mjs", "definitions.toml"} {
		require.NoError(t, os.WriteFile(dir+"/"+name, []byte(document(t, "docs/examples/billing/"+name)), 0o600))
	}
	require.Regexp(t, "pass [1-9]", run(t, dir, append(env, binary(t)), node, "--test", "billing.test.mjs"))

	// Every Node.js that the manifest allows can require the package, and errors survive a minifier.
	require.Contains(t, document(t, "httpapi/typescript/package.json"), `"node": ">=20"`)
	run(t, dir, env, node, root+"/cluster/e2e/interop/packages/testdata/commonjs.cjs")
	_, err = exec.LookPath("esbuild")
	skipUnless(t, err)
	require.NoError(t, os.WriteFile(dir+"/errors.mjs", []byte(`import { Client, Invalid } from "oncelog";
new Client().events({ after: 1e9 }).next().catch((error) => console.log(error.name, error instanceof Invalid, error.lastId));`), 0o600))
	for format, file := range map[string]string{"cjs": "bundle.cjs", "esm": "bundle.mjs"} {
		run(t, dir, env, "esbuild", "errors.mjs", "--bundle", "--minify", "--platform=node", "--format="+format, "--outfile="+file)
		require.Equal(t, "CursorAhead true 2\n", run(t, dir, env, node, file))
	}

	// The types work without those of Node.js, and catch a mistake.
	_, err = exec.LookPath("tsc")
	skipUnless(t, err)
	const mistake = `// @ts-expect-error
await log.hold("usage", estimate, {});
import { Conflict, Invalid } from "oncelog";
export { startNode } from "oncelog/testing";
await log.publish("order", {}, { eventId: undefined, signal: new AbortController().signal });
export const describe = (error: Conflict | Invalid) => (error instanceof Conflict ? "" : error.message);
`
	paging := pagingExample(t, "httpapi/typescript/README.md", "ts")
	require.NoError(t, os.WriteFile(dir+"/readme.mts", []byte(code+paging+mistake), 0o600))
	require.NoError(t, os.WriteFile(dir+"/required.cts", []byte(`export { Client } from "oncelog";
export { startNode } from "oncelog/testing";`), 0o600))
	run(t, dir, env, "tsc", "--strict", "--noEmit", "--module", "node16", "--target", "es2022", "--skipDefaultLibCheck",
		"--exactOptionalPropertyTypes", "--noUncheckedIndexedAccess", "--noPropertyAccessFromIndexSignature", "--isolatedModules", "readme.mts", "required.cts")
}

// requireOutput allows for a busy machine, where the client retries and gets a duplicate.
func requireOutput(t *testing.T, want, got string) {
	t.Helper()
	require.NotEmpty(t, want)
	require.Equal(t, want, strings.Replace(got, "duplicate", "stored", 1))
}
