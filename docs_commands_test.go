package oncelog_test

import (
	"go/build"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	goTestCommand = regexp.MustCompile("(?:go test|\\$\\(GO_TEST\\)) [^`\n]*")
	testedFolder  = regexp.MustCompile(` (?:\./|-C )(\w[\w/]*\w)(?: |$)`)
	// testPattern stops at a slash, where the pattern for subtests begins.
	testPattern  = regexp.MustCompile(` -(run|bench) '?([^' /]+)`)
	makeVariable = regexp.MustCompile(`\$\(\w+\)`)
)

// "go test" succeeds if its pattern matches nothing, so nobody would notice that a test has moved away.
func TestEachCommandFindsItsTests(t *testing.T) {
	t.Parallel()
	checked := 0
	for _, document := range append(allDocuments(t), "Makefile") {
		for _, command := range goTestCommand.FindAllString(textOf(t, document), -1) {
			folder := testedFolder.FindStringSubmatch(command)
			if folder == nil {
				continue
			}
			names := testsIn(t, folder[1], strings.Contains(command, "-tags long"))
			for _, flag := range testPattern.FindAllStringSubmatch(command, -1) {
				pattern := makeVariable.ReplaceAllString(strings.ReplaceAll(flag[2], "$$", "$"), "")
				if pattern == "^$" {
					continue
				}
				checked++
				selects := func(name string) bool {
					return strings.HasPrefix(name, "Benchmark") == (flag[1] == "bench") && regexp.MustCompile(pattern).MatchString(name)
				}
				if !slices.ContainsFunc(names, selects) {
					t.Errorf("%s: %s: this matches nothing", document, command)
				}
			}
		}
	}
	require.NotZero(t, checked)
	t.Logf("%d patterns", checked)
}

// "make test-long" only finds a test whose first line calls testenv.Long. Any other call would skip its test there too.
func TestLongIsAlwaysATestsFirstStatement(t *testing.T) {
	t.Parallel()
	call := regexp.MustCompile(`(.*)\n.*\btestenv\.Long\((\w*)\)`)
	calls := 0
	for _, path := range filesEndingIn(t, "_test.go") {
		for _, match := range call.FindAllStringSubmatch(textOf(t, path), -1) {
			calls++
			if !strings.HasPrefix(match[1], "func Test") || match[2] != "t" {
				t.Errorf("%s: move the call of testenv.Long after %q to the first line of its test", path, match[1])
			}
		}
	}
	require.NotZero(t, calls)
}

// testsIn returns the tests, fuzz targets and benchmarks that a package has on Linux.
func testsIn(t *testing.T, folder string, long bool) (names []string) {
	t.Helper()
	linux := build.Default
	linux.GOOS = "linux"
	linux.CgoEnabled = true
	if long {
		linux.BuildTags = []string{"long"}
	}
	pkg, err := linux.ImportDir(folder, 0)
	require.NoError(t, err)
	for _, file := range slices.Concat(pkg.TestGoFiles, pkg.XTestGoFiles) {
		for _, declared := range testFunc.FindAllStringSubmatch(textOf(t, filepath.Join(folder, file)), -1) {
			names = append(names, declared[1])
		}
	}
	return names
}

// Without the tag, the tests would pass and check no invariants. With it, benchmarks would measure the checks.
func TestMakeChecksInvariantsExceptInMeasurements(t *testing.T) {
	t.Parallel()
	commands := goTestCommand.FindAllString(textOf(t, "Makefile"), -1)
	require.NotEmpty(t, commands)
	for _, command := range commands {
		if strings.HasSuffix(command, "-pgo=off") { // the definition of GO_TEST
			continue
		}
		replacesTag := strings.Contains(command, " -tags ") && !strings.Contains(command, ",$(INVARIANTS) ")
		hasTag := strings.HasPrefix(command, "$(GO_TEST)") && !replacesTag
		measures := regexp.MustCompile(` -bench | -cpuprofile |TestLeaderKilledAgainAndAgain`).MatchString(command)
		require.Equal(t, !measures, hasTag, command)
	}
}

// A flag such as -trimpath, or the compiler's profile, makes Go compile all dependencies again, which takes minutes.
func TestTheFirstCommandsShareWhatTheyCompile(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("make"); err != nil {
		t.Skip("there is no make here")
	}
	require.FileExists(t, "Makefile") // so that Go's test cache notices a change
	recipe := func(target string) string {
		printed, err := exec.CommandContext(t.Context(), "make", "--dry-run", target).CombinedOutput()
		require.NoError(t, err, "%s", printed)
		return string(printed)
	}
	goCommand := regexp.MustCompile(`go (?:build|test) [^&\n]*`)
	// The dependencies don't know our tag, and the other flags don't reach the compiler.
	harmless := regexp.MustCompile(` -(?:tags oncelog_invariants|ldflags='[^']*'|vet=off|v$|(?:o|p|run|timeout) \S+)`)
	flag := regexp.MustCompile(` -\S+`)
	for _, target := range []string{"cluster", "demo", "tour", "test"} {
		commands := goCommand.FindAllString(recipe(target), -1)
		require.NotEmpty(t, commands, target)
		for _, command := range commands {
			require.Equal(t, []string{" -pgo=off"}, flag.FindAllString(harmless.ReplaceAllString(command, ""), -1), command)
		}
	}
	require.Contains(t, recipe("cluster"), "-tags oncelog_invariants", "the tests would compile our own packages again")
	require.NotContains(t, recipe("build"), "oncelog_invariants", "this program is for production")
	require.NotContains(t, recipe("bench"), "-pgo=off", "a benchmark must measure what a release would do")
}
