//go:build long

package page

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

// failEvents creates a consumer of a topic with one lane. Its first event becomes a dead letter, and
// its second one waits for another attempt.
func failEvents(t *testing.T, n *cluster.Node, name, topic, reason string) *client.Consumer {
	t.Helper()
	consumer, err := n.Client().Consumer(t.Context(), name, oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{topic}, Lanes: 1})
	require.NoError(t, err)
	for _, failure := range []error{oncelog.GiveUp(errors.New(reason)), oncelog.RetryAfter(errors.New(reason), time.Hour)} {
		for claim, err := range consumer.Claims(t.Context(), 1) {
			require.NoError(t, err)
			claim.Fail(claim.Events[0].ID, failure)
			claim.Done()
			break
		}
	}
	return consumer
}

// TestPageShowsWhyAConsumerIsStuck goes from the first page to the event that holds up a consumer, and
// skips it. Then it removes a dead letter with the keyboard.
func TestPageShowsWhyAConsumerIsStuck(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	page := browsertest.Open(t, n.URL()+"/#consumers")
	page.Await(browsertest.Text("#consumer h3"), "No consumers yet")
	page.Click("Cluster")
	publishPayloads(t, n, "order", append([]string{`{"total":1}`, `{"total":-2,"currency":"XTS"}`}, slices.Repeat([]string{`{"total":3}`}, 3)...)...)
	_, err := n.Client().Consumer(t.Context(), "archive", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	consumer := failEvents(t, n, "invoicing", "order", "exit status 1: unknown currency")
	state := func() oncelog.Consumer {
		state, err := n.Client().ConsumerState(t.Context(), consumer.Name)
		require.NoError(t, err)
		return state
	}

	page.ClickOn("#consumers td:nth-child(4) a") // the orange 1
	page.Await(browsertest.Text("#consumer p"), "It's retrying 1 event after a failure, which holds up 3 later events.")
	page.Await(browsertest.Rows(".failures tbody tr"), `Event 2order .*\|exit status 1: unknown currency\|1next in \d+ min\|3\|Skip`)
	page.Await(browsertest.Rows("#consumer-list a"), `invoicing\|failing\|lag 4, 1 dead letter\narchive\|no workers\|lag 5`)
	picture(page, "consumers")
	page.Click("Event 2")
	page.Await(browsertest.Text("#event .payload"), `(?s).*currency:\s+"XTS".*`)
	page.Click("Close")
	page.Click("Skip event 2 for invoicing")
	picture(page, "confirm")
	page.Click("Cancel")
	require.Equal(t, 1, state().Failing)
	page.Click("Skip event 2 for invoicing")
	page.Click("Skip")
	page.Await(browsertest.Text("#consumer .failures"), "")
	require.Zero(t, state().Failing)
	page.Await(browsertest.Text("#verdict"), `.*The consumer invoicing has 1 dead letter\.`)
	page.Await(browsertest.Text("#advice a"), "Open invoicing")

	for claim, err := range consumer.Claims(t.Context(), 10) {
		require.NoError(t, err)
		require.EqualValues(t, 3, claim.Events[0].ID, "the consumer continues after the skipped event")
		page.Await(browsertest.Text("#consumer p"), "It has stopped retrying 1 event.")
		page.TabTo("Remove event 1 for invoicing")
		page.Press(kb.Enter)
		page.TabTo("Remove")
		page.Press(kb.Enter)
		page.Await(browsertest.Text("#consumer .dead"), "")
		page.Await(browsertest.Rows(".workers tbody tr"), `.+\|0\|5\|in \d+ s`)
		claim.Done()
		break
	}
	require.Zero(t, state().Dead)
	page.Await(browsertest.Text("#consumer .figures li:nth-child(3)"), `Last done\s*.+ ago`)

	for _, member := range []string{"host", wire.MemberOf("host", 2)} {
		body := strings.NewReader(`{"limit":1,"member":"` + member + `"}`)
		claim, err := http.NewRequestWithContext(t.Context(), http.MethodPost, n.URL()+"/consumers/archive/claim", body)
		require.NoError(t, err)
		claim.Header.Set("Content-Type", "application/json")
		response, err := http.DefaultClient.Do(claim)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
	}
	page.ClickOn(`#consumer-list a[href$="archive"]`)
	page.Await(browsertest.Rows(".workers tbody tr"), `host\|\d+, \d+\|\d\|in \d+ s`)
	require.Empty(t, page.Messages())
}

func TestPageShowsDelaysAndPausesAndRetriesADeadLetter(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	log, ctx := n.Client(), t.Context()
	publishPayloads(t, n, "order", `{"total":1}`)
	_, err := log.Consumer(ctx, "reminders", oncelog.ConsumerSettings{Delay: 72 * time.Hour})
	require.NoError(t, err)
	page := browsertest.Open(t, n.URL()+"/#consumers")
	page.Await(browsertest.Text("#consumer p"), `It has processed all events that are due\. The next one is due in 2 days\.`)
	page.Await(browsertest.Text("#consumer dl"), `(?s).*Delay\s*3 days.*`)

	publishPayloads(t, n, "refund", `{"total":1}`, `{"total":2}`)
	failEvents(t, n, "refunds", "refund", "no such account")
	_, err = log.PauseConsumer(ctx, "refunds")
	require.NoError(t, err)
	page.Await(browsertest.Rows("#consumer-list a"), `refunds\|paused\|lag 1, 1 dead letter\nreminders\|waiting\|lag 0`)
	page.ClickOn(`#consumer-list a[href$="refunds"]`)
	page.Await(browsertest.Text("#consumer p"), `It was paused .+ ago\. To continue, run "oncelog consumers resume refunds"\.`)
	picture(page, "paused")
	page.Click("Retry event 2 for refunds")
	page.Click("Retry")
	page.Await(browsertest.Text("#consumer .dead"), "")
	state, err := log.ConsumerState(ctx, "refunds")
	require.NoError(t, err)
	require.Equal(t, [2]int{0, 2}, [2]int{state.Dead, state.Failing})
	require.Empty(t, page.Messages())
}
