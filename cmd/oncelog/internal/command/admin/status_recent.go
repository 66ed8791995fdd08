package admin

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

// timeOfDay needs no date, because nodes only list the last day.
func timeOfDay(t time.Time) string { return t.UTC().Format(time.TimeOnly) }

// skipTexts explains what each reason means for a bill.
var skipTexts = map[oncelog.SkipReason]string{
	oncelog.SkipNoAmount: "no amount, so it was free",
	oncelog.SkipNoGroup:  "no group, so it was counted under null",
	oncelog.SkipOverlong: "group too long, so it was left out",
}

// showSkippedUsage lists the latest events that meters couldn't measure.
func showSkippedUsage(c *console.Console, skipped []oncelog.SkippedUsage) {
	if len(skipped) == 0 {
		return
	}
	c.Print("\n%s\n", c.Wrap(fmt.Sprintf(`Meters couldn't measure some events. Compare "oncelog get %d" with the fields `+
		`that "oncelog meter" shows.`, skipped[0].Position)))
	t := c.NewTable("meter", "latest event", "time (UTC)", "fault")
	for _, s := range skipped {
		t.AppendRow([]any{s.Meter, s.Position, timeOfDay(s.At), cmp.Or(skipTexts[s.Reason], string(s.Reason))})
	}
	t.Render()
}

// rejectionHints explains the reasons that have a remedy on the cluster's side.
var rejectionHints = map[string]string{
	oncelog.FailedSchema: `The payloads don't match their topic's schema, and the sender's response names the field. ` +
		`"oncelog audit" shows if someone has changed the schema.`,
	oncelog.FailedLimits: `The events have a limit on a missing meter, or lack that meter's amount or group. The sender's ` +
		`response names the cause. "oncelog audit" shows if someone has removed or changed a meter.`,
	oncelog.FailedGrant: `A balance couldn't count the grants. The sender's response names the fault.`,
	oncelog.FailedUsage: `A meter couldn't count the events, or they would have created credit. The sender's response names the fault.`,
	"invalid_event":     `A field of the event is missing or invalid. The sender's response names it.`,
	"rate_limited":      `The token has reached its rate, which "oncelog token list" shows. Clients retry later.`,
	"queue_full":        `A node had more events than it could store in time. Clients retry later.`,
	"forbidden":         `The token lacks the right or the topic. "oncelog token list" shows what it has.`,
	"unauthenticated":   `The token or the webhook's signature is missing, wrong, expired or revoked.`,
}

// showRejections lists whose events the nodes have rejected.
func showRejections(c *console.Console, nodes []oncelog.Member) {
	sums := rejectionsOf(nodes)
	if len(sums) == 0 {
		return
	}
	c.Print("\nSome events were rejected.\n")
	t := c.NewTable("token", "from", "reason", "count", "last (UTC)", "topic")
	var reasons []string
	for _, r := range sums {
		t.AppendRow([]any{r.By, r.From, r.Reason, console.Number(r.Count), timeOfDay(r.At), r.Topic})
		if rejectionHints[r.Reason] != "" && !slices.Contains(reasons, r.Reason) {
			reasons = append(reasons, r.Reason)
		}
	}
	t.Render()
	if len(reasons) > 0 {
		c.Print("")
	}
	for _, reason := range reasons {
		c.Print("%s", c.Wrap(reason+": "+rejectionHints[reason]))
	}
}

// rejectionsOf adds up the rejections of all nodes by token, topic and reason. The latest comes first.
func rejectionsOf(nodes []oncelog.Member) (sums []oncelog.Rejection) {
	var all []oncelog.Rejection
	for _, m := range nodes {
		all = append(all, m.Rejections...)
	}
	slices.SortStableFunc(all, func(a, b oncelog.Rejection) int { return b.At.Compare(a.At) })
	for _, r := range all {
		i := slices.IndexFunc(sums, func(s oncelog.Rejection) bool { return s.By == r.By && s.Topic == r.Topic && s.Reason == r.Reason })
		if i < 0 {
			sums = append(sums, r)
			continue
		}
		sums[i].Count += r.Count
	}
	return sums
}

// showSlowQueries lists each node's slow queries, in the node's order.
func showSlowQueries(c *console.Console, nodes []oncelog.Member) {
	if !slices.ContainsFunc(nodes, func(m oncelog.Member) bool { return len(m.SlowQueries) > 0 }) {
		return
	}
	c.Print("\n%s\n", c.Wrap("Some queries were slow, or their clients read the results slowly. "+
		"A + after the seconds marks a query that is still running."))
	t := c.NewTable("node", "token", "from", "seconds", "start (UTC)", "path")
	for _, m := range nodes {
		for _, q := range m.SlowQueries {
			seconds := fmt.Sprintf("%.1f", q.Seconds)
			if q.Running {
				seconds += "+"
			}
			t.AppendRow([]any{m.Name, q.By, q.From, seconds, timeOfDay(q.At), q.Path})
		}
	}
	t.Render()
}
