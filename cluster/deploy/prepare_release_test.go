//go:build long

package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// versionedFiles are the files that have the last release's version, apart from the changelog.
var versionedFiles = []string{
	"cluster/deploy/kubernetes-autoscaled-restore.yaml", "cluster/deploy/kubernetes-autoscaled.yaml",
	"cluster/deploy/kubernetes-backup.yaml", "cluster/deploy/kubernetes-restore.yaml", "cluster/deploy/kubernetes.yaml",
	"cluster/deploy/monitoring/metrics.txt", "cmd/oncelog/internal/command/version/version.go", "httpapi/openapi.json",
	"httpapi/python/oncelog/_version.py", "httpapi/python/pyproject.toml", "httpapi/typescript/dist/cjs/version.js",
	"httpapi/typescript/dist/version.js", "httpapi/typescript/package.json", "httpapi/typescript/src/version.ts",
}

const prepareRelease = "cluster/deploy/prepare-release"

func TestPrepareRelease(t *testing.T) {
	t.Parallel()
	c, last := newUnreleased(t)
	said := c.run(prepareRelease, "100.0.0")
	require.Contains(t, said, "git tag v100.0.0")
	require.Contains(t, said, "this machine has 2001a", "older rules must not replace the committed ones")
	require.Regexp(t, `^# Changelog\n\n## 100\.0\.0 - \d{4}-\d\d-\d\d\n\n- New\.\n\n## `+regexp.QuoteMeta(last), c.run("cat", "CHANGELOG.md"))

	want := "1\t1\tCHANGELOG.md"
	for _, file := range versionedFiles {
		want += "\n1\t1\t" + file
		require.Equal(t, c.run("git", "show", "HEAD:"+file), strings.Replace(c.run("cat", file), "100.0.0", last, 1))
	}
	require.Equal(t, want, c.run("git", "diff", "--numstat"), "one line changes in each file")
}

func TestPrepareReleaseTakesNewerZones(t *testing.T) {
	t.Parallel()
	c, _ := newUnreleased(t)
	if err := c.command("sh", "-c", "PATH=$PATH:/usr/sbin zic --version").Run(); err != nil {
		t.Skipf("needs zic: %v", err)
	}
	c.write("../tzdata.zi", "# version 2999a\nZ Etc/UTC 0 - UTC\n")
	c.run(prepareRelease, "100.0.0")
	require.Equal(t, "2999a", c.run("tar", "-xzOf", "cluster/deploy/zoneinfo.tar.gz", "zoneinfo/+VERSION"))
}

func TestPrepareReleaseChecksBeforeItChangesAnything(t *testing.T) {
	t.Parallel()
	c, last := newUnreleased(t)
	rejects := func(version, remedy string) {
		t.Helper()
		before := c.run("git", "status", "--porcelain")
		require.Contains(t, c.fails(prepareRelease, version), remedy)
		require.Equal(t, before, c.run("git", "status", "--porcelain"))
	}
	for _, version := range []string{"", "v100.0.0", "100.0", "100.01.0", "100.0.0-rc1"} {
		rejects(version, "use three numbers")
	}
	rejects(last, "choose a version above "+last)
	rejects("0.0.10", "choose a version above "+last)
	c.run("git", "tag", "v101.0.0")
	rejects("101.0.0", "the tag v101.0.0 already exists")

	c.write("../tzdata.zi", "# version 2999a\nnot a rule\n")
	rejects("100.0.0", "git restore .")

	c.write("httpapi/typescript/dist/version.js", "")
	rejects("100.0.0", "commit them")
	c.run("git", "commit", "--quiet", "--all", "--message", "Lose a version")
	rejects("100.0.0", "dist/version.js doesn't have the version "+last)

	c.write("CHANGELOG.md", "## "+last+" - 2027-01-01\n")
	c.run("git", "commit", "--quiet", "--all", "--message", "Release everything")
	rejects("100.0.0", `"## Unreleased"`)
}

// newUnreleased returns a repository with only the files that prepare-release needs, and the version in
// them. It has its own changelog. Its parent directory has old rules for time zones.
func newUnreleased(t *testing.T) (c *checkout, last string) {
	t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		t.Skipf("needs git: %v", err)
	}
	parent := t.TempDir()
	c = &checkout{t: t, dir: filepath.Join(parent, "clone"), env: append(os.Environ(),
		"TZDATA="+filepath.Join(parent, "tzdata.zi"),
		"GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_SYSTEM=/dev/null",
		"GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test", "GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test")}
	for _, file := range append([]string{"cluster/deploy/zoneinfo.tar.gz"}, versionedFiles...) {
		text, err := os.ReadFile("../../" + file)
		require.NoError(t, err)
		require.NoError(t, os.MkdirAll(filepath.Join(c.dir, filepath.Dir(file)), 0o700))
		c.write(file, string(text))
	}
	// If this process wrote the scripts, a parallel test's fork could keep them open, and so unable to run.
	scripts, err := os.Getwd()
	require.NoError(t, err)
	nodetest.BypassCache()
	c.run("cp", scripts+"/prepare-release", scripts+"/zones", "cluster/deploy")
	c.write("../tzdata.zi", "# version 2001a\n")

	last = regexp.MustCompile(`\d+\.\d+\.\d+`).FindString(c.run("cat", "httpapi/python/oncelog/_version.py"))
	c.write("CHANGELOG.md", "# Changelog\n\n## Unreleased\n\n- New.\n\n## "+last+" - 2027-01-01\n")
	c.run("git", "init", "--quiet")
	c.run("git", "add", "--all")
	c.run("git", "commit", "--quiet", "--message", "Before the release")
	return c, last
}
