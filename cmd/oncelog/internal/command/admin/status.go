package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/sample"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/health"
)

var errNoLeader = errors.New("the node that responded knows no leader")

// statusOptions are the flags of status.
type statusOptions struct {
	cli.ClientOptions
	wide, watch bool
}

// NewStatusCommand returns the command "oncelog status".
func NewStatusCommand(c *console.Console) *cobra.Command {
	var o statusOptions
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the cluster's health and its nodes",
		Long: `Show the cluster's health and its nodes.

It also lists what has gone wrong in the last day: conflicts, usage that a meter
couldn't measure, rejected events and slow queries.

The exit status is 1 if the cluster can't store events: it has no leader, no
node responds, or all disks are full.`,
		Example: `  oncelog status
  oncelog status --watch
  oncelog status --output json | jq .failure_tolerance`,
		Args: cli.MaxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.watch {
				return watchStatus(cmd.Context(), c, o)
			}
			return showStatus(cmd.Context(), c, o)
		},
	}
	o.Declare(cmd.Flags())
	cmd.Flags().BoolVar(&o.wide, "wide", false, "show all columns")
	cmd.Flags().BoolVar(&o.watch, "watch", false, "refresh every second")
	return cmd
}

func showStatus(ctx context.Context, c *console.Console, o statusOptions) error {
	return o.Run(ctx, func(ctx context.Context, log *client.Client) error {
		view, err := log.Cluster(ctx)
		if err != nil {
			return err
		}
		if view.Leader == "" {
			view = o.bestView(ctx, view)
		}
		if err := showCluster(c, o, &view); err != nil {
			return err
		}
		switch {
		case view.Leader == "":
			return errNoLeader
		case !slices.ContainsFunc(view.Nodes, func(m oncelog.Member) bool { return takesEvents(&m, view.Nodes) }):
			return errors.New("no node accepts events")
		}
		return nil
	})
}

// bestView asks each node, and returns the response that shows most of the cluster. If some nodes
// were set up from scratch, only the remaining old nodes know what is missing.
func (o *statusOptions) bestView(ctx context.Context, best oncelog.Cluster) oncelog.Cluster {
	const patience = 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	views := make(chan oncelog.Cluster)
	all := o.Targets.URLs()
	for _, target := range all {
		go func() {
			one := o.Targets
			one.List = []string{target}
			var view oncelog.Cluster
			if log, err := one.Open(client.WithoutRetries()); err == nil {
				view, _ = log.Cluster(ctx) // a node that doesn't respond knows nothing
				log.Close()
			}
			views <- view
		}()
	}
	for range all {
		if view := <-views; knowsMore(&view, &best) {
			best = view
		}
	}
	return best
}

// knowsMore reports whether a shows more of the cluster than b. It compares whether there is a
// leader, then the number of voters, then the position in the Raft log.
func knowsMore(a, b *oncelog.Cluster) bool {
	end := func(c *oncelog.Cluster) (last uint64) {
		for _, m := range c.Nodes {
			last = max(last, m.AppliedIndex)
		}
		return last
	}
	return cmp.Or(
		cmp.Compare(min(len(a.Leader), 1), min(len(b.Leader), 1)), // whether it knows a leader
		cmp.Compare(a.Voters, b.Voters),
		cmp.Compare(end(a), end(b)),
	) > 0
}

// watchStatus shows the status every second until ctx ends. It continues if nodes don't respond,
// because that is what an operator watches for.
func watchStatus(ctx context.Context, c *console.Console, o statusOptions) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		// Complete the next picture before the last one is erased.
		var picture bytes.Buffer
		next := *c
		next.Out = &picture
		err := showStatus(ctx, &next, o)
		if ctx.Err() != nil {
			return nil
		}
		c.Clear()
		if _, err := c.Out.Write(picture.Bytes()); err != nil {
			return err
		}
		if errors.As(err, new(cli.UsageError)) {
			return err
		}
		if err != nil {
			c.Print("%v", err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

func showCluster(c *console.Console, o statusOptions, view *oncelog.Cluster) error {
	if o.Output == cli.OutputJSON {
		return c.PrintJSON(wire.Encode(view))
	}
	sentence, advice := c.Wrap(view.Health.Text), c.Wrap(view.Health.Advice)
	if view.Health.Tone != oncelog.Good {
		sentence = string(c.Paint(console.Orange, sentence))
	}
	c.Print("%s\n%s\n", sentence, advice)
	if o.wide {
		c = c.Unlimited()
	}
	absent, present := health.Absent(view)
	if o.wide || len(absent) <= maxAbsentRows {
		showNodes(c, view, view.Nodes, o.wide)
	} else {
		showNodes(c, view, present, false)
		c.Print("Add --wide to list the %d nodes without a vote that don't respond.", len(absent))
	}
	showTestClock(c, present)
	showDisks(c, present)
	showBackupStatus(c, view)
	showAbsentFields(c, present)
	showAbsentColumns(c, present)
	showMemoryWarnings(c, present)
	showKeyWarning(c, view.Nodes)
	showConflicts(c, view.Nodes)
	showSkippedUsage(c, view.SkippedUsage)
	showRejections(c, view.Nodes)
	showSlowQueries(c, view.Nodes)
	if len(view.LostChanges) > 0 {
		c.Print("")
		showLostChanges(c, view.LostChanges)
	}
	return nil
}

// maxAbsentRows keeps the replicas that deployments have replaced from hiding those that run.
const maxAbsentRows = 3

// showNodes prints the table of some of a cluster's nodes.
func showNodes(c *console.Console, view *oncelog.Cluster, nodes []oncelog.Member, wide bool) {
	header := []any{"node", "role", "state", "API", "entry"}
	secured := slices.ContainsFunc(nodes, func(m oncelog.Member) bool { return len(m.Secrets) > 0 })
	indexing := slices.ContainsFunc(nodes, func(m oncelog.Member) bool { return m.Index != nil })
	if indexing {
		header = append(header, "index")
	}
	if secured {
		header = append(header, "secret")
	}
	if wide {
		header = append(header, "behind", "raft", "gossip", "disk free", "version", "id")
	}
	t := c.NewTable(header...)
	for _, m := range votersFirst(nodes) {
		name := any(m.Name)
		if m.Role == oncelog.Leader {
			name = c.Paint(console.Blue, m.Name)
		}
		row := []any{name, m.RoleText(), stateOf(&m, view), m.HTTPAddr, console.Number(m.AppliedIndex)}
		if indexing {
			row = append(row, indexProgress(m.Index, m.Columns))
		}
		if secured {
			row = append(row, strings.Join(m.Secrets, " "))
		}
		if wide {
			free := english.Size(m.DiskFree)
			row = append(row, console.Number(m.Lag), m.RaftAddr, m.GossipAddr, free, m.Version, m.ID)
		}
		t.AppendRow(row)
	}
	t.Render()
}

// votersFirst moves the stand-bys and the non-voting members to the end. A node that is joining stays next to the
// dead node that it may replace.
func votersFirst(nodes []oncelog.Member) []oncelog.Member {
	var first, last []oncelog.Member
	for _, m := range nodes {
		if m.Role == oncelog.Nonvoter && (m.StandBy || m.NonVoting) {
			last = append(last, m)
		} else {
			first = append(first, m)
		}
	}
	return append(first, last...)
}

func showTestClock(c *console.Console, nodes []oncelog.Member) {
	var latest time.Time
	for _, m := range nodes {
		if m.TestClock && m.Clock.After(latest) {
			latest = m.Clock
		}
	}
	if !latest.IsZero() {
		c.Print("\nThis cluster runs on a test clock, which shows %s UTC.", latest.UTC().Format(time.DateTime))
	}
}

// showDisks prints a table of its own, because the first one has no room for more columns.
func showDisks(c *console.Console, nodes []oncelog.Member) {
	if !slices.ContainsFunc(nodes, func(m oncelog.Member) bool { return m.StoreBytes > 0 }) {
		return // no node has reported it yet
	}
	size := func(bytes uint64) string {
		if bytes == 0 {
			return "unknown"
		}
		return english.Size(bytes)
	}
	c.Print("")
	header := []any{"disk of", "store", "free"}
	hasZones := slices.ContainsFunc(nodes, func(m oncelog.Member) bool { return m.FailureZone != "" })
	if hasZones {
		header = append(header, "zone")
	}
	if slices.ContainsFunc(nodes, func(m oncelog.Member) bool { return m.Columns != nil }) {
		header = append(header, "columns")
	}
	t := c.NewTable(header...)
	for _, m := range nodes {
		if m.Status == oncelog.Left || !answers(&m, nodes) {
			continue
		}
		row := []any{m.Name, size(m.StoreBytes), size(m.DiskFree)}
		if hasZones {
			row = append(row, m.FailureZone)
		}
		if m.Columns != nil {
			row = append(row, percent(m.Columns.Share()))
		}
		t.AppendRow(row)
	}
	t.Render()
	for _, m := range nodes {
		if m.CopyLacksBytes > 0 && answers(&m, nodes) {
			c.Print("\n%s", c.Wrap(fmt.Sprintf("%s has no room for a full copy, which it needs if it falls far behind. "+
				"Add at least %s to its disk.", m.Name, size(max(m.CopyLacksBytes, 1<<20)))))
		}
	}
}

// copyState is no longer than the other states.
func copyState(s *oncelog.CopyStatus) string {
	switch s.Stage {
	case oncelog.CopyNoRoom:
		return "needs room"
	case oncelog.CopyVerifying:
		return fmt.Sprintf("verify %d%%", int(100*s.Done))
	default:
		return fmt.Sprintf("copy %d%%", int(100*s.Done))
	}
}

// indexProgress returns how much of the log a node's index covers.
func indexProgress(x *oncelog.IndexStatus, columns *oncelog.ColumnStatus) string {
	switch {
	case x == nil:
		return ""
	case len(x.Absent) > 0 && len(x.Absent) == len(x.Fields):
		return "empty"
	case columns != nil: // Both are built together, newest events first, so x.Through only moves at the end.
		return percent(columns.Share())
	case x.Behind == 0:
		return "100%"
	}
	indexed := x.Through + 1 - x.From
	return percent(float64(indexed) / float64(indexed+x.Behind))
}

// percent rounds to the nearest number, so in a large log, the newest events that aren't covered yet don't show.
func percent(share float64) string { return fmt.Sprintf("%.0f%%", 100*share) }

// showAbsentFields names the indexed fields that no recent event has.
func showAbsentFields(c *console.Console, nodes []oncelog.Member) {
	var absent []string
	for _, m := range nodes {
		if m.Index != nil {
			absent = append(absent, m.Index.Absent...)
		}
	}
	slices.Sort(absent)
	for _, field := range slices.Compact(absent) {
		c.Print("\n%s", c.Wrap(fmt.Sprintf(`No recent event has the indexed field %q. Check the setting "index".`, field)))
	}
}

// showAbsentColumns names the fields of the setting "columns" that no recent event has.
func showAbsentColumns(c *console.Console, nodes []oncelog.Member) {
	var absent []string
	for _, m := range nodes {
		// A local cluster has the sample's columns by default, even if nobody publishes the sample.
		if m.Columns != nil && !slices.Equal(m.Columns.Fields, sample.Fields()) {
			for _, field := range m.Columns.Absent {
				absent = append(absent, strconv.Quote(field))
			}
		}
	}
	if len(absent) == 0 {
		return
	}
	slices.Sort(absent)
	fields := strings.Join(slices.Compact(absent), " or ")
	c.Print("\n%s", c.Wrap(fmt.Sprintf(`No recent event has the field %s. Check the setting "columns".`, fields)))
}

// showKeyWarning explains why keys outlive their rule.
func showKeyWarning(c *console.Console, nodes []oncelog.Member) {
	for _, m := range nodes {
		if m.KeyWarning != "" && m.Role == oncelog.Leader {
			c.Print("\n%s", c.Wrap("Keys are overdue: "+m.KeyWarning+"."))
		}
	}
}

// showMemoryWarnings names the nodes that a lack of memory slows down.
func showMemoryWarnings(c *console.Console, nodes []oncelog.Member) {
	for _, m := range nodes {
		if m.MemoryWarning != "" {
			c.Print("\n%s", c.Wrap(fmt.Sprintf("%s is short of memory: %s.", m.Name, m.MemoryWarning)))
		}
	}
}

// stateOf describes the state of one of a cluster's nodes.
func stateOf(m *oncelog.Member, view *oncelog.Cluster) string {
	switch {
	case m.Status == oncelog.Left:
		return "has left"
	case hasBrokenLink(m.Name, view.BrokenLinks):
		return "broken link"
	case !answers(m, view.Nodes):
		return "no response"
	case m.DiskLow:
		return "disk full"
	case view.Leader == "": // nodes that are out of reach may be far ahead
		return "no leader"
	case m.Copy != nil:
		return copyState(m.Copy)
	case m.Slow != nil && m.Slow.Cause != oncelog.SlowDistance: // distance isn't a fault, and may be permanent
		return slowState(m.Slow.Cause)
	case !m.Level:
		return "catching up"
	}
	return "up to date"
}

// hasBrokenLink reports whether a node may be the cause of a broken link. If the other end has more broken links, the
// fault is probably there.
func hasBrokenLink(name string, links []oncelog.BrokenLink) bool {
	count := make(map[string]int)
	for _, l := range links {
		count[l.Nodes[0]]++
		count[l.Nodes[1]]++
	}
	return slices.ContainsFunc(links, func(l oncelog.BrokenLink) bool {
		return l.Joins(name) && count[name] == max(count[l.Nodes[0]], count[l.Nodes[1]])
	})
}

func slowState(cause oncelog.SlowCause) string {
	switch cause {
	case oncelog.SlowDisk:
		return "slow disk"
	case oncelog.SlowCPU:
		return "slow CPU"
	default:
		return "slow links"
	}
}

// answers reports whether a node has responded as recently as any other.
func answers(m *oncelog.Member, all []oncelog.Member) bool {
	return !slices.ContainsFunc(all, func(other oncelog.Member) bool { return other.SeenAt.After(m.SeenAt) })
}

// takesEvents reports whether clients can publish through a node while there is a leader.
func takesEvents(m *oncelog.Member, all []oncelog.Member) bool {
	return m.Status != oncelog.Left && answers(m, all) && !m.DiskLow && m.Problem == ""
}

// showBackupStatus leaves out problems, which are part of the cluster's health.
func showBackupStatus(c *console.Console, view *oncelog.Cluster) {
	b := view.Backup
	if b == nil {
		return
	}
	if view.ID == "" {
		c.Print("\n%s", c.Wrap(fmt.Sprintf("Backup to %s: starts when there is a cluster. If all nodes have lost their data, "+
			`run "oncelog backup restore" for the first one.`, b.Place)))
		return
	}
	progress := fmt.Sprintf("copied through position %s", console.Number(b.CopiedThrough))
	if b.CopiedEntry == 0 {
		progress = "this log is not copied yet"
	}
	if b.LagSeconds > 0 {
		progress += fmt.Sprintf(", %s behind", time.Duration(math.Ceil(b.LagSeconds))*time.Second)
	}
	text := fmt.Sprintf("Backup to %s: %s.", b.Place, progress)
	if b.CopiedEntry == 0 {
		text += " New changes are only safe once its first full backup is complete."
	}
	if !b.VerifiedAt.IsZero() {
		text += fmt.Sprintf(" Last verified at %s.", b.VerifiedAt.UTC().Format(time.RFC3339))
	}
	c.Print("\n%s", c.Wrap(text))
}
