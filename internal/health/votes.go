package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/english"
)

// minVoters is the number of voters below which the leader takes no vote away.
const minVoters = 3

// Absent returns the stand-bys and the non-voting members that didn't respond to the last round of requests, and all
// other nodes. Writes don't depend on an absent member, and after each deployment, there may be dozens.
func Absent(c *oncelog.Cluster) (absent, others []oncelog.Member) {
	var latest time.Time
	for _, m := range c.Nodes {
		if m.SeenAt.After(latest) {
			latest = m.SeenAt
		}
	}
	return partition(c.Nodes, func(m oncelog.Member) bool { return isOptional(m) && m.SeenAt.Before(latest) })
}

// isOptional reports whether a node is a member that isn't meant to vote now.
func isOptional(m oncelog.Member) bool {
	return m.Role == oncelog.Nonvoter && m.Status != oncelog.Left && (m.StandBy || m.NonVoting)
}

// countNodes describes the nodes that run, such as "2 of 3 nodes" or "5 of 5 voters, 2 stand-bys".
func countNodes(c *oncelog.Cluster, silentVoters int) string {
	optional, _ := partition(c.Nodes, isOptional)
	noun := "node"
	if c.MaxVoters > 0 || len(optional) > 0 {
		noun = "voter"
	}
	counts := []string{fmt.Sprintf("%d of %s", c.Voters-silentVoters, english.Count(c.Voters, noun))}
	standBys, nonVoting := partition(optional, func(m oncelog.Member) bool { return m.StandBy })
	if len(standBys) > 0 {
		counts = append(counts, english.Count(len(standBys), "stand-by"))
	}
	if len(nonVoting) > 0 {
		counts = append(counts, english.Count(len(nonVoting), "non-voting node"))
	}
	return strings.Join(counts, ", ")
}

// withAbsent mentions the absent members, and why the first of them has stopped. They don't change the tone.
func withAbsent(h oncelog.Health, absent []oncelog.Member) oncelog.Health {
	if len(absent) == 0 || h.Tone == oncelog.Bad {
		return h
	}
	advice := fmt.Sprintf("%s without a vote don't respond. Only erasures wait for them, until they return or are removed.",
		english.Count(len(absent), "node"))
	if len(absent) == 1 {
		advice = absent[0].Name + " doesn't respond, but has no vote. Only erasures wait for it, until it returns or is removed."
	}
	if _, failed := partition(absent, hasNoProblem); len(failed) > 0 {
		advice = sentences(advice, fmt.Sprintf("%s: %s.", failed[0].Name, failed[0].Problem))
	}
	h.Advice = sentences(h.Advice, advice)
	return h
}

// mayLoseVote reports whether the leader takes a voter's vote away if it stays silent. It never does that to a node
// without max-voters.
func mayLoseVote(c *oncelog.Cluster, m oncelog.Member) bool {
	return c.MaxVoters > 0 && (m.MaxVoters > 0 || m.SeenAt.IsZero())
}

// adviceForMovingVotes explains what happens to the votes of silent voters.
func adviceForMovingVotes(f *oncelog.Frame, silent []oncelog.Member) string {
	if len(silent) == 0 {
		return ""
	}
	able, _ := partition(f.Cluster.Nodes, func(m oncelog.Member) bool {
		if m.StandBy {
			return m.Level && !m.DiskLow && hasNoProblem(m)
		}
		return m.Role != oncelog.Nonvoter && !m.SeenAt.Before(f.At)
	})
	if len(able) >= minVoters {
		return sentences(lastResponse(f, silent), "After 5 seconds of silence, the votes move to the nodes that run.")
	}
	return sentences(lastResponse(f, silent), fmt.Sprintf("No stand-by is ready to take %s. Start %s again, or add a node.",
		plural(silent, "its vote", "their votes"), plural(silent, "it", "them")))
}

// adviceForLostVotes explains why the nodes that run can't end an outage. It's "" if all nodes vote.
func adviceForLostVotes(f *oncelog.Frame) string {
	c := &f.Cluster
	if c.MaxVoters == 0 && !slices.ContainsFunc(c.Nodes, isOptional) {
		return ""
	}
	const advice = `Votes can't move without a leader, so other nodes don't help. ` +
		`If these voters are permanently lost, follow docs/recovery.md, "A lost majority".`
	return sentences(advice, adviceForOutdatedVoters(f, "But first"))
}

// adviceForOutdatedVoters points to a node with newer data, because the votes may have moved while this node was down.
func adviceForOutdatedVoters(f *oncelog.Frame, when string) string {
	c := &f.Cluster
	var own, newest oncelog.Member
	for _, m := range c.Nodes {
		if m.SeenAt.Before(f.At) {
			continue
		}
		if m.Name == f.Node {
			own = m
		}
		if m.AppliedIndex > newest.AppliedIndex {
			newest = m
		}
	}
	if c.MaxVoters == 0 || newest.AppliedIndex <= own.AppliedIndex {
		return ""
	}
	return fmt.Sprintf("%s ask %s, which has newer data, and may name other voters: oncelog status --targets %s",
		when, newest.Name, newest.HTTPAddr)
}

// adviceForMaxVoters names the nodes whose setting max-voters differs from the leader's. A non-voting node's setting
// never applies.
func adviceForMaxVoters(f *oncelog.Frame) string {
	c := &f.Cluster
	differ, _ := partition(c.Nodes, func(m oncelog.Member) bool {
		return m.MaxVoters != c.MaxVoters && !m.NonVoting && m.Status != oncelog.Left && !m.SeenAt.Before(f.At)
	})
	if len(differ) == 0 || c.Leader == "" {
		return ""
	}
	who := names(differ)
	if len(differ) > 2 {
		who = fmt.Sprintf("%s and %d other nodes", differ[0].Name, len(differ)-1)
	}
	applies := fmt.Sprintf("The leader's value, %d, applies", c.MaxVoters)
	if c.MaxVoters == 0 {
		applies = "The leader has none, so the votes don't move"
	}
	return fmt.Sprintf("The setting max-voters is different on %s. %s. Give all nodes the same value.", who, applies)
}

// adviceForZones names a failure zone whose loss would end the majority.
func adviceForZones(f *oncelog.Frame) string {
	c := &f.Cluster
	// In these cases, the health already names a more urgent risk.
	if c.Voters < minVoters || c.Leader == "" || len(silentOf(f)) > 0 {
		return ""
	}
	votes := make(map[string]int)
	for _, m := range c.Nodes {
		if m.Role != oncelog.Nonvoter && m.FailureZone != "" {
			votes[m.FailureZone]++
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(votes)) {
		if 2*votes[zone] >= c.Voters {
			return fmt.Sprintf("The zone %s has %d of the %d voters, so writes stop if it fails. "+
				"Spread the nodes evenly over at least three zones.", zone, votes[zone], c.Voters)
		}
	}
	return ""
}
