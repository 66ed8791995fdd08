//go:build long

package cluster

import (
	"net"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The README's commands must work when they are pasted into two terminals in a fresh clone, and
// must print the output that is shown below them. The first block starts the cluster and keeps its
// terminal busy.
func TestReadmeWorksWhenPasted(t *testing.T) {
	for i, s := range newReadme(t).shells {
		t.Run(s[0], func(t *testing.T) {
			r := newReadme(t)
			for _, port := range []string{"8080", "8081", "8082"} {
				l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:"+port)
				require.NoError(t, err, "the README's commands use port %s", port)
				require.NoError(t, l.Close())
			}
			tryIt := section(t, r.text, "Try it")
			commands, examples := blocks(tryIt), shellExample.FindAllStringSubmatch(tryIt, -1)
			require.Equal(t, "make cluster\n", commands[0])
			require.NotEmpty(t, examples)
			require.Len(t, examples, len(commands)-1, "each output stands below its commands")
			r.start(t, s, commands[0])("press Ctrl-C")
			for _, e := range examples {
				script := e[1]
				if strings.Contains(e[2], "\noncelog: ") { // the last command is meant to fail
					script = strings.TrimSpace(script) + " || test $? = 1\n"
				}
				require.Equal(t, strings.Fields(e[2]), strings.Fields(r.run(t, s, script)), e[1])
			}
			if i == 0 {
				r.requireDemo(t, s, tryIt)
			}
		})
	}
}

// requireDemo runs "make demo" and requires that it prints the lines that the README shows below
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
