//go:build long

package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// The version comes from the first heading in CHANGELOG.md. Between two releases, it's the last
// release's version with the commit's time and hash.
func TestReleaseVersion(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	c := newCheckout(t, "checkout")
	commit := func(headings string) {
		c.write("CHANGELOG.md", "# Changelog\n\n"+headings)
		c.run("git", "add", "--all")
		c.run("git", "commit", "--quiet", "--message", "Another heading")
	}
	version := func() string { return c.run("cluster/deploy/release", "version") }

	commit("## 0.9.0 - 2027-01-02\n\n## 0.8.0 - 2027-01-01\n")
	require.Equal(t, "0.9.0", version())
	c.run("git", "tag", "v0.9.0")
	require.Equal(t, "0.9.0", version(), "the tag is on this commit")
	c.write("new", "")
	require.Equal(t, "0.9.0+dirty", version())

	commit("## 0.9.0 - 2027-01-03\n")
	require.Contains(t, c.fails("cluster/deploy/release"), "oncelog: version 0.9.0 is released, from commit")
	commit("## Unreleased\n\n## 0.9.0 - 2027-01-02\n")
	stamp := "20270102030405." + c.run("git", "rev-parse", "HEAD")[:12]
	require.Equal(t, "0.9.0+"+stamp, version())
	c.write("new", "changed")
	require.Equal(t, "0.9.0+"+stamp+".dirty", version())
	commit("## Unreleased\n")
	require.Regexp(t, `^0\.0\.0\+2027`, version())
	commit("## Next\n")
	require.Contains(t, c.fails("cluster/deploy/release"), `oncelog: "Next" is no version`)
}

// checkout is a separate git repository with the current files of this one.
type checkout struct {
	t   *testing.T
	dir string
	env []string
}

// newCheckout returns a clone of a repository whose only commit has the files of this working tree.
func newCheckout(t *testing.T, name string) *checkout {
	t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		t.Skipf("needs git: %v", err)
	}
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	origin := &checkout{t: t, dir: filepath.Join(t.TempDir(), "origin.git"), env: append(os.Environ(),
		"GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_SYSTEM=/dev/null", "VERSION=", "TARGETS=linux/amd64",
		"GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test", "GIT_AUTHOR_DATE=2027-01-02T03:04:05Z",
		"GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test", "GIT_COMMITTER_DATE=2027-01-02T05:04:05+02:00")}
	require.NoError(t, os.Mkdir(origin.dir, 0o700))
	origin.run("git", "init", "--quiet", "--bare")
	origin.run("git", "--work-tree", root, "add", "--all", root)
	origin.run("git", "--work-tree", root, "commit", "--quiet", "--message", "The working tree")
	return origin.clone("../" + name)
}

// clone clones the checkout for a user whose files only that user can read.
func (c *checkout) clone(path string) *checkout {
	c.t.Helper()
	dir := filepath.Join(c.dir, path)
	c.run("sh", "-c", `umask 077; git clone --quiet . "$1"`, "sh", dir)
	return &checkout{t: c.t, dir: dir, env: c.env}
}

func (c *checkout) write(file, text string) {
	c.t.Helper()
	require.NoError(c.t, os.WriteFile(filepath.Join(c.dir, file), []byte(text), 0o600))
}

func (c *checkout) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.t.Context(), args[0], args[1:]...)
	cmd.Dir, cmd.Env = c.dir, c.env
	return cmd
}

// run runs a command, which must succeed, and returns its standard output.
func (c *checkout) run(args ...string) string {
	c.t.Helper()
	var stderr strings.Builder
	cmd := c.command(args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(c.t, err, "%v\n%s\n%s", args, out, &stderr)
	return strings.TrimSpace(string(out))
}

// fails runs a command, which must fail, and returns its output.
func (c *checkout) fails(args ...string) string {
	c.t.Helper()
	out, err := c.command(args...).CombinedOutput()
	require.Error(c.t, err, "%v", args)
	return string(out)
}
