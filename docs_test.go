package oncelog_test

import (
	"cmp"
	"go/build"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	testFunc = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Benchmark)[A-Z]\w*)\(`)
	testName = regexp.MustCompile(`\b(?:Test|Fuzz|Benchmark)[A-Z]\w*`)
	filePath = regexp.MustCompile("`((?:\\.ci|cluster|cmd|docs|gossip|httpapi|loadgen|node|raftfsm)/[\\w./-]*)`")
	fileLink = regexp.MustCompile(`\]\(([^)#:]+)(?:#[^)]*)?\)`)
)

// The documents and the Makefile mention tests and files of this repository. All of
// them must exist.
func TestDocumentsNameWhatExists(t *testing.T) {
	t.Parallel()
	documents, err := filepath.Glob("docs/*.md")
	require.NoError(t, err)
	documents = append(documents, "README.md", "CONTRIBUTING.md", "cmd/oncelog/import/README.md", "Makefile")
	tests := namesOfTests(t)
	for _, document := range documents {
		text, err := os.ReadFile(document)
		require.NoError(t, err)
		for _, name := range testName.FindAllString(string(text), -1) {
			if !slices.Contains(tests, name) {
				t.Errorf("%s names %s: there is no such test", document, name)
			}
		}
		for _, path := range filePath.FindAllStringSubmatch(string(text), -1) {
			if _, err := os.Stat(path[1]); err != nil {
				t.Errorf("%s names %s: there is no such file", document, path[1])
			}
		}
		for _, link := range fileLink.FindAllStringSubmatch(string(text), -1) {
			if _, err := os.Stat(filepath.Join(filepath.Dir(document), link[1])); err != nil {
				t.Errorf("%s links to %s: there is no such file", document, link[1])
			}
		}
	}
}

// People paste commands into an interactive zsh, which doesn't recognize comments: it takes them
// for commands or arguments.
func TestCommandsHaveNoComments(t *testing.T) {
	t.Parallel()
	block := regexp.MustCompile("(?ms)^ *```(?:sh|)\n(.*?)^ *```")
	comment := regexp.MustCompile(`(?m)^(?:.* )?# .*$`)
	require.NoError(t, filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".md" {
			return err
		}
		text, err := os.ReadFile(path)
		for _, commands := range block.FindAllSubmatch(text, -1) {
			for _, line := range comment.FindAll(commands[1], -1) {
				t.Errorf("%s: %s: say it in the text above or below", path, line)
			}
		}
		return err
	}))
}

// Whoever finds a package of the implementation must learn from its doc which ones to use instead.
func TestTheImplementationPointsToTheAPI(t *testing.T) {
	t.Parallel()
	forPrograms := []string{
		".", "node", "cluster", "cluster/faultnet", "loadgen",
		"httpapi", "httpapi/access", "httpapi/client", "httpapi/inbox", "httpapi/query",
	}
	require.NoError(t, filepath.WalkDir(".", func(dir string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() || slices.Contains(forPrograms, dir) {
			return err
		}
		if name := d.Name(); name == "internal" || name == "testdata" || name[0] == '.' {
			return fs.SkipDir
		}
		if p, err := build.ImportDir(dir, 0); err == nil && len(p.GoFiles) > 0 && !p.IsCommand() {
			const notice = "// This package is part of the implementation."
			if !slices.ContainsFunc(p.GoFiles, func(file string) bool {
				text, _ := os.ReadFile(filepath.Join(dir, file))
				return strings.Contains(string(text), notice)
			}) {
				t.Errorf("%s: make the package internal, or add to its doc: %s", dir, notice)
			}
		}
		return nil
	}))
}

// Each arrow of the diagram must be an import, and each import between two of its packages must
// follow from the arrows.
func TestTheDiagramShowsTheRealImports(t *testing.T) {
	t.Parallel()
	arrows := diagramOfPackages(t)
	require.Contains(t, arrows, "node")
	for from, drawn := range arrows {
		p, err := build.ImportDir(from, 0)
		require.NoError(t, err)
		for to := range arrows {
			imports := slices.Contains(p.Imports, "github.com/oncelog/oncelog/"+to)
			if imports && !arrows.lead(from, to) {
				t.Errorf("%s imports %s, but no arrows in docs/architecture.md lead there", from, to)
			}
			if !imports && slices.Contains(drawn, to) {
				t.Errorf("%s doesn't import %s, but docs/architecture.md has that arrow", from, to)
			}
		}
	}
}

// diagram maps each package to the packages that its arrows point at.
type diagram map[string][]string

// lead reports whether a chain of arrows leads from one package to another.
func (d diagram) lead(from, to string) bool {
	return slices.ContainsFunc(d[from], func(next string) bool { return next == to || d.lead(next, to) })
}

// diagramOfPackages reads lines such as "node --> pin[node/pin] --> wire".
func diagramOfPackages(t *testing.T) diagram {
	t.Helper()
	text, err := os.ReadFile("docs/architecture.md")
	require.NoError(t, err)
	_, graph, _ := strings.Cut(string(text), "graph TD\n")
	graph, _, _ = strings.Cut(graph, "```")
	arrows, labels := make(diagram), make(map[string]string)
	for line := range strings.Lines(graph) {
		from := ""
		for box := range strings.SplitSeq(strings.TrimSpace(line), " --> ") {
			id, label, _ := strings.Cut(strings.TrimSuffix(box, "]"), "[")
			to := cmp.Or(label, labels[id], id)
			labels[id] = to
			if _, known := arrows[to]; !known {
				arrows[to] = nil
			}
			if from != "" {
				arrows[from] = append(arrows[from], to)
			}
			from = to
		}
	}
	return arrows
}

// namesOfTests returns the tests, fuzz targets and benchmarks of all packages.
func namesOfTests(t *testing.T) (names []string) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		for _, match := range testFunc.FindAllStringSubmatch(string(text), -1) {
			names = append(names, match[1])
		}
		return err
	}))
	return names
}
