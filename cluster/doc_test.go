package cluster

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func sourceOf(t *testing.T, file string) string {
	t.Helper()
	source, err := os.ReadFile(file)
	require.NoError(t, err)
	return string(source)
}

// Each row of the tables in README.md ends with a file, and a function or method in that file.
func TestTheReadmeNamesWhatExists(t *testing.T) {
	t.Parallel()
	readme := strings.ReplaceAll(sourceOf(t, "README.md"), "`", "")
	for _, file := range regexp.MustCompile(`\s([a-z][\w/]*\.go)`).FindAllStringSubmatch(readme, -1) {
		assert.FileExists(t, file[1])
	}
	rows := regexp.MustCompile(`(?m)^\| .*\((\S+\.go)\) \| (?:(\w+)\.)?(\w+) \|$`).FindAllStringSubmatch(readme, -1)
	require.NotEmpty(t, rows)
	require.Len(t, rows, strings.Count(readme, "\n| ")-strings.Count(readme, "\n|-"), "a row lacks its file or its function")
	for _, row := range rows {
		file, receiver, name := row[1], row[2], row[3]
		declaration := "\nfunc " + name + "("
		if receiver != "" {
			declaration = receiver + ") " + name + "("
		}
		if !strings.Contains(sourceOf(t, file), declaration) {
			t.Errorf("README.md says that %s has %s, but it doesn't", file, name)
		}
	}
}
