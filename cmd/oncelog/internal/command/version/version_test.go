package version

import (
	"os"
	"regexp"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m) }

// If a program wasn't built by cluster/deploy/release, it prints the build information from Go: the
// version of its module, and the commit from the checkout or from a pseudo-version.
func TestVersionOfBuildInfo(t *testing.T) {
	t.Parallel()
	own := func(version string) debug.Module { return debug.Module{Path: modulePath, Version: version} }
	const hash, at = "668169c1ff99986cd4128fd57be0fca8ce206b8e", "2026-12-23T01:09:21Z"
	const untagged = lastRelease + "+20261223010921.668169c1ff99"
	for name, tc := range map[string]struct {
		info     debug.BuildInfo
		version  string
		revision string
	}{
		"a tag":         {debug.BuildInfo{Main: own("v0.2.0")}, "0.2.0", "that of the tag v0.2.0"},
		"a commit":      {debug.BuildInfo{Main: own("v0.2.1-0.20261223010921-668169c1ff99")}, untagged, hash[:12] + " of " + at},
		"before a tag":  {debug.BuildInfo{Main: own("v0.0.0-20261223010921-668169c1ff99")}, untagged, hash[:12] + " of " + at},
		"with changes":  {debug.BuildInfo{Main: own("v0.0.0-20261223010921-668169c1ff99+dirty")}, untagged + ".dirty", hash[:12] + " of " + at},
		"no version":    {debug.BuildInfo{Main: own("(devel)")}, lastRelease + "+devel", "unknown"},
		"no build info": {debug.BuildInfo{}, lastRelease + "+devel", "unknown"},
		"a checkout": {
			debug.BuildInfo{Main: own("v0.2.0+dirty"), Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: hash}, {Key: "vcs.time", Value: at}, {Key: "vcs.modified", Value: "true"}}},
			"0.2.0+dirty", hash + " of " + at + ", modified",
		},
		"a tool of another module": {
			debug.BuildInfo{Main: debug.Module{Path: "example.com/shop", Version: "v3.0.0"}, Deps: []*debug.Module{{Path: modulePath, Version: "v0.2.0"}}, Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: hash}}},
			"0.2.0", "that of the tag v0.2.0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := versionOf(&tc.info)
			require.Equal(t, tc.version, v.Version)
			require.Equal(t, tc.revision, v.revisionText())
		})
	}
}

func TestEverythingNamesTheLastRelease(t *testing.T) {
	t.Parallel()
	for file, pattern := range map[string]string{
		"CHANGELOG.md":                           `\n## (\d\S+)`,
		"httpapi/python/pyproject.toml":          `\nversion = "(.*)"`,
		"httpapi/python/oncelog/_version.py":     `__version__ = "(.*)"`,
		"httpapi/typescript/package.json":        `"version": "(.*)"`,
		"httpapi/typescript/src/version.ts":      `version.* = "(.*)"`,
		"cluster/deploy/kubernetes.yaml":         `image: \S+/oncelog:(\S+)`,
		"cluster/deploy/kubernetes-backup.yaml":  `image: \S+/oncelog:(\S+)`,
		"cluster/deploy/kubernetes-restore.yaml": `image: \S+/oncelog:(\S+)`,
	} {
		text, err := os.ReadFile("../../../../../" + file)
		require.NoError(t, err)
		found := regexp.MustCompile(pattern).FindStringSubmatch(string(text))
		require.NotNil(t, found, file)
		require.Equal(t, lastRelease, found[1], file)
	}
}
