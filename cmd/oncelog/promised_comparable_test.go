package main

import (
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// comparableLines returns a line for each exported struct that programs can compare, or use as a map's key.
// That depends on private fields and on other modules' types, so it takes the compiler's results.
func comparableLines(t *testing.T) (lines []string) {
	t.Helper()
	paths := goList(t, "-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "../../...")
	paths = slices.DeleteFunc(paths, func(path string) bool {
		// Package browsertest has no comparable struct, and its dependencies take long to compile.
		return strings.Contains(path, "/internal/") || strings.HasSuffix(path, "/browsertest")
	})
	for _, line := range goList(t, append([]string{"-export", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...) {
		path, file, _ := strings.Cut(line, " ")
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

// goList returns the lines that "go list" prints.
func goList(t *testing.T, args ...string) []string {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-pgo=off"}, args...)...)
	list.Env = append(os.Environ(), "CGO_ENABLED=0") // as in "make test", which has compiled everything
	list.Stderr = os.Stderr
	out, err := list.Output()
	require.NoError(t, err)
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}
