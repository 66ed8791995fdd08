//go:build long

package packages

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWhatOnlyPythonHas(t *testing.T) {
	t.Parallel()
	python := program(t, "python")
	run(t, "", environment(sharedNodes(t).targets()), python, "testdata/python_test.py")
}

func TestWhatOnlyTypeScriptHas(t *testing.T) {
	t.Parallel()
	node := program(t, "node")
	run(t, "", environment(sharedNodes(t).targets()), node, "testdata/typescript_test.mjs")
}

func TestHowWorkersEnd(t *testing.T) {
	t.Parallel()
	run(t, "", environment(sharedNodes(t).targets()), program(t, "python"), "testdata/stops_test.py")
	run(t, "", environment(sharedNodes(t).targets()), program(t, "node"), "testdata/stops_test.mjs")
}

func TestTheTableOfPeriods(t *testing.T) {
	t.Parallel()
	run(t, "", environment(), program(t, "python"), "testdata/period_test.py")
	run(t, "", environment(), program(t, "node"), "testdata/period_test.mjs")
}

// After the refusal, the client tries to release the hold for ten minutes, and no node responds.
func TestAReleaseInTheBackgroundLetsTheProcessEnd(t *testing.T) {
	t.Parallel()
	for name, args := range map[string][]string{
		"Client": {"python", "-c", `import oncelog, time
try: oncelog.Client(timeout=600).hold("usage", {}, limits={})
except oncelog.OverLimit: time.sleep(0.2); print("refused")`},
		"AsyncClient": {"python", "-c", `import asyncio, oncelog
async def main():
    try: await oncelog.AsyncClient(timeout=600).hold("usage", {}, limits={})
    except oncelog.OverLimit: await asyncio.sleep(0.2); print("refused")
asyncio.run(main())`},
		"TypeScript": {"node", "--input-type=module", "--eval", `import { Client } from "../../../../httpapi/typescript/dist/index.js";
await new Client({ timeout: 600 }).hold("usage", {}, { limits: {} }).catch(() => setTimeout(console.log, 200, "refused"));`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			args[0] = program(t, args[0])
			f := newFront(t, sharedNodes(t).Targets()[:1])
			f.set(inTurn(drop, respond(402, `{"code":"over_limit","detail":"over"}`), freeze))
			begun := time.Now()
			require.Equal(t, "refused\n", run(t, "", environment("ONCELOG_TARGETS="+f.targets[0]), args...))
			require.Less(t, time.Since(begun), patience)
		})
	}
}

// A node shares its test's output, so run only returns once the node has ended too.
func TestATestThatNeverStopsItsNodeLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	for language, args := range map[string][]string{
		"python": {"-uc", `import oncelog, os
try: node = oncelog.testing.Node(); print(node.url); os._exit(0)
except oncelog.Error as error: print(error)`},
		"node": {"--input-type=module", "--eval", `import { startNode } from "../../../../httpapi/typescript/dist/testing.js";
console.log(await startNode().then((node) => node.url, String));`},
	} {
		dir, command := t.TempDir(), append([]string{program(t, language)}, args...)
		require.Contains(t, run(t, "", environment(binary(t), "TMPDIR="+dir), command...), "http://127.0.0.1:")
		left, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Empty(t, left)
		require.Regexp(t, "can't run .*/releases", run(t, "", environment("ONCELOG_BINARY="+dir+"/none"), command...))
		require.Contains(t, run(t, "", environment("ONCELOG_BINARY=false"), command...), "has started no node")
	}
}

func TestANodeForTestsStartsWithItsDefinitions(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "my definitions.toml")
	require.NoError(t, os.WriteFile(file, []byte("[meter.calls]\ntopic = ['call']"), 0o600))
	for language, args := range map[string][]string{
		"python": {"-c", `import httpx, oncelog, pathlib, sys
with oncelog.testing.Node(apply=pathlib.Path(sys.argv[1])) as node: print(httpx.get(node.url + "/meters").text)`},
		"node": {"--input-type=module", "--eval", `import { startNode } from "../../../../httpapi/typescript/dist/testing.js";
const node = await startNode({ apply: process.argv[1] });
console.log(await (await fetch(node.url + "/meters")).text());
await node.stop();`},
	} {
		command := append([]string{program(t, language)}, args...)
		require.Contains(t, run(t, "", environment(binary(t)), append(command, file)...), `"name":"calls"`)
	}
}
