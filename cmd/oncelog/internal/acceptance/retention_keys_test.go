package acceptance

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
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

	for flags, warns := range map[string]bool{
		"logs.a --event-id-from n": true, "logs.b --lines": true, "logs.c --event-id 1": true,
		"logs.d --event-id-from n --timestamp-from at": false, "logs.e": false, "logs.audit --event-id 1": false,
	} {
		require.Equal(t, warns, strings.Contains(said(cli.ExitGood, "publish - --topic "+flags), "keys expire after 7 days"), flags)
	}
	for flags, want := range map[string]string{
		"--max-age 1d --keep-keys 7d":    "name a topic",
		"a --forever --keep-keys 7d":     "not both",
		"a --keep-keys 7d":               "needs --max-age",
		"a --max-age 8d --keep-keys 7d":  "at least as long",
		"a --max-age 1s --keep-keys 59s": "at least 1m",
	} {
		require.Contains(t, said(cli.ExitUsage, "retention set --yes "+flags), want)
	}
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
