// Package openapi generates a Go client from the OpenAPI document, and uses it with a real node. It's a separate
// module, so that oncelog doesn't depend on the generator. It doesn't import oncelog either, because the generator's
// newer libraries would make Go compile all of it again.
package openapi

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	_ "github.com/oapi-codegen/runtime" // the generated client imports it
	"github.com/stretchr/testify/require"
)

func TestAGeneratedClientPublishesReadsTotalsAndHolds(t *testing.T) {
	module := t.TempDir()
	require.NoError(t, os.CopyFS(module, os.DirFS(".")))
	client := filepath.Join(module, "testdata", "client.go")
	goTool(t, "tool", "oapi-codegen", "-generate", "types,client", "-package", "api", "-o", client, "../../../../httpapi/openapi.json")
	t.Setenv("NODE_URL", startNode(t))
	goTool(t, "test", "-C", module, "-vet=off", "-count=1", "./testdata")
}

func goTool(t *testing.T, args ...string) {
	t.Helper()
	said, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
	require.NoError(t, err, "%s", said)
}

// program returns the program that make has built for all tests, or builds it.
func program(t *testing.T) string {
	t.Helper()
	if path := os.Getenv("PROGRAM_UNDER_TEST"); path != "" {
		return path
	}
	path := filepath.Join(t.TempDir(), "oncelog")
	goTool(t, "build", "-C", "../../../..", "-pgo=off", "-ldflags=-s -w", "-o", path, "./cmd/oncelog")
	return path
}

// startNode starts a node, and returns its URL.
func startNode(t *testing.T) string {
	t.Helper()
	const anyPort = "127.0.0.1:0"
	node := exec.CommandContext(t.Context(), program(t), "serve", "--data-dir", filepath.Join(t.TempDir(), "data"),
		"--http-addr", anyPort, "--raft-addr", anyPort, "--gossip-addr", anyPort)
	output, err := node.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, node.Start())
	t.Cleanup(func() { _ = node.Wait() }) // the end of the test has killed it

	serves := regexp.MustCompile(`serves (http://[0-9.:]+);`)
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if found := serves.FindStringSubmatch(lines.Text()); found != nil {
			go func() { _, _ = io.Copy(io.Discard, output) }()
			return found[1]
		}
	}
	require.FailNow(t, "the node has ended before it served")
	return ""
}
