package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

var noon = time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)

func TestStatusListsWhatHasGoneWrong(t *testing.T) {
	t.Parallel()
	view, later := clitest.WoundedCluster(), noon.Add(time.Minute)
	view.SkippedUsage = []oncelog.SkippedUsage{
		{Meter: "wallet", Reason: oncelog.SkipNoAmount, Position: 4711, At: later},
		{Meter: "wallet", Reason: "new_reason", Position: 17, At: noon},
	}
	view.Nodes[0].Rejections = []oncelog.Rejection{
		{By: "shop", From: "192.0.2.7", Topic: "usage", Reason: "schema", Count: 1200, At: noon},
		{By: "\x1b[2J%s", From: "192.0.2.7", Reason: "not_json", Count: 1, At: noon},
	}
	view.Nodes[2].Rejections = []oncelog.Rejection{{By: "shop", From: "192.0.2.8", Topic: "usage", Reason: "schema", Count: 3, At: later}}
	view.Nodes[2].SlowQueries = []oncelog.SlowQuery{
		{By: "reports", From: "192.0.2.9", Path: "/aggregate", Seconds: 14.2, Running: true, At: later},
		{By: "billing", From: "192.168.100.200", Path: "/meters/{name}/statement", Seconds: 2, At: noon},
	}
	var out strings.Builder
	require.NoError(t, showCluster(&console.Console{Out: &out, Width: 80}, statusOptions{}, view))
	_, lists, _ := strings.Cut(out.String(), "127.0.0.1:8083       7\n")
	require.Equal(t, `
Meters couldn't measure some events. Compare "oncelog get 4711" with the fields
that "oncelog meter" shows.

meter   latest event  time (UTC)  fault
wallet          4711  12:01:00    no amount, so it was free
wallet            17  12:00:00    new_reason

Some events were rejected.

token        from       reason    count  last (UTC)  topic
shop         192.0.2.8  schema    1,203  12:01:00    usage
\u001b[2J%s  192.0.2.7  not_json      1  12:00:00

schema: The payloads don't match their topic's schema, and the sender's response
names the field. "oncelog audit" shows if someone has changed the schema.

Some queries were slow, or their clients read the results slowly. A + after the
seconds marks a query that is still running.

node  token    from             seconds  start (UTC)  path
n3    reports  192.0.2.9        14.2+    12:01:00     /aggregate
n3    billing  192.168.100.200  2.0      12:00:00     /meters/{name}/statement
`, lists)
}

func TestAuditShowsWholeSubjectsAndMissingNodes(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	showAudit(&console.Console{Out: &out, Width: 80}, oncelog.Audit{Missing: []string{"n3"}, Changes: []oncelog.AuditedChange{
		{At: noon, Node: "n2", By: "ci", From: "192.0.2.7", Action: "meter removed", Subject: "wallet"},
		{At: noon, Node: "n1", By: "root", From: "192.0.2.8", Action: "events erased"},
		{At: noon, Node: "n1", By: "ci", From: "192.0.2.7", Action: "schema set", Subject: "a\x1b[2J"},
	}})
	require.Equal(t, `time (UTC)        node  token  from       change
2027-01-04 12:00  n2    ci     192.0.2.7  meter removed: wallet
2027-01-04 12:00  n1    root   192.0.2.8  events erased
2027-01-04 12:00  n1    ci     192.0.2.7  schema set: a\u001b[2J

Changes made through n3 are missing. A node can't list them while it's down, so
search its output for component=audit.
`, out.String())
}
