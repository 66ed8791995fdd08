package acceptance

import (
	"crypto/rand"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestKeepKeysNamesItsRisksAndNeedsConsent(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	said := func(status int, line string) string {
		r := do(t, `{"n":1,"at":"2026-01-01T00:00:00Z"}`, strings.Fields(line+" --targets="+address)...)
		require.Equal(t, status, r.status, r.err)
		return strings.Join(strings.Fields(r.err+r.out), " ")
	}
	said(cli.ExitGood, "meter create lines --topic logs.web")
	said(cli.ExitGood, "meter create orders --topic order")
	said(cli.ExitGood, "meter create wallet --topic call --sum usd --grants logs.grant")

	const set = "retention set logs.* --max-age 2d --keep-keys 7d"
	require.Regexp(t, `expire after 7 days.*"logs.grant" keeps all its keys.*twice: lines\. .*add --yes`, said(cli.ExitUsage, set))
	require.Contains(t, said(cli.ExitGood, set+" --dry-run"), "twice: lines.")
	require.Contains(t, said(cli.ExitGood, "retention"), "no rules")
	said(cli.ExitGood, set+" --yes")
	require.Contains(t, said(cli.ExitGood, "retention set logs.audit --max-age 3d"), "unless you add --keep-keys 7d")
	require.Contains(t, said(cli.ExitGood, "retention"), "keep keys logs.* 2d any any 7d logs.audit 3d any any forever")

	for _, flags := range []string{
		"logs.a --event-id-from n --timestamp-from at", "logs.b", "logs.audit --event-id 1",
		"logs.c --lines --source web1 --timestamp-from at", "logs.d --event-id 1 --timestamp 2026-01-01",
	} {
		require.NotContains(t, said(cli.ExitGood, "publish - --topic "+flags), "keys expire", flags)
	}
	// The command doesn't wait long for the rule, so a busy machine can miss a warning.
	newTopic := func() string { return "--topic=logs." + strings.ToLower(rand.Text()) }
	for _, flags := range []string{
		"--event-id-from n", "--lines --source web1", "--event-id 1", "--event-id 1 --timestamp now", "--lines --source web1 --timestamp 1h",
	} {
		testenv.Eventually(t, func() bool {
			return strings.Contains(said(cli.ExitGood, "publish - "+newTopic()+" "+flags), "keys expire after 7 days")
		}, time.Minute, pollInterval, flags)
	}
	const mixed = `{"at":"2026-01-01T00:00:00Z"}` + "\npanic: no time\nnor here\n"
	warnings := func(topic string) int {
		r := do(t, mixed, "publish", "-", "--lines", "--source=web1", "--timestamp-from=at", topic, "--targets="+address)
		return strings.Count(r.err, "keys expire")
	}
	require.Zero(t, warnings("--topic=logs.audit"))
	testenv.Eventually(t, func() bool { return warnings(newTopic()) == 1 }, time.Minute, pollInterval, "one warning for two lines")
	for flags, want := range map[string]string{
		"--max-age 1d --keep-keys 7d":    "name a topic",
		"a --forever --keep-keys 7d":     "not both",
		"a --keep-keys 7d":               "must have --max-age, --max-events",
		"a --max-age 8d --keep-keys 7d":  "--keep-keys must be at least --max-age",
		"a --max-age 1s --keep-keys 59s": "at least 1m",
	} {
		require.Contains(t, said(cli.ExitUsage, "retention set --yes "+flags), want)
	}
}

func TestARuleNamesTheDateThatPinsItsKeys(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	said := func(line string) string {
		r := do(t, "", strings.Fields(line+" --targets="+address)...)
		require.Equal(t, cli.ExitGood, r.status, r.err)
		return strings.Join(strings.Fields(r.err+r.out), " ")
	}
	said("publish -t logs.web --timestamp 2099-01-01T00:00:00Z {}")
	said("publish -t logs.app {}")
	said("erase --topic logs.web --reason test --yes")
	const warning = `"logs.web" has had an event dated 2099-01-01, so its existing keys won't expire before then`
	file := saveDefinitions(t, "[retention.'logs.*']\nmax-age = '2d'\nkeep-keys = '7d'\n")
	assert.Contains(t, said("apply --dry-run --allow-loss "+file), warning)
	assert.NotContains(t, said("retention set logs.app --max-age 2d --keep-keys 7d --yes"), "has had an event")
	assert.Contains(t, said("retention set logs.* --max-age 2d --keep-keys 7d --yes"), warning)
}

// False refusals would hide real ones, because the audit log only shows one every few seconds.
func TestAPublishersTokenLearnsOfKeysWithoutARefusal(t *testing.T) {
	dir := t.TempDir()
	secret, token := filepath.Join(dir, "secret"), filepath.Join(dir, "token")
	good(t, "", "secret", "new", secret)
	t.Setenv(cli.SecretFileVariable, secret)
	node := startCommand(t, append(serveArgs(filepath.Join(dir, "n1")), "--cluster-secret-file", secret)...)
	t.Setenv(cli.TargetsVariable, node.err.Find(t, `n1 serves (https://[0-9.:]+);`))
	good(t, "", strings.Fields("token create shop --can publish --topic order --out "+token)...)
	good(t, "", strings.Fields("retention set order --max-age 2d --keep-keys 7d --yes")...)

	publish := strings.Fields("publish -t order --event-id 1 {} --token-file " + token)
	// The command doesn't wait long for the rule.
	testenv.Eventually(t, func() bool {
		said := do(t, "", publish...).err
		require.NotContains(t, node.err.String(), "msg=refused")
		return strings.Contains(said, "keys expire after 7 days")
	}, time.Minute, 10*time.Millisecond)
}

func TestStatusSaysWhyKeysAreOverdue(t *testing.T) {
	t.Parallel()
	view := clitest.WoundedCluster()
	for i := range view.Nodes {
		view.Nodes[i].KeyWarning = "an event is dated 2099"
	}
	out := do(t, "", "status", "--targets", fakeNode(t, view)).out
	require.Equal(t, 1, strings.Count(out, "\nKeys are overdue: an event is dated 2099.\n"))
}
