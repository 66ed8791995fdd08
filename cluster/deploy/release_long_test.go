//go:build long

package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/releases"
)

// A release must be identical, byte for byte, if another user builds it in another directory and
// with other tags. Its programs must print their version and commit.
func TestRelease(t *testing.T) {
	releases.Nightly(t)
	first := newCheckout(t, "first")
	sums := first.release()
	require.Len(t, strings.Split(sums, "\n"), 5, "a program, its modules, and packages for Debian, Python and TypeScript")

	second := first.clone("../another/place")
	second.run("git", "tag", "v0.0.9")
	second.env = append(second.env, "TZ=Asia/Tokyo", "GOAMD64=v3", goFlags("-buildvcs=true"))
	require.Equal(t, sums, second.release())

	version, commit := first.run("cluster/deploy/release", "version"), first.run("git", "rev-parse", "HEAD")
	require.Contains(t, sums, " oncelog-"+version+"-py3-none-any.whl")
	require.Contains(t, sums, " oncelog-"+version+".tgz")
	said := first.run(first.built("oncelog-*-amd64"), "version")
	require.Regexp(t, `^oncelog +`+quote(version)+"\n"+`revision +`+commit+" of 2027-01-02T03:04:05Z\n", said)

	second.write("cmd/oncelog/new.txt", "")
	second.breakPrograms("npm", "node", "python3")
	second.run("make", "deb", "GOARCH=amd64")
	require.NotContains(t, sums, strings.Fields(second.run("sha256sum", second.built("*.deb")))[0])
	said = second.run(second.built("oncelog-*-amd64"), "version")
	require.Regexp(t, `^oncelog +\S+[+.]dirty\n`+`revision +`+commit+" of .*, modified\n", said)

	t.Run("Debian package", func(t *testing.T) {
		testDebianPackage(t, first.built("*.deb"), second.built("*.deb"))
	})
}

// testDebianPackage installs, upgrades and removes the package in a copy of this machine.
func testDebianPackage(t *testing.T, older, newer string) {
	t.Helper()
	if _, err := exec.LookPath("dpkg"); err != nil || os.Geteuid() != 0 {
		t.Skip("installs a package in a copy of this machine, for which it needs root on Debian")
	}
	cmd := exec.CommandContext(t.Context(), "debian/lifecycle", older, newer)
	out, err := cmd.CombinedOutput()
	const noCopy = 77
	if cmd.ProcessState.ExitCode() == noCopy {
		t.Skipf("installs a package in a copy of this machine, which cannot be made here: %s", out)
	}
	require.NoError(t, err, "%s", out)
}

// goFlags returns the variable GOFLAGS with more flags. It keeps those of the environment, because
// Go has already compiled the packages with them.
func goFlags(more string) string { return "GOFLAGS=" + os.Getenv("GOFLAGS") + " " + more }

func quote(s string) string { return strings.NewReplacer(".", `\.`, "+", `\+`).Replace(s) }

// breakPrograms makes programs fail in the checkout's later commands.
func (c *checkout) breakPrograms(names ...string) {
	c.t.Helper()
	dir := c.t.TempDir()
	for _, name := range names {
		require.NoError(c.t, os.Symlink("/usr/bin/false", filepath.Join(dir, name)))
	}
	c.env = append(c.env, "PATH="+dir+":"+os.Getenv("PATH"))
}

// release builds a release and returns its checksums.
func (c *checkout) release() string {
	c.t.Helper()
	c.run("cluster/deploy/release")
	sums, err := os.ReadFile(filepath.Join(c.dir, "bin/release/SHA256SUMS"))
	require.NoError(c.t, err)
	return strings.TrimSpace(string(sums))
}

// built returns the path of the only file in the release whose name matches the pattern.
func (c *checkout) built(name string) string {
	c.t.Helper()
	found, err := filepath.Glob(filepath.Join(c.dir, "bin/release", name))
	require.NoError(c.t, err)
	require.Len(c.t, found, 1)
	return found[0]
}
