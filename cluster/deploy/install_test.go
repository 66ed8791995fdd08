//go:build long

package deploy_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/releases"
)

// "go install" must build the program from the module alone, as a proxy provides it. The program
// must print its commit.
func TestGoInstall(t *testing.T) {
	releases.Nightly(t)
	c := newCheckout(t, "checkout")
	commit := c.run("git", "rev-parse", "HEAD")[:12]
	const module = "github.com/oncelog/oncelog"
	version := "v0.9.1-0.20270102030405-" + commit

	proxy := t.TempDir()
	at := filepath.Join(proxy, module, "@v", version)
	require.NoError(t, os.MkdirAll(filepath.Dir(at), 0o700))
	archive := []string{"git", "archive", "--prefix", module + "@" + version + "/", "--output", at + ".zip", "HEAD", "--", "."}
	for _, other := range strings.Fields(c.run("git", "ls-files", "*/go.mod")) {
		archive = append(archive, ":(exclude)"+filepath.Dir(other)) // a separate module
	}
	c.run(archive...)
	info := `{"Version": "` + version + `"}`
	for file, text := range map[string]string{
		at + ".mod": c.run("git", "show", "HEAD:go.mod"), at + ".info": info,
		filepath.Join(proxy, module, "@latest"): info, filepath.Join(proxy, module, "@v/list"): "",
	} {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	}

	// Go has already downloaded the program's dependencies to build this test.
	programs, downloaded := t.TempDir(), filepath.Join(c.run("go", "env", "GOMODCACHE"), "cache/download")
	c.env = append(c.env, "GOBIN="+programs, "GOMODCACHE="+t.TempDir(), goFlags("-modcacherw -trimpath"),
		"GOSUMDB=off", "CGO_ENABLED=0", "GOPROXY=file://"+proxy+",file://"+downloaded)
	c.dir = programs
	c.run("go", "install", module+"/cmd/oncelog@"+version)
	require.Regexp(t, `^oncelog +[\d.]+\+20270102030405\.`+commit+"\nrevision +"+commit+" of 2027-01-02T03:04:05Z\n", c.run("./oncelog", "version"))
}
