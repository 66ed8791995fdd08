package cluster

import (
	"os"
	"path/filepath"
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

func TestFileNamesTellHelpersBenchmarksAndLongTestsApart(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("*_test.go")
	require.NoError(t, err)
	for _, dir := range []string{"scenarios", "nemesis", "benchmarks"} {
		more, err := filepath.Glob(dir + "/*_test.go")
		require.NoError(t, err)
		require.NotEmpty(t, more, dir)
		files = append(files, more...)
	}
	helper := regexp.MustCompile(`^((scenarios|benchmarks)/helper_|nemesis/(faults_|clients_|traffic_|nemesis_|simulation_\w+_test))`)
	for _, file := range files {
		source := sourceOf(t, file)
		if strings.HasPrefix(source, "// Package ") {
			continue
		}
		tests := strings.Contains(source, "\nfunc Test") || strings.Contains(source, "\nfunc Example")
		benchmarks := strings.Contains(source, "\nfunc Benchmark")
		long := tests && !benchmarks && strings.HasPrefix(source, "//go:build long")
		assert.Equal(t, benchmarks, filepath.Dir(file) == "benchmarks" && !helper.MatchString(file), "%s: benchmarks have their own folder", file)
		assert.Equal(t, !tests && !benchmarks, helper.MatchString(file), "%s: %s marks the files without tests", file, helper)
		assert.Equal(t, long, strings.Contains(file, "_long_"), "%s: _long marks the files with long tests", file)
	}
}
