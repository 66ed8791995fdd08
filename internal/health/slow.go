package health

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/english"
)

// withSlowNodes names the nodes that are slow, with their figures. Distance isn't a fault, so it only adds advice.
// The same goes for a slow disk that no leader could avoid, because the machines may simply differ.
func withSlowNodes(h oncelog.Health, f *oncelog.Frame) oncelog.Health {
	advice := ""
	for _, m := range f.Cluster.Nodes {
		// A broken link explains a node's figures better, and a silent node may have stopped since.
		if hasBrokenLink(f, m) || m.SeenAt.Before(f.At) {
			continue
		}
		advice = sentences(advice, adviceForSlow(m.Name, m.Slow), adviceForSlow(m.Name, m.SlowDisk))
		if m.Slow == nil || m.Slow.Cause == oncelog.SlowDistance {
			continue
		}
		h.Text = sentences(h.Text, m.Name+" is slow.")
		if h.Tone == oncelog.Good {
			h.Tone = oncelog.Care
		}
	}
	if len(f.Cluster.BrokenLinks) > 0 { // healthOfLinks has explained why a handover is due
		h.Advice = sentences(h.Advice, adviceForWait(&f.Cluster), advice)
		return h
	}
	h.Advice = sentences(advice, adviceForWait(&f.Cluster), h.Advice)
	return h
}

func adviceForSlow(name string, slow *oncelog.Slowness) string {
	if slow == nil {
		return ""
	}
	figures := fmt.Sprintf("%s, compared with %s for a faster node", millisText(slow.Millis), millisText(slow.OthersMillis))
	switch slow.Cause {
	case oncelog.SlowDisk:
		return fmt.Sprintf("The disk of %s is slow: a write takes %s. Check whether it's throttled or failing.", name, figures)
	case oncelog.SlowCPU:
		return fmt.Sprintf("%s is short of CPU time: a wait for the CPU takes %s. Check its CPU limit, and what else runs there.",
			name, figures)
	case oncelog.SlowDistance:
		return fmt.Sprintf("The links of %s are slow but steady: a round trip takes %s. "+
			"Unless it's far away, check its route.", name, figures)
	default:
		return fmt.Sprintf("The links of %s are slow at times: a round trip takes %s. Check for packet loss or congestion.",
			name, figures)
	}
}

func millisText(millis float64) string {
	if millis < 10 {
		return strconv.FormatFloat(max(millis, 0.1), 'f', 1, 64) + " ms"
	}
	return english.Number(uint64(math.Round(millis))) + " ms"
}

// adviceForWait explains why the leader hasn't handed over, or returns "".
func adviceForWait(c *oncelog.Cluster) string {
	if c.HandoverWait == nil {
		return ""
	}
	left := timeText(c.HandoverWait.SecondsLeft)
	switch c.HandoverWait.Reason {
	case oncelog.WaitDisabled:
		return c.Leader + " keeps leading, because it has the setting disable-slow-handover."
	case oncelog.WaitNoSuccessor:
		return c.Leader + " is waiting to hand over until a better node is able to lead."
	case oncelog.WaitNamed:
		return c.Leader + " keeps leading, because someone chose it as the leader."
	case oncelog.WaitRecent:
		return fmt.Sprintf("%s is waiting another %s to hand over, because another node has recently done so. "+
			"To hand over now, use POST /cluster/transfer-leadership.", c.Leader, left)
	case oncelog.WaitCopy:
		return c.Leader + " is waiting to hand over until the copy is complete, because a new leader would restart it."
	default:
		return fmt.Sprintf("%s has tried to hand over, and tries again in %s.", c.Leader, left)
	}
}

func hasBrokenLink(f *oncelog.Frame, m oncelog.Member) bool {
	return slices.ContainsFunc(f.Cluster.BrokenLinks, func(l oncelog.BrokenLink) bool { return l.Joins(m.Name) })
}

// healthOfLinks returns the health of a cluster with broken links. Their nodes are running, even if they seem silent or
// behind.
func healthOfLinks(f *oncelog.Frame) oncelog.Health {
	c := &f.Cluster
	_, silent := partition(silentOf(f), func(m oncelog.Member) bool { return hasBrokenLink(f, m) })
	nodes := countNodes(c, len(silent))
	broken := plural(c.BrokenLinks, "a link is broken", "links are broken")
	advice := sentences(adviceForLinks(c), adviceForSilent(f, silent))
	if c.Leader == "" {
		text := fmt.Sprintf("%s, %s, no leader in reach, this node can't store events.", nodes, broken)
		return oncelog.Health{Tone: oncelog.Bad, Text: text, Advice: sentences("What is stored is safe.", advice)}
	}
	text := fmt.Sprintf("%s, %s leads, %s", nodes, c.Leader, broken)
	missed, _ := partition(c.BrokenLinks, func(l oncelog.BrokenLink) bool { return l.Joins(c.Leader) })
	// The leader needs a majority that it reaches.
	tolerance := (c.Voters-1)/2 - len(missed) - len(silent)
	switch {
	case tolerance < 0:
		return oncelog.Health{
			Tone: oncelog.Bad, Text: text + ", writes may fail.", Advice: sentences("What is stored is safe.", advice),
		}
	case len(missed) > 0:
		advice = sentences(advice, fmt.Sprintf("Requests to %s fail while %s leads.", cutOffFromLeader(c, missed), c.Leader))
	}
	if tolerance == 0 {
		return oncelog.Health{Tone: oncelog.Care, Text: text + ", one more failure stops writes.", Advice: advice}
	}
	return oncelog.Health{Tone: oncelog.Care, Text: text + ".", Advice: advice}
}

// cutOffFromLeader returns the names at the other ends of the leader's links.
func cutOffFromLeader(c *oncelog.Cluster, links []oncelog.BrokenLink) string {
	cut, _ := partition(c.Nodes, func(m oncelog.Member) bool {
		return m.Name != c.Leader && slices.ContainsFunc(links, func(l oncelog.BrokenLink) bool { return l.Joins(m.Name) })
	})
	return names(cut)
}

func adviceForLinks(c *oncelog.Cluster) string {
	full, cut := partition(c.BrokenLinks, func(l oncelog.BrokenLink) bool { return l.OnlyFullPackets })
	advice := ""
	if len(full) > 0 {
		advice = fmt.Sprintf("Small packets arrive, but full ones are dropped %s. "+
			"Check the MTU of the nodes' interfaces, and of any tunnel between them. "+
			"Heavy packet loss or congestion can look the same.", between(full, c.Voters))
	}
	if len(cut) > 0 {
		advice = sentences(advice, fmt.Sprintf("The nodes are running, but there's no connection %s. "+
			"Check the routes and firewalls for the Raft port, and look for packet loss.", between(cut, c.Voters)))
	}
	return advice
}

// between describes some links, such as "between n1 and n2".
func between(links []oncelog.BrokenLink, voters int) string {
	if voters > 2 && len(links) == voters*(voters-1)/2 {
		return "on all links between the nodes"
	}
	if voters > 2 && len(links) == voters-1 {
		for _, name := range links[0].Nodes {
			if !slices.ContainsFunc(links, func(l oncelog.BrokenLink) bool { return !l.Joins(name) }) {
				return "between " + name + " and the other nodes"
			}
		}
	}
	text := "between " + links[0].Nodes[0] + " and " + links[0].Nodes[1]
	for _, l := range links[1:] {
		text += ", and between " + l.Nodes[0] + " and " + l.Nodes[1]
	}
	return text
}

// adviceForGossip names the nodes that respond, although gossip considers them failed.
func adviceForGossip(f *oncelog.Frame) string {
	hidden, _ := partition(f.Cluster.Nodes, func(m oncelog.Member) bool { return m.Status == oncelog.Failed && !m.SeenAt.Before(f.At) })
	// Without a leader, nodes that have just restarted respond before gossip has found them.
	if len(hidden) == 0 || f.Cluster.Leader == "" {
		return ""
	}
	return fmt.Sprintf("%s %s running, but gossip from %s doesn't reach %s. If that lasts, open the gossip port "+
		`for TCP and UDP, and check the setting "join".`, names(hidden), plural(hidden, "is", "are"), f.Node, plural(hidden, "it", "them"))
}

// gossipPatience is longer than gossip takes to notice that a node has stopped.
const gossipPatience = time.Minute

// adviceForRaftPort names the nodes that only gossip reaches. With a secret, a wrong MTU looks like that, because even
// the handshake of TLS needs full packets.
func adviceForRaftPort(f *oncelog.Frame) string {
	mute, _ := partition(silentOf(f), func(m oncelog.Member) bool {
		isLong := f.At.Sub(m.SeenAt) > gossipPatience && f.Stats.Uptime > gossipPatience
		return isLong && m.Status == oncelog.Alive && hasNoProblem(m) && !hasBrokenLink(f, m) && !isLockedOut(f, m)
	})
	if len(mute) == 0 {
		return ""
	}
	return fmt.Sprintf("Gossip still reaches %s, so check the Raft port and the MTU first.", names(mute))
}
