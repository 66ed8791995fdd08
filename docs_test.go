package oncelog_test

import (
	"cmp"
	"fmt"
	"go/build"
	"io/fs"
	"os"
	"os/exec"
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

	// localLink is a link within the repository, with its file and its anchor.
	localLink = regexp.MustCompile(`\[[^\]]*\]\(([^)#:]*)(?:#([^)]*))?\)`)
	codeBlock = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	heading   = regexp.MustCompile(`^#+ (.*)`)
	// oldAnchor keeps links to a heading working after it was renamed or moved.
	oldAnchor = regexp.MustCompile(`<a id="([^"]*)">`)
	// notInAnchor is what GitHub drops from a heading to get its anchor.
	notInAnchor = regexp.MustCompile(`[^\pL\pN _-]`)
)

const index = "docs/README.md"

// The documents and the Makefile mention tests and files of this repository. All of
// them must exist.
func TestDocumentsNameWhatExists(t *testing.T) {
	t.Parallel()
	documents, err := filepath.Glob("docs/*.md")
	require.NoError(t, err)
	documents = append(documents, "README.md", "CONTRIBUTING.md", "raftfsm/store/README.md", "Makefile")
	tests := namesOfTests(t)
	for _, document := range documents {
		text, err := os.ReadFile(document)
		require.NoError(t, err)
		for _, name := range testName.FindAllString(string(text), -1) {
			isExample := strings.Contains(string(text), "func "+name+"(")
			if !isExample && !slices.Contains(tests, name) {
				t.Errorf("%s names %s: there is no such test", document, name)
			}
		}
		for _, path := range filePath.FindAllStringSubmatch(string(text), -1) {
			if _, err := os.Stat(path[1]); err != nil {
				t.Errorf("%s names %s: there is no such file", document, path[1])
			}
		}
	}
}

func TestLinksLeadToFilesAndHeadings(t *testing.T) {
	t.Parallel()
	for _, document := range allDocuments(t) {
		for _, l := range linksOf(t, document) {
			if _, err := os.Stat(l.file); err != nil {
				t.Errorf("%s links to %s: there is no such file", document, l.file)
			} else if l.anchor != "" && sectionsOf(t, l.file)[l.anchor] == "" {
				t.Errorf("%s links to %s#%s: there is no such heading", document, l.file, l.anchor)
			}
		}
	}
}

// The alerts, units and messages of a released version link to its manual's sections. If you rename or move one of these,
// leave <a id="old"></a> at its subject, or at a link to its new place.
func TestLinksToEarlierManualsStillWork(t *testing.T) {
	t.Parallel()
	addresses := strings.Fields(textOf(t, "docs/testdata/anchors-released.txt"))
	require.NotEmpty(t, addresses)
	pages := make(map[string]map[string]string)
	for _, address := range addresses {
		page, anchor, _ := strings.Cut(address, "#")
		if pages[page] == nil {
			pages[page] = sectionsOf(t, page)
		}
		if pages[page][anchor] == "" {
			t.Errorf("%s has lost the anchor %q, which an earlier release had", page, anchor)
		}
	}
}

func TestTheIndexListsEveryPage(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob("docs/*.md")
	require.NoError(t, err)
	links := linksOf(t, index)
	for _, page := range pages {
		// Such a page only forwards the links of an earlier release.
		hasMoved := strings.Contains(textOf(t, page), "This page has moved.")
		if page != index && !hasMoved && !slices.ContainsFunc(links, func(l link) bool { return l.file == page }) {
			t.Errorf("%s doesn't link to %s", index, page)
		}
	}
}

// People paste commands into an interactive zsh, which doesn't recognize comments: it takes them
// for commands or arguments.
func TestCommandsHaveNoComments(t *testing.T) {
	t.Parallel()
	block := regexp.MustCompile("(?ms)^ *```(?:sh|)\n(.*?)^ *```")
	comment := regexp.MustCompile(`(?m)^(?:.* )?# .*$`)
	for _, document := range allDocuments(t) {
		for _, commands := range block.FindAllStringSubmatch(textOf(t, document), -1) {
			for _, line := range comment.FindAllString(commands[1], -1) {
				t.Errorf("%s: %s: say it in the text above or below", document, line)
			}
		}
	}
}

// A new package belongs below a folder "internal", unless users need it. Whoever finds an importable package of the
// implementation must learn from its doc which ones to use instead.
func TestOnlyTheListedPackagesAreImportable(t *testing.T) {
	t.Parallel()
	forPrograms := []string{
		".", "cluster", "cluster/clustertest", "cluster/faultnet", "httpapi/access", "httpapi/client", "httpapi/inbox",
		"loadgen", "node", "node/place", "node/place/s3",
	}
	implementation := []string{
		"gossip", "httpapi", "httpapi/wire", "node/backup", "node/datadir", "node/raftlog", "node/rpc", "node/schema",
		"node/security", "node/transport", "raftfsm", "raftfsm/consumer", "raftfsm/meter", "raftfsm/query", "raftfsm/store",
	}
	require.ElementsMatch(t, slices.Concat(forPrograms, implementation), importablePackages(t))
	for _, dir := range implementation {
		doc, err := exec.CommandContext(t.Context(), "go", "doc", "./"+dir).Output()
		require.NoError(t, err)
		require.Contains(t, string(doc), "This package is part of the implementation.", dir)
	}
}

// importablePackages returns the folders of the packages that another module can import.
func importablePackages(t *testing.T) (dirs []string) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(".", func(dir string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		if name := d.Name(); name == "internal" || name == "testdata" || name[0] == '.' && dir != "." {
			return fs.SkipDir
		}
		if p, err := build.ImportDir(dir, 0); err == nil && len(p.GoFiles) > 0 && !p.IsCommand() {
			dirs = append(dirs, dir)
		}
		return nil
	}))
	return dirs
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

// diagramOfPackages reads lines such as "node --> pin[internal/pin] --> wire".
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
	for _, path := range filesEndingIn(t, "_test.go") {
		for _, match := range testFunc.FindAllStringSubmatch(textOf(t, path), -1) {
			names = append(names, match[1])
		}
	}
	return names
}

// allDocuments returns the paths of the repository's Markdown files.
func allDocuments(t *testing.T) []string {
	t.Helper()
	return filesEndingIn(t, ".md")
}

func filesEndingIn(t *testing.T, suffix string) (paths []string) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, suffix) {
			paths = append(paths, path)
		}
		return err
	}))
	return paths
}

func textOf(t *testing.T, document string) string {
	t.Helper()
	text, err := os.ReadFile(document)
	require.NoError(t, err)
	return string(text)
}

// link is a link in a document. Its file is relative to the repository's root.
type link struct{ file, anchor string }

func linksOf(t *testing.T, document string) (links []link) {
	t.Helper()
	prose := codeBlock.ReplaceAllString(textOf(t, document), "")
	for _, match := range localLink.FindAllStringSubmatch(prose, -1) {
		file := filepath.Join(filepath.Dir(document), cmp.Or(match[1], filepath.Base(document)))
		links = append(links, link{file: file, anchor: match[2]})
	}
	return links
}

// sectionsOf maps each anchor of a document to its text, up to the next heading. Like GitHub, it appends -1, -2
// and so on to repeated headings.
func sectionsOf(t *testing.T, document string) map[string]string {
	t.Helper()
	sections, repeats := make(map[string]string), make(map[string]int)
	var anchors []string
	inCode := false
	for line := range strings.Lines(textOf(t, document)) {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			inCode = !inCode
		}
		if title := heading.FindStringSubmatch(line); title != nil && !inCode {
			anchor := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(title[1]), ""), " ", "-")
			anchors = []string{anchor}
			if n := repeats[anchor]; n > 0 {
				anchors[0] = fmt.Sprintf("%s-%d", anchor, n)
			}
			repeats[anchor]++
		}
		if !inCode {
			for _, old := range oldAnchor.FindAllStringSubmatch(line, -1) {
				anchors = append(anchors, old[1])
			}
		}
		for _, anchor := range anchors {
			sections[anchor] += line
		}
	}
	return sections
}
