package acceptance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
)

// One bad event holds up the events of another customer in the same lane. The headline, which the
// web page shows too, and both views of the consumer say so until someone skips the event.
func TestAStuckConsumerIsNamedEverywhere(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	n, err := node.New(node.Config{
		Name: "n1", DataDir: t.TempDir(), HTTPAddr: "127.0.0.1:0", RaftAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		Logger: slog.New(slog.DiscardHandler),
		Clock:  func() time.Time { return time.Now().Add(-10 * time.Minute) }, // when the event fails
	})
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- n.Run(ctx) }()
	defer func() {
		stop()
		require.NoError(t, <-ended)
	}()
	url := "http://" + n.Addr()
	target := "--targets=" + url

	lines := `{"id":0,"customer":"acme"}`
	for id := 1; id <= 150; id++ {
		lines += fmt.Sprintf("\n"+`{"id":%d,"customer":"globex"}`, id)
	}
	good(t, lines, "publish", target, "--topic", "order", "--event-id-from", "/id", "--timestamp", "2026-01-01")
	log, err := client.New([]string{url})
	require.NoError(t, err)
	defer log.Close()
	billing, err := log.Consumer(t.Context(), "billing", oncelog.ConsumerSettings{Key: "/payload/customer", Lanes: 1})
	require.NoError(t, err)
	working, stopWork := context.WithCancel(t.Context())
	worked := make(chan error)
	go func() {
		worked <- billing.Run(working, func(context.Context, client.Delivery) error {
			return oncelog.RetryAfter(errors.New("no such account"), time.Hour)
		})
	}()
	status := await(t, cli.ExitGood, "150 events are held up", "status", target)
	stopWork()
	require.NoError(t, <-worked)

	headline, _, _ := strings.Cut(status, "\n")
	require.Contains(t, headline, "The consumer billing is stuck.")
	require.Contains(t, status, `Event 1 has been failing for minutes, and 150 events are held up: "oncelog consumers show billing" shows why.`)
	const stuck = "billing is stuck: event 1 has been failing for minutes, with 150 events held up"
	require.Contains(t, good(t, "", "consumers", target), stuck)
	shown := good(t, "", "consumers", "show", "billing", target)
	require.Contains(t, shown, stuck)
	require.Regexp(t, `\n 1 +1  in \w+ +150 +no such account\n`, shown)

	good(t, "", "consumers", "dead", "remove", "billing", "1", target)
	require.NotContains(t, good(t, "", "status", target), "stuck")
}
