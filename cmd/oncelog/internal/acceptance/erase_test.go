package acceptance

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
)

// publishSignups publishes events whose user.id is 1, 2, 3, 1 and so on.
func publishSignups(t *testing.T, log *client.Client, n int) {
	t.Helper()
	events := make([]oncelog.Event, n)
	for i := range events {
		events[i] = oncelog.Event{Topic: "signup", EventID: fmt.Sprint(i), Source: "test", Timestamp: time.Unix(1, 0), Payload: fmt.Appendf(nil, `{"user":{"id":%d}}`, i%3+1)}
	}
	_, err := log.PublishBatch(t.Context(), events)
	require.NoError(t, err)
}

func TestEraseCommand(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	address := node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	log, err := client.New([]string{address})
	require.NoError(t, err)
	defer log.Close()
	target := "--targets=" + address
	publishSignups(t, log, 6)
	for _, args := range [][]string{
		{},
		{""},
		{"0"},
		{"--topic="},
		{"--topic=,"},
		{"--topic=signup", "--where="},
		{"--where=user.id="},
		{"--where=user.id!="},
		{"--where=user.id~"},
		{"--where=user.id>="},
		{"--search="},
		{"--search= "},
		{"--search=1", "--search="},
		{"--source="},
		{"--since="},
		{"--after=0"},
		{"--before=0"},
		{"--where=user.id=="},
		{`--where=user.id=""`},
		{`--where=user.id!=""`},
		{"--where=/payload/a~1b!="},
		{"--zone=UTC"},
		{"--wait"},
		{"1", "--topic=signup"},
		{"--expired", "--topic=signup"},
		{"1", "--log="},
		{"1", "--reason", strings.Repeat("x", 256)},
	} {
		require.Equal(t, cli.ExitUsage, do(t, "", append([]string{"erase", "--yes", target}, args...)...).status, "%q", args)
	}
	r := do(t, "y\n", "erase", "1", target)
	require.Equal(t, cli.ExitUsage, r.status)
	require.Contains(t, r.err, "add --yes")
	require.Contains(t, do(t, "", "erase", "1", "7", "--yes", target).err, "there is no event 7")
	require.Equal(t, cli.ExitFailed, do(t, "", "erase", "1", "--yes", "--log=c80b05c2-971a-42cf-a8b3-a7119553e87b", target).status)
	require.Regexp(t, `(?s)\n +2 +signup.*\n +5 +signup.*would erase 2 events`, good(t, "", "erase", "--where=user.id=2", "--dry-run", "--yes", target))
	require.Contains(t, good(t, "", "erase", "--where=user.id", "--where=!name", "--dry-run", target), "would erase 6 events")
	all, err := log.Erasures(t.Context())
	require.NoError(t, err)
	require.Empty(t, all.Recent, "nothing was sent so far")
	require.Equal(t, "No events were erased.\n", good(t, "", "erasures", target))

	require.JSONEq(t, `{"erased":2,"pending":[]}`, good(t, "", "erase", "--topic=signup", "--where=user.id=2", "--reason=ticket 4711", "--yes", "--wait", "--json", target))
	all, err = log.Erasures(t.Context())
	require.NoError(t, err)
	require.Empty(t, all.Pending)
	require.Equal(t, "ticket 4711", all.Recent[0].Reason)
	require.Regexp(t, `Z +2 +\(none\) +ticket 4711\nErased in total: 2 events. No node's files contain erased events.\n$`,
		good(t, "", "erasures", target))
	require.Contains(t, good(t, "", "erasures", "--output=json", target), `"ticket 4711"`)
	node.err.Find(t, `events erased.*audit.*erased=2.*ticket 4711`)
	require.WithinDuration(t, time.Now(), all.Recent[0].At, time.Hour)
	require.Contains(t, do(t, "", "get", "2", target).err, "event 2 was erased")
	require.Regexp(t, `(?s)already erased.*erased 1 event\n`, good(t, "", "erase", "2", "1", "1", "--yes", target))
	require.Equal(t, "erased 0 events\n", good(t, "", "erase", "--where=user.id=2", target))
	good(t, "", "erase", "--expired", "--yes", target)

	retry := []string{"publish", "--topic=note", "--event-id=n1", target, "{}"}
	good(t, "", retry...)
	good(t, "", "erase", "--topic=note", "--yes", target)
	require.Contains(t, good(t, "", retry...), "duplicate, erased")
	require.Contains(t, good(t, "", append(retry, "--output=json")...), `"conflict":false,"erased":true`)
}

func TestEraseSendsManyPositionsInSeveralRequests(t *testing.T) {
	t.Parallel()
	address, log := startNode(t)
	publishSignups(t, log, oncelog.MaxErasureIDs+2)
	r := do(t, "", "erase", "--after=1", "--yes", "--targets="+address)
	require.Contains(t, r.out, "erased 10,001 events", r.err)
	require.Contains(t, r.err, "and 9,981 more")
	stats, err := log.Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	require.EqualValues(t, 1, stats.Retained)
}

func TestRetentionDryRun(t *testing.T) {
	t.Parallel()
	address, log := startNode(t)
	try := func(args ...string) string {
		return good(t, "", append([]string{"retention", "set", "--dry-run", "--json", "--targets=" + address}, args...)...)
	}
	const none = `{"dry_run":true,"topics":[]}`
	publishSignups(t, log, 10)
	require.JSONEq(t, `{"dry_run":true,"topics":[{"topic":"signup","retained":10,"would_remove":6}]}`, try("--max-events=4"))
	require.JSONEq(t, none, try("--max-age=1d", "--max-bytes=1GB"))
	require.JSONEq(t, none, try("other", "--max-events=4"))
	await(t, cli.ExitGood, `signup +10 +10`, "retention", "set", "signup", "--max-age=1s", "--dry-run", "--targets="+address)
	rules, err := log.Retention(t.Context())
	require.NoError(t, err)
	require.Empty(t, rules)

	require.NoError(t, log.SetRetention(t.Context(), oncelog.RetentionRule{Topic: "signup", MaxEvents: 100}))
	require.JSONEq(t, none, try("--max-events=4"), "the topic has a rule of its own")
}
