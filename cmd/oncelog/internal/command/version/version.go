package version

import (
	"regexp"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

// stamped is empty unless cluster/deploy/release has built the program.
var stamped struct{ release, revision, committed string }

// Stamp sets the version, the commit and the commit's time. Call it before any command runs. If release is empty, the
// build information from Go applies.
func Stamp(release, revision, committed string) {
	stamped.release = release
	stamped.revision = revision
	stamped.committed = committed
}

// Build describes the build of this program.
type Build struct {
	Version  string `json:"version"`
	Revision string `json:"revision"`
	Time     string `json:"time"`
	// Modified is set if the sources were changed after the revision.
	Modified bool   `json:"modified"`
	Go       string `json:"go"`
}

// Current returns the build of the running program.
func Current() Build {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = new(debug.BuildInfo)
	}
	if stamped.release != "" {
		return Build{
			Version: stamped.release, Revision: stamped.revision, Time: stamped.committed,
			Modified: strings.HasSuffix(stamped.release, "dirty"), Go: info.GoVersion,
		}
	}
	return versionOf(info)
}

const (
	// lastRelease is the newest version in CHANGELOG.md. Go only knows it if the repository has its tag.
	lastRelease = "0.14.0"
	// devel is the version of a program if Go doesn't know the commit of its source files.
	devel = lastRelease + "+devel"
)

// modulePath is the module of this program. "go tool oncelog" builds it as a dependency of another
// module.
const modulePath = "github.com/oncelog/oncelog"

// pseudoVersion matches the time and the start of the hash of a commit without a tag.
var pseudoVersion = regexp.MustCompile(`[-.]([0-9]{14})-([0-9a-f]{12})(\+dirty)?$`)

// versionOf returns the build information from Go: the version of the program's module, and the
// commit if Go knows it. For a downloaded module, only a pseudo-version contains the commit.
func versionOf(info *debug.BuildInfo) Build {
	v := Build{Version: devel, Go: info.GoVersion}
	for _, m := range append(info.Deps, &info.Main) {
		if m.Path == modulePath && m.Version != "" && m.Version != "(devel)" {
			v.Version = strings.TrimPrefix(m.Version, "v")
		}
	}
	if m := pseudoVersion.FindStringSubmatch(v.Version); m != nil {
		// cluster/deploy/release uses the same form between two releases.
		v.Version = lastRelease + "+" + m[1] + "." + m[2] + strings.Replace(m[3], "+", ".", 1)
		v.Revision = m[2]
		if at, err := time.Parse("20060102150405", m[1]); err == nil {
			v.Time = at.Format(time.RFC3339)
		}
	}
	if info.Main.Path != modulePath {
		return v // the commit belongs to the other module
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			v.Revision = s.Value
		case "vcs.time":
			v.Time = s.Value
		case "vcs.modified":
			v.Modified = s.Value == "true"
		}
	}
	return v
}

// NewCommand returns the command "oncelog version".
func NewCommand(c *console.Console) *cobra.Command {
	var output string
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Example: `  oncelog version
  oncelog --version`,
		Args: cli.MaxArgs(0),
		RunE: func(*cobra.Command, []string) error {
			v := Current()
			if output == cli.OutputJSON {
				return console.WriteJSON(c.Out, v)
			}
			t := c.NewTable()
			t.AppendRow([]any{"oncelog", v.Version})
			t.AppendRow([]any{"revision", v.revisionText()})
			t.AppendRow([]any{"go", v.Go})
			t.Render()
			return nil
		},
	}
	cli.OutputVar(cmd.Flags(), &output)
	return cmd
}

func (v Build) revisionText() string {
	switch {
	case v.Revision == "" && v.Version != devel:
		return "that of the tag v" + v.Version
	case v.Revision == "":
		return "unknown"
	case v.Modified:
		return v.Revision + " of " + v.Time + ", modified"
	}
	return v.Revision + " of " + v.Time
}
