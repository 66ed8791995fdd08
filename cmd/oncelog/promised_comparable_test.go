package main

import (
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// comparableLines returns a line for each exported struct that programs can compare, or use as a map's key.
// That depends on private fields and on other modules' types, so it takes the compiler's results.
func comparableLines(t *testing.T) (lines []string) {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", "list", "-pgo=off", "-export",
		"-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}} {{.Export}}{{end}}`, "../../...")
	list.Env = append(os.Environ(), "CGO_ENABLED=0") // as in "make test", which has compiled everything
	list.Stderr = os.Stderr
	out, err := list.Output()
	require.NoError(t, err)
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		if strings.Contains(path, "/internal/") {
			continue
		}
		open := func(string) (io.ReadCloser, error) { return os.Open(file) }
		pkg, err := importer.ForCompiler(token.NewFileSet(), "gc", open).Import(path)
		require.NoError(t, err)
		for _, name := range pkg.Scope().Names() {
			declared, isType := pkg.Scope().Lookup(name).(*types.TypeName)
			if !isType || !declared.Exported() {
				continue
			}
			if s, isStruct := declared.Type().Underlying().(*types.Struct); isStruct && types.Comparable(s) {
				lines = append(lines, "comparable "+strings.TrimPrefix(path, "github.com/oncelog/")+" "+name)
			}
		}
	}
	return lines
}
