package acceptance

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// savedFile is a TOML file that a document asks its reader to create.
var savedFile = regexp.MustCompile("Save this as `([^`]+)`:\n\n```toml\n([^`]*)```")

func saveDefinitions(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "definitions.toml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestTheStatusesAndOutputsOfApply(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	apply := func(status int, text string, flags ...string) result {
		r := do(t, "", append([]string{"apply", saveDefinitions(t, text), "--targets", url}, flags...)...)
		require.Equal(t, status, r.status, r.err)
		return r
	}
	const meter = "[meter.m]\ntopic = [\"a\"]\n"
	const both = meter + "\n[retention.a-topic-whose-name-is-rather-long]\nmax-age = \"30d\"\nmax-bytes = \"10GiB\"\nkeep-keys = \"35d\"\n"
	require.Contains(t, apply(cli.ExitUsage, both+"x = 1").err, "definitions.toml:8: ")
	require.Contains(t, apply(cli.ExitFailed, both).err, "nothing was changed: --allow-loss")
	apply(cli.ExitFailed, both, "--dry-run")
	require.NotRegexp(t, ".{81}", apply(cli.ExitGood, both, "--dry-run", "--allow-loss").out)
	require.JSONEq(t, `{"differs": true, "applied": false, "problems": [], "warnings": [],
		"steps": [{"action": "create", "kind": "meter", "name": "m", "detail": "", "loss": false}]}`,
		apply(cli.ExitDiffers, meter, "--check", "--json").out)
	require.Contains(t, apply(cli.ExitGood, "", "--check").err, "defines nothing")
	require.Empty(t, good(t, "", "definitions", "--targets", url))

	apply(cli.ExitGood, both, "--allow-loss")
	require.Equal(t, strings.Replace(both, meter, meter+"where = []\n", 1), good(t, "", "definitions", "--targets", url))
	require.Equal(t, "the cluster matches the file\n", apply(cli.ExitGood, both).out)
	require.Contains(t, apply(cli.ExitGood, meter, "--check").out, "not in the file")
	apply(cli.ExitDiffers, meter, "--check", "--strict")
	apply(cli.ExitUsage, meter, "--strict")
	apply(cli.ExitFailed, meter+"sum = 'n'")
	require.Contains(t, apply(cli.ExitDiffers, meter+"sum = 'n'", "--check").err, "second meter")

	const wallet = "[meter.w]\ntopic = 'a'\nsum = 'usd'\n"
	apply(cli.ExitGood, wallet+"where = ['status<400']\nalias = 'usd=cost'")
	for _, flags := range [][]string{nil, {"--check"}, {"--dry-run"}} {
		omitted := apply(cli.ExitGood, wallet, flags...)
		require.Regexp(t, `warning: .*status<400.*where = \[\].*\nwarning: .*alias = \[\]`, omitted.err)
		require.NotContains(t, omitted.out, "matches")
	}
	apply(cli.ExitGood, wallet+"where = []\nalias = []", "--allow-loss")
	require.Contains(t, apply(cli.ExitGood, wallet, "--check").out, "the cluster matches the file")
}

func TestATemporaryNodeOnlyPrintsItsURLWithAllDefinitions(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	in, input := io.Pipe()
	var out, messages clitest.Buffer
	serve := func(file string) int {
		return command.Run(t.Context(), []string{"serve", "--temporary", "--apply", file}, in, &out, &messages)
	}
	require.Equal(t, cli.ExitUsage, serve(saveDefinitions(t, "consumer.c.x = 1")))
	require.Equal(t, cli.ExitFailed, serve(saveDefinitions(t, "consumer.c.after = 9")))
	require.Equal(t, 2, strings.Count(messages.String(), "definitions.toml:1: "))

	file, status := saveDefinitions(t, "meter.m.topic = 'a'\nretention.a.max-age = '1d'"), make(chan int, 1)
	go func() { status <- serve(file) }()
	good(t, "", "apply", file, "--check", "--targets", out.Find(t, `^\{"url":"(.*)"\}\n$`))
	require.NoError(t, input.Close())
	require.Zero(t, <-status)
	require.Contains(t, do(t, "", "serve", "--apply", file).err, "needs --temporary")
}

// The job in docs/definitions.md works with a token that may only define, once an admin has set the rules.
func TestTheJobOfTheGuideToDefinitions(t *testing.T) {
	testenv.SkipShort(t)
	guide, err := os.ReadFile(repository + "/docs/definitions.md")
	require.NoError(t, err)
	t.Chdir(filepath.Dir(saveDefinitions(t, savedFile.FindStringSubmatch(string(guide))[2])))
	good(t, "", "secret", "new", "secret")
	require.NoError(t, os.WriteFile("ca.crt", []byte(good(t, "", "secret", "ca", "secret")), 0o600))
	n := startCommand(t, append(serveArgs(t.TempDir()), "--cluster-secret-file", "secret")...)
	t.Setenv(cli.TargetsVariable, n.err.Find(t, `n1 serves (https://[0-9.:]+);`))
	t.Setenv(cli.CAFileVariable, "ca.crt")
	as := func(token, line string, status int) result {
		t.Setenv(cli.TokenVariable, strings.TrimSpace(token))
		r := do(t, "", strings.Fields(line)...)
		require.Equal(t, status, r.status, r.err)
		return r
	}
	root := good(t, "", "secret", "token", "secret")
	reader := as(root, "token create reports --can read", cli.ExitGood).out
	require.Contains(t, as(reader, "apply definitions.toml", cli.ExitFailed).err, "--can define")
	ci := as(root, "token create ci --can define", cli.ExitGood).out
	require.Contains(t, as(ci, "apply definitions.toml --allow-loss", cli.ExitFailed).err, "needs the right admin")
	require.Empty(t, as(ci, "definitions", cli.ExitGood).out)

	as(root, "retention set call --max-age 90d", cli.ExitGood)
	steps := regexp.MustCompile(`- run: oncelog (.*)`).FindAllStringSubmatch(string(guide), -1)
	require.Len(t, steps, 2)
	as(ci, steps[0][1], cli.ExitGood)
	as(ci, steps[1][1], cli.ExitGood)
	as(root, "retention set --max-age 2d", cli.ExitGood)
	require.Contains(t, as(ci, steps[1][1], cli.ExitDiffers).out, "retention *")
	as(root, "retention set call --max-age 1y", cli.ExitGood)
	require.Contains(t, as(ci, steps[1][1], cli.ExitDiffers).out, "365d to 90d, removes no events now")
}
