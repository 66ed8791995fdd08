// Package health sums up the state of a cluster in words, for the web page and the command line.
package health

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/english"
)

// Of returns the health of the cluster in a frame. A node counts as silent if it hasn't
// responded since the previous frame.
func Of(f *oncelog.Frame) oncelog.Health {
	// What an absent member has last reported, such as its secrets, no longer matters.
	present := *f
	absent, others := Absent(&f.Cluster)
	present.Cluster.Nodes = others
	return withAbsent(healthOf(&present), absent)
}

// healthOf returns the health of a cluster that has no absent members.
func healthOf(f *oncelog.Frame) oncelog.Health {
	h := healthOfDisks(f)
	h = withSlowNodes(h, f)
	h = withCopies(h, f)
	h = withWaitingRewrites(h, f)
	problems := ""
	for _, m := range f.Cluster.Nodes {
		if m.Problem == "" {
			continue
		}
		problem := fmt.Sprintf("%s: %s.", m.Name, m.Problem)
		if m.Name == f.Cluster.Leader { // the other nodes report the same problem
			h = oncelog.Health{Tone: oncelog.Bad, Text: fmt.Sprintf("%s, %s leads, no events are accepted.", nodesThatRun(f), m.Name)}
			problems = problem
			break
		}
		problems = sentences(problems, problem)
	}
	problems = sentences(problems, adviceForSecrets(f), adviceForGossip(f), adviceForRaftPort(f), adviceForClocks(f),
		adviceForMaxVoters(f), adviceForZones(f))
	if h.Tone == oncelog.Good && problems != "" {
		h.Tone = oncelog.Care
	}
	h.Advice = sentences(problems, h.Advice)
	if f.Cluster.SecondLog != "" {
		h.Tone = oncelog.Bad
		h.Text = "Two logs accept events that should be in one. " + h.Text
		h.Advice = sentences("Another log: "+f.Cluster.SecondLog+".", h.Advice)
	}
	if f.Cluster.RestingRules > 0 && h.Tone != oncelog.Bad {
		h.Tone = oncelog.Care
		h.Advice += fmt.Sprintf(` This log was restored from a backup, `+
			`and nothing is removed by its %s until you run "oncelog retention confirm".`,
			english.Count(f.Cluster.RestingRules, "retention rule"))
	}
	h.Advice += endings(f)
	h = withBackup(h, f.Cluster.Backup)
	h = withLostChanges(h, f.Cluster.LostChanges)
	h = withDeadLetters(h, f.Consumers)
	return withConsumers(h, f.Consumers)
}

// withBackup adds what is wrong with the backups. A warning doesn't change the tone.
func withBackup(h oncelog.Health, b *oncelog.BackupStatus) oncelog.Health {
	if b == nil {
		return h
	}
	if b.Warning != "" {
		h.Advice = sentences(h.Advice, "Check the backups ("+b.Warning+").")
	}
	if b.Problem == "" {
		return h
	}
	h.Text = sentences(h.Text, "The backup is failing.")
	problem := fmt.Sprintf("Copying to %s doesn't work (%s).", b.Place, b.Problem)
	if h.Tone == oncelog.Bad {
		return oncelog.Health{Tone: oncelog.Bad, Text: h.Text, Advice: sentences(h.Advice, problem)}
	}
	return oncelog.Health{Tone: oncelog.Care, Text: h.Text, Advice: sentences(problem, h.Advice)}
}

// withLostChanges adds that a person must repeat changes. Until then, an erased event may be readable
// or a revoked token valid.
func withLostChanges(h oncelog.Health, lost []oncelog.LostChange) oncelog.Health {
	if len(lost) == 0 {
		return h
	}
	const advice = `The log that continues lacks what people have changed in a related log. ` +
		`Repeat the changes that "oncelog status" lists, and then run "oncelog dismiss".`
	return oncelog.Health{
		Tone: oncelog.Bad, Text: sentences(h.Text, english.Count(len(lost), "change")+" must be repeated."), Advice: sentences(h.Advice, advice),
	}
}

// sentences joins the sentences that aren't empty.
func sentences(all ...string) string {
	return strings.Join(slices.DeleteFunc(all, func(s string) bool { return s == "" }), " ")
}

func hasNoProblem(m oncelog.Member) bool { return m.Problem == "" }

// silentOf returns the voters that don't respond.
func silentOf(f *oncelog.Frame) []oncelog.Member {
	silent, _ := partition(f.Cluster.Nodes, func(m oncelog.Member) bool { return m.Role != oncelog.Nonvoter && m.SeenAt.Before(f.At) })
	return silent
}

// healthOfDisks returns the health of the voters, and names the nodes whose disks are nearly full.
func healthOfDisks(f *oncelog.Frame) oncelog.Health {
	c := &f.Cluster
	running, _ := partition(c.Nodes, func(m oncelog.Member) bool { return m.Status != oncelog.Left && !m.SeenAt.Before(f.At) })
	full, withSpace := partition(running, func(m oncelog.Member) bool { return m.DiskLow })
	h := healthOfVoters(f, len(withSpace))
	silent := silentOf(f)
	switch {
	case len(full) == 0 || h.Tone == oncelog.Bad:
	case len(withSpace) == 0:
		return oncelog.Health{
			Tone: oncelog.Bad,
			Text: fmt.Sprintf("%s, %s leads, the disks are nearly full, nothing can be stored.", nodesThatRun(f), c.Leader),
			Advice: sentences(`What is stored is safe and can be read.`,
				`Make room: "oncelog retention" removes old events, but a meter's --keep needs free space.`,
				adviceForSilent(f, silent)),
		}
	case len(silent) > 0 && c.FailureTolerance == 0:
		// A node stops when its disk is full, and the cluster needs every node that is still
		// running.
		h.Tone = oncelog.Care
		advice := fmt.Sprintf("The disk of %s is nearly full. Free some space there: if it fills up, writes stop.",
			names(full))
		h.Advice = sentences(h.Advice, advice)
	default:
		h.Tone = oncelog.Care
		h.Advice = fmt.Sprintf("No events are accepted by %s: the disk is nearly full. Free some space there. %s",
			names(full), h.Advice)
	}
	return h
}

// nodesThatRun returns how many voters respond, such as "2 of 3 nodes".
func nodesThatRun(f *oncelog.Frame) string { return countNodes(&f.Cluster, len(silentOf(f))) }

// healthOfVoters returns the health of the cluster, apart from full disks. takers is how many nodes
// have room for events: when the last of them fails, writes stop, even if there's still a majority.
func healthOfVoters(f *oncelog.Frame, takers int) oncelog.Health {
	c := &f.Cluster
	silent := silentOf(f)
	isBehind := func(m oncelog.Member) bool { return m.Role != oncelog.Nonvoter && !m.SeenAt.Before(f.At) && !m.Level }
	behind, _ := partition(c.Nodes, isBehind)
	nodes := nodesThatRun(f)
	isAlone := c.Voters == 1 && !slices.ContainsFunc(c.Nodes, isOptional)
	switch {
	case c.Voters == 0:
		return oncelog.Health{Tone: oncelog.Bad, Text: "This node is not in a cluster yet.", Advice: adviceForNew(f)}
	case len(c.BrokenLinks) > 0 && !f.Differ:
		return healthOfLinks(f)
	case c.Leader == "" && 2*len(silent) >= c.Voters:
		// This node can't tell whether the other nodes are down or just unreachable.
		return oncelog.Health{
			Tone: oncelog.Bad, Text: nodes + ", no leader in reach, this node can't store events.", Advice: adviceWithoutLeader(f, silent),
		}
	case c.Leader == "":
		return oncelog.Health{
			Tone: oncelog.Bad, Text: nodes + ", no leader, nothing can be stored.", Advice: adviceWithoutLeader(f, silent),
		}
	case f.Differ:
		return oncelog.Health{
			Tone:   oncelog.Bad,
			Text:   fmt.Sprintf("%s, %s leads, the copies are not identical.", nodes, c.Leader),
			Advice: `Run "oncelog verify", and stop the node that is alone with its digest.`,
		}
	case isAlone && c.Backup != nil && c.Backup.CopiedEntry > 0:
		return oncelog.Health{
			Tone: oncelog.Good, Text: fmt.Sprintf("1 node, %s leads, the only other copy is the backup.", c.Leader), Advice: adviceForFew(f),
		}
	case isAlone:
		return oncelog.Health{
			Tone: oncelog.Good, Text: fmt.Sprintf("1 node, %s leads, there is no copy.", c.Leader), Advice: adviceForFew(f),
		}
	}
	nodes += fmt.Sprintf(", %s leads, ", c.Leader)
	tolerance := max(0, min(c.FailureTolerance, takers-1))
	switch {
	case len(silent) > 0:
		tone, survives := survival(tolerance, "more failure")
		return oncelog.Health{Tone: tone, Text: nodes + survives, Advice: adviceForSilent(f, silent)}
	case len(behind) > 0:
		tone, _ := survival(tolerance, "failure")
		return oncelog.Health{
			Tone:   tone,
			Text:   nodes + names(behind) + plural(behind, " is", " are") + " catching up.",
			Advice: lagOf(behind) + " to go.",
		}
	}
	tone, survives := survival(tolerance, "failure")
	if c.Voters < minVoters {
		return oncelog.Health{Tone: tone, Text: nodes + survives, Advice: adviceForFew(f)}
	}
	return oncelog.Health{Tone: tone, Text: nodes + survives, Advice: proof(f)}
}

// survival describes how many more failures the cluster survives.
func survival(tolerance int, noun string) (oncelog.Tone, string) {
	if tolerance == 0 {
		return oncelog.Care, "one more failure stops writes."
	}
	return oncelog.Good, fmt.Sprintf("the cluster survives %s.", english.Count(tolerance, noun))
}

// adviceForNew is for a node that isn't in a cluster yet. It names the nodes that are.
func adviceForNew(f *oncelog.Frame) string {
	founded, _ := partition(f.Cluster.Nodes, func(m oncelog.Member) bool { return m.AppliedIndex > 0 })
	if len(founded) == 0 {
		return "It waits for the other nodes. Its output lists them."
	}
	return fmt.Sprintf("It waits for the cluster of %s. To see what that cluster needs: oncelog status --targets %s",
		names(founded), founded[0].HTTPAddr)
}

// adviceForFew explains how to add nodes to a cluster of one or two. That's the size of a cluster
// that was just restored from a backup, or recovered after the other nodes were lost.
func adviceForFew(f *oncelog.Frame) string {
	if slices.ContainsFunc(f.Cluster.Nodes, func(m oncelog.Member) bool { return m.TestClock }) {
		return "" // it can have neither backups nor more nodes
	}
	if f.Stats.Unique == 0 && f.Cluster.Backup == nil {
		return "To keep a copy in a bucket, set backup-to."
	}
	joining, _ := partition(f.Cluster.Nodes, func(m oncelog.Member) bool {
		return m.Role == oncelog.Nonvoter && !m.NonVoting && m.Status != oncelog.Left && !m.SeenAt.Before(f.At)
	})
	missing := minVoters - f.Cluster.Voters - len(joining)
	if missing <= 0 {
		return fmt.Sprintf("The cluster will survive a failure once %s can vote.", names(joining))
	}
	join := "HOST:7946"
	for _, m := range f.Cluster.Nodes {
		if m.Name == f.Cluster.Leader && m.GossipAddr != "" {
			join = m.GossipAddr
		}
	}
	return fmt.Sprintf("To survive a failure, the cluster needs three nodes. "+
		"Start %s, each with its own name, an empty directory and --join %s.",
		english.Count(missing, "more node"), join)
}

// adviceWithoutLeader names the silent voters that could restore the majority.
func adviceWithoutLeader(f *oncelog.Frame, silent []oncelog.Member) string {
	voters := f.Cluster.Voters
	missing := voters/2 + 1 - (voters - len(silent))
	replaced, others := partition(silent, func(m oncelog.Member) bool { return isReplaced(f, m) })
	_, others = partition(others, func(m oncelog.Member) bool { return isLockedOut(f, m) })
	if ready, _ := partition(others, hasNoProblem); missing <= len(ready) {
		others = ready
	}
	switch {
	case missing <= 0:
		return sentences("What is stored is safe. The nodes are choosing a leader.", adviceForOutdatedVoters(f, "If that takes long,"))
	case missing > len(others) && len(replaced) == 0:
		return "What is stored is safe."
	case missing > len(others):
		return fmt.Sprintf("What is stored is safe. %s %s started with an empty directory: "+
			"start %s again with the old one. If that is lost, follow docs/recovery.md, \"A lost majority\".",
			names(replaced), plural(replaced, "was", "were"), plural(replaced, "it", "them"))
	}
	noun := "more node"
	if f.Cluster.MaxVoters > 0 {
		noun = "more voter"
	}
	advice := fmt.Sprintf("What is stored is safe. %s %s respond. %s: %s will do. %s",
		names(others), plural(others, "doesn't", "don't"),
		ifStopped(others), english.Count(missing, noun), ifRunning(others))
	if len(others) > voters/2 {
		advice += ": they may be storing events without this node"
	}
	return sentences(advice+".", adviceForLostVotes(f))
}

// ifStopped and ifRunning return the advice for both causes of silence. A node that is frozen or cut off
// looks like a stopped node.
func ifStopped(silent []oncelog.Member) string {
	return plural(silent, "If it has stopped, start it", "If they have stopped, start them")
}

func ifRunning(silent []oncelog.Member) string {
	return "Otherwise, check " + plural(silent, "its machine", "their machines") + " and the network"
}

// adviceForSilent explains why nodes are silent or since when, and what to do about it. It leaves
// out nodes that have a problem or another secret, because Of explains those.
func adviceForSilent(f *oncelog.Frame, silent []oncelog.Member) string {
	replaced, silent := partition(silent, func(m oncelog.Member) bool { return isReplaced(f, m) })
	silent, _ = partition(silent, func(m oncelog.Member) bool { return hasNoProblem(m) && !isLockedOut(f, m) })
	moving, silent := partition(silent, func(m oncelog.Member) bool { return mayLoseVote(&f.Cluster, m) })
	advice := []string{adviceForMovingVotes(f, moving)}
	if len(silent) > 0 {
		advice = append(advice, fmt.Sprintf("%s %s again with the same directory. %s.",
			lastResponse(f, silent), ifStopped(silent), ifRunning(silent)))
	}
	for _, m := range silent {
		switch m.CatchUp {
		case oncelog.FromLog:
			advice = append(advice, m.Name+" can still catch up from the log.")
		case oncelog.FromCopy:
			advice = append(advice, m.Name+" will need a full copy of the data.")
		}
	}
	if len(replaced) > 0 {
		const format = "%s %s started with an empty directory, and gets the vote back with a whole copy."
		advice = append(advice, fmt.Sprintf(format, names(replaced), plural(replaced, "was", "were")))
	}
	return sentences(advice...)
}

// lastResponse says since when some nodes have been silent.
func lastResponse(f *oncelog.Frame, silent []oncelog.Member) string {
	last := slices.MinFunc(silent, func(a, b oncelog.Member) int { return a.SeenAt.Compare(b.SeenAt) }).SeenAt.In(f.At.Location())
	if last.IsZero() {
		return names(silent) + plural(silent, " hasn't", " haven't") + " responded yet."
	}
	said := names(silent) + " last responded at " + last.Format(time.TimeOnly)
	if day := last.Format(time.DateOnly); day != f.At.Format(time.DateOnly) {
		said += " on " + day
	}
	return said + "."
}

// isReplaced reports whether a new node is running under the name of a silent node.
func isReplaced(f *oncelog.Frame, m oncelog.Member) bool {
	return slices.ContainsFunc(f.Cluster.Nodes, func(other oncelog.Member) bool {
		return other.Name == m.Name && other.ID != m.ID && !other.SeenAt.Before(f.At)
	})
}

// secretsOf returns the ids of the secrets that the node that made the frame accepts.
func secretsOf(f *oncelog.Frame) []string {
	for _, m := range f.Cluster.Nodes {
		if m.Name == f.Node && !m.SeenAt.Before(f.At) {
			return m.Secrets
		}
	}
	return nil
}

// isLockedOut reports whether a silent node can't connect, because it or the node that made the
// frame uses a secret that the other doesn't accept.
func isLockedOut(f *oncelog.Frame, m oncelog.Member) bool {
	own := secretsOf(f)
	if len(own) == 0 || len(m.Secrets) == 0 {
		return false
	}
	return !slices.Contains(own, m.Secrets[0]) || !slices.Contains(m.Secrets, own[0])
}

// adviceForSecrets names the nodes whose secret files differ from the file of the node that made
// the frame.
func adviceForSecrets(f *oncelog.Frame) string {
	own := secretsOf(f)
	differ, _ := partition(f.Cluster.Nodes, func(m oncelog.Member) bool {
		return len(m.Secrets) > 0 && !slices.Equal(m.Secrets, own) && m.Status != oncelog.Left && !isReplaced(f, m)
	})
	if len(own) == 0 || len(differ) == 0 {
		return ""
	}
	return fmt.Sprintf("The secrets of %s differ from those of %s: copy the newest secret file to every node.",
		names(differ), f.Node)
}

// clockTolerance is how much clocks may differ. It allows for busy nodes, whose times arrive late.
const clockTolerance = 10 * time.Second

// adviceForClocks names the nodes whose clocks differ from the clocks of at least half of the
// nodes.
func adviceForClocks(f *oncelog.Frame) string {
	// A test clock is shared, but may skip between two nodes' responses.
	told, _ := partition(f.Cluster.Nodes, func(m oncelog.Member) bool {
		return !m.Clock.IsZero() && !m.TestClock && !m.SeenAt.Before(f.At)
	})
	var most time.Duration
	wrong, _ := partition(told, func(m oncelog.Member) bool {
		differ := 0
		for _, other := range told {
			if by := m.Clock.Sub(other.Clock).Abs(); by > clockTolerance {
				differ++
				most = max(most, by)
			}
		}
		return differ > 0 && 2*differ >= len(told)
	})
	by := most.Round(time.Second).String()
	if days := int(most.Hours() / 24); days > 1 {
		by = english.Count(days, "day")
	}
	switch len(wrong) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("The clock of %s is wrong by %s: run NTP on it.", wrong[0].Name, by)
	}
	return fmt.Sprintf("The clocks of %s differ by %s: run NTP on them.", names(wrong), by)
}

// endsSoon is how long before it expires a token or a certificate is mentioned.
const endsSoon = 30 * 24 * time.Hour

// endings names the tokens and certificates that expire soon. Unless it's "", the text begins with
// a space.
func endings(f *oncelog.Frame) (text string) {
	soon := func(end time.Time) bool { return !end.IsZero() && end.Before(f.At.Add(endsSoon)) }
	if end := f.Cluster.TokenExpires; soon(end) {
		text = fmt.Sprintf(` A token expires on %s: "oncelog token list" shows which.`, end.Format(time.DateOnly))
	}
	ending, _ := partition(f.Cluster.Nodes, func(m oncelog.Member) bool { return soon(m.CertificateExpires) })
	if len(ending) > 0 {
		byExpiry := func(a, b oncelog.Member) int { return a.CertificateExpires.Compare(b.CertificateExpires) }
		first := slices.MinFunc(ending, byExpiry).CertificateExpires
		text += fmt.Sprintf(" The API's certificate of %s expires on %s: replace the file.",
			names(ending), first.Format(time.DateOnly))
	}
	return text
}

// proof explains why a healthy cluster can be trusted, or how to start if the log is empty.
func proof(f *oncelog.Frame) string {
	switch {
	case f.Stats.Unique == 0:
		return "The log is empty. To add events, see: oncelog publish --help"
	case f.AgreedEvents == 0:
		return "All nodes are up to date."
	}
	return fmt.Sprintf("All copies are identical up to event %s.", english.Number(f.AgreedEvents))
}

// lagOf returns how many log entries the slowest of the members still has to apply.
func lagOf(members []oncelog.Member) string {
	most := slices.MaxFunc(members, func(a, b oncelog.Member) int { return cmp.Compare(a.Lag, b.Lag) }).Lag
	if most == 1 {
		return "1 log entry"
	}
	return english.Number(most) + " log entries"
}

func names(members []oncelog.Member) string {
	all := make([]string, len(members))
	for i, m := range members {
		all[i] = m.Name
	}
	if len(all) <= 2 {
		return strings.Join(all, " and ")
	}
	return strings.Join(all[:len(all)-1], ", ") + " and " + all[len(all)-1]
}

// partition returns the members for which is returns true, and the others.
func partition[T any](members []T, is func(T) bool) (these, others []T) {
	for _, m := range members {
		if is(m) {
			these = append(these, m)
		} else {
			others = append(others, m)
		}
	}
	return these, others
}

// plural returns the word that fits the number of members.
func plural[T any](members []T, one, many string) string {
	if len(members) == 1 {
		return one
	}
	return many
}

// withDeadLetters adds the consumers that have dead letters. It names the first one, and counts the others.
func withDeadLetters(h oncelog.Health, consumers []oncelog.Consumer) oncelog.Health {
	// A blocked consumer already gets more urgent advice.
	dead := slices.DeleteFunc(slices.Clone(consumers), func(c oncelog.Consumer) bool { return c.Dead == 0 || c.Blocked != "" })
	if len(dead) == 0 || h.Tone == oncelog.Bad {
		return h
	}
	first := &dead[0]
	text := fmt.Sprintf("The consumer %s has %s.", first.Name, english.Count(first.Dead, "dead letter"))
	if len(dead) > 1 {
		text = fmt.Sprintf("The consumer %s and %s have dead letters.", first.Name, english.Count(len(dead)-1, "other"))
	}
	advice := fmt.Sprintf(`"oncelog consumers dead %s" lists the dead letters with their reasons. `+
		`Fix the cause, and run "oncelog consumers dead retry %[1]s --all", or remove them.`, first.Name)
	return oncelog.Health{Tone: oncelog.Care, Text: sentences(h.Text, text), Advice: sentences(h.Advice, advice)}
}

// withConsumers adds the consumers that are stuck or blocked to the health of a cluster. It
// explains the first one, and counts the others.
func withConsumers(h oncelog.Health, consumers []oncelog.Consumer) oncelog.Health {
	var first *oncelog.Consumer
	stuck := 0
	for i, c := range consumers {
		if c.Stuck != 0 || c.Blocked != "" {
			stuck++
			if stuck == 1 {
				first = &consumers[i]
			}
		}
	}
	// If the cluster can't store events, workers can't report either, so the consumer isn't the cause.
	if stuck == 0 || h.Tone == oncelog.Bad {
		return h
	}
	text := fmt.Sprintf("The consumer %s is stuck.", first.Name)
	if stuck > 1 {
		text = fmt.Sprintf("The consumer %s and %s are stuck.", first.Name, english.Count(stuck-1, "other"))
	}
	return oncelog.Health{
		Tone: oncelog.Care, Text: sentences(h.Text, text), Advice: sentences(adviceForConsumer(first), h.Advice),
	}
}

func adviceForConsumer(c *oncelog.Consumer) string {
	if c.Blocked == oncelog.BlockedByRetention {
		return fmt.Sprintf(`%s is blocked, because retention has removed events that it hadn't processed: `+
			`"oncelog consumers seek %[1]s 0" restarts it at the oldest event that is left.`, c.Name)
	}
	if c.Blocked != "" {
		return fmt.Sprintf(`%s delivers no events, because it has too many dead letters: `+
			`"oncelog consumers dead %[1]s" lists them.`, c.Name)
	}
	waiting := "no other event waits for it"
	others := c.Lag - min(c.Lag, uint64(c.Failing))
	switch {
	case c.Waiting == 1:
		waiting = "1 event is held up"
	case c.Waiting > 1 && c.Lag >= oncelog.MaxLag: // nodes stop counting there
		waiting = "at least " + english.Number(c.Waiting) + " events are held up"
	case c.Waiting > 1:
		waiting = english.Number(c.Waiting) + " events are held up"
	case others == 1:
		waiting = "1 other event is waiting for a worker"
	case others > 1:
		waiting = english.Number(others) + " other events are waiting for a worker"
	}
	return fmt.Sprintf(`Event %d has been failing for minutes, and %s: "oncelog consumers show %s" shows why.`,
		c.Stuck, waiting, c.Name)
}

// withCopies adds how far the copies have come. A node without room needs a person.
func withCopies(h oncelog.Health, f *oncelog.Frame) oncelog.Health {
	copies := ""
	for _, m := range f.Cluster.Nodes {
		// Without a leader, no copy advances, and other advice matters more.
		if m.Copy == nil || m.SeenAt.Before(f.At) || f.Cluster.Leader == "" {
			continue
		}
		copies = sentences(copies, adviceForCopy(&m))
		if m.Copy.Stage == oncelog.CopyNoRoom && h.Tone == oncelog.Good {
			h.Tone = oncelog.Care
		}
	}
	h.Advice = sentences(copies, h.Advice)
	return h
}

func adviceForCopy(m *oncelog.Member) string {
	c := m.Copy
	if c.Stage == oncelog.CopyNoRoom {
		return fmt.Sprintf("%s has no room for a copy of the store: it needs %s of free disk space, and has %s. "+
			"Free some space there or enlarge its disk, and it continues automatically.",
			m.Name, english.Size(c.NeededBytes), english.Size(m.DiskFree))
	}
	text := fmt.Sprintf("%s is %s a copy of the store: %d%% of %s", m.Name, c.Stage, int(100*c.Done), english.Size(c.Bytes))
	if c.SecondsLeft == 0 {
		return text + "."
	}
	text += ", about " + timeText(c.SecondsLeft) + " left"
	if c.Stage == oncelog.CopyReceiving {
		text += " before it verifies the copy"
	}
	return text + "."
}

// withWaitingRewrites explains why nodes stay pending, or don't free disk space. The wait ends on its own, so it
// doesn't change the tone.
func withWaitingRewrites(h oncelog.Health, f *oncelog.Frame) oncelog.Health {
	for _, m := range f.Cluster.Nodes {
		if m.RewriteLacksBytes == 0 || m.SeenAt.Before(f.At) {
			continue
		}
		h.Advice = sentences(h.Advice, fmt.Sprintf("%s is waiting to delete erased or removed events from its files, "+
			"because a backup or a copy still needs the old files. It continues when that ends, "+
			"or when its disk has another %s free.", m.Name, english.Size(max(m.RewriteLacksBytes, 1<<20))))
	}
	return h
}

func timeText(seconds float64) string {
	const minute, hour = 60, 3600
	switch {
	case seconds < 2*minute:
		return english.Count(int(seconds), "second")
	case seconds < 2*hour:
		return english.Count(int(math.Round(seconds/minute)), "minute")
	}
	return english.Count(int(math.Round(seconds/hour)), "hour")
}
