//go:build long

package page

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

func TestPageShowsAnEventsJobsAndRunsThemNow(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	log, ctx := n.Client(), t.Context()
	publishPayloads(t, n, "booking", `{"customer":"acme"}`)
	for name, result := range map[string]error{
		"hooks":     oncelog.RetryAfter(errors.New("<b>503</b> from https://acme.example/hooks"), 3*time.Hour),
		"reminders": oncelog.Postpone(time.Now().Add(100 * time.Hour)),
	} {
		consumer, err := log.Consumer(ctx, name, oncelog.ConsumerSettings{Topics: []string{"book*"}})
		require.NoError(t, err)
		for claim, err := range consumer.Claims(ctx, 1) {
			require.NoError(t, err)
			claim.Fail(1, result)
			claim.Done()
			break
		}
	}
	_, err := log.Consumer(ctx, "others", oncelog.ConsumerSettings{Where: []string{"customer=bolt"}})
	require.NoError(t, err)

	page := browsertest.Open(t, n.URL()+"/#events?event=1")
	const hooks = `hooks\|failing\|1 failed attempt, due in 2 h\|Run now\|<b>503</b> from https://acme.example/hooks`
	page.Await(browsertest.Rows(".jobs li"), hooks+`\nreminders\|postponed\|due in 4 days\|Run now`)
	picture(page, "jobs")
	page.Click("Run event 1 now for reminders")
	page.ClickOn("#confirm-yes")
	page.Await(browsertest.Rows(".jobs li"), hooks+`\nreminders\|waiting\|?`)
	page.Click("Run event 1 now for hooks")
	page.ClickOn("#confirm-yes")
	page.Await(browsertest.Rows(".jobs li"), `hooks\|failing\|1 failed attempt, due now\|.*waits for a worker\nreminders\|waiting\|?`)

	page.ClickOn(`.jobs a[href$="hooks"]`)
	page.Await(browsertest.Text("#consumer h2"), "hooks")
}
