//go:build long

package scenarios

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
)

// The commands of the README and the first guide must work when they are pasted into two terminals in
// a fresh clone, and must print the output that is shown below them. A page's first block starts the
// cluster and keeps its terminal busy.
func TestReadmeWorksWhenPasted(t *testing.T) {
	for i, s := range newReadme(t).shells {
		t.Run(s[0], func(t *testing.T) {
			r := newReadme(t)
			copyRepository(t, r.dir)
			require.Contains(t, r.run(t, s, "make --dry-run cluster\n"), "--http-port 8080 ")
			port := portForMakeCluster(t)
			ports := strings.NewReplacer("8080", strconv.Itoa(port), "8081", strconv.Itoa(port+1), "8082", strconv.Itoa(port+2))
			r.start(t, s, fmt.Sprintf("make cluster PORT=%d\n", port))("press Ctrl-C")
			for _, page := range []string{"README.md", "docs/getting-started.md"} {
				text := readDocument(t, page)
				commands, examples := blocks(text), shellExample.FindAllStringSubmatch(text, -1)
				require.Equal(t, "make cluster\n", commands[0])
				require.NotEmpty(t, examples)
				require.Len(t, examples, len(commands)-1, "each output stands below its commands")
				for _, e := range examples {
					requireShown(t, e[2], r.run(t, s, ports.Replace("export ONCELOG_TARGETS=http://localhost:8080\n"+e[1])))
				}
			}
			for n := range 3 {
				metrics := r.run(t, s, fmt.Sprintf("curl -s localhost:%d/metrics | grep ^oncelog_\n", port+n))
				require.NotRegexp(t, "oncelog_recent_rejections|oncelog_meter_skipped_position", metrics, "these raise alerts")
				const failedHolds = `code="(401|403|429|5..)",path="/holds`
				require.NotRegexp(t, `(oncelog_consumer_blocked|oncelog_retention_paused|`+failedHolds+`)\S* [^0]`, metrics, "so do these")
			}
			if i == 0 {
				r.requireDemo(t, s, readDocument(t, "docs/getting-started.md"))
			}
		})
	}
}

// requireShown compares an output with a document, which may wrap JSON, and shorten an object with "…".
func requireShown(t *testing.T, shown, printed string) {
	t.Helper()
	// On a busy machine, a command rightly reports that it had to wait.
	printed = regexp.MustCompile(`waiting for a response from .*\nthe nodes respond again\n`).ReplaceAllString(printed, "")
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	pattern := regexp.QuoteMeta(words(strings.ReplaceAll(shown, ",\n ", ",")))
	require.Regexp(t, "^"+strings.ReplaceAll(pattern, "…", "[^{}]*")+"$", words(printed))
}

// copyRepository copies the files that a clone would have if all edits were committed.
func copyRepository(t *testing.T, to string) {
	t.Helper()
	names, err := exec.CommandContext(t.Context(), "git", "-C", "../../..", "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	require.NoError(t, err)
	for name := range strings.SplitSeq(strings.TrimSuffix(string(names), "\x00"), "\x00") {
		info, err := os.Stat(filepath.Join("../../..", name))
		if errors.Is(err, os.ErrNotExist) { // The deletion isn't committed yet.
			continue
		}
		require.NoError(t, err)
		if info.Mode().IsRegular() {
			require.NoError(t, os.MkdirAll(filepath.Join(to, filepath.Dir(name)), 0o700))
			require.NoError(t, os.WriteFile(filepath.Join(to, name), []byte(readDocument(t, name)), info.Mode()))
		}
	}
}

// portForMakeCluster returns a PORT for which all ports that the Makefile derives from it are free. They
// are too far apart for this process's own range, so they lie below the ranges of all other tests.
func portForMakeCluster(t *testing.T) int {
	t.Helper()
	for port := 9300; port < 9400; port += 4 {
		// The nodes only listen after the build. Until then, the port below keeps other runs of this test away.
		reserved, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port-1))
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = reserved.Close() })
		probe, err := cluster.NewInProcess(cluster.Options{Dir: t.TempDir(), HTTPPort: port, RaftPort: port - 1080, GossipPort: port - 134})
		if err == nil {
			require.NoError(t, probe.Close())
			return port
		}
	}
	require.FailNow(t, "no free ports between 9300 and 9400")
	return 0
}

// requireDemo runs "make demo" and requires that it prints the lines that a document shows below
// it, with other numbers.
func (r *readme) requireDemo(t *testing.T, s shell, text string) {
	t.Helper()
	_, shown, found := strings.Cut(text, "`make demo`")
	require.True(t, found)
	_, shown, _ = strings.Cut(shown, "```text\n")
	shown, _, found = strings.Cut(shown, "```")
	require.True(t, found)
	number := regexp.MustCompile(`[\d.,]*\d`)
	lines := func(text string) (lines []string) {
		for line := range strings.Lines(number.ReplaceAllString(text, "0")) {
			if words := strings.Fields(line); len(words) > 0 {
				lines = append(lines, strings.Join(words, " "))
			}
		}
		return lines
	}
	require.Subset(t, lines(r.run(t, s, "make demo\n")), lines(shown))
	require.Regexp(t, `stored twice +0\n(?s:.*)lost +0\n`, shown)
}
