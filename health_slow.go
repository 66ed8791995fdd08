package oncelog

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog/internal/english"
)

// Slowness describes a voter whose commits as the leader would take much longer than another voter's.
type Slowness struct {
	Cause SlowCause `json:"cause"`
	// Millis is the node's figure for the cause, in milliseconds. OthersMillis is the same figure for a faster voter.
	Millis       float64 `json:"ms"`
	OthersMillis float64 `json:"others_ms"`
}

// SlowCause is what makes a node slow. Later versions may add causes.
type SlowCause string

// A node is slow for one of these causes.
const (
	// SlowDisk: the figure is how long a write to the Raft log takes.
	SlowDisk SlowCause = "disk"
	// SlowCPU: the figure is how long the node has to wait before it can run.
	SlowCPU SlowCause = "cpu"
	// SlowNetwork: some round trips to the other voters take long, or fail. The figure is their duration.
	SlowNetwork SlowCause = "network"
	// SlowDistance: all round trips take about equally long. That's normal if the node is far away.
	SlowDistance SlowCause = "distance"
)

// BrokenLink describes two voters that both run, but can't reach each other.
type BrokenLink struct {
	// Nodes are their names.
	Nodes [2]string `json:"nodes"`
	// OnlyFullPackets means that small packets still arrive, which suggests a wrong MTU or heavy packet loss.
	OnlyFullPackets bool `json:"only_full_packets,omitzero"`
}

// Joins reports whether the node with a name is at one end of the link.
func (l BrokenLink) Joins(name string) bool { return l.Nodes[0] == name || l.Nodes[1] == name }

// HandoverWait explains why a leader keeps leading, although another voter would be much better.
type HandoverWait struct {
	Reason WaitReason `json:"reason"`
	// SecondsLeft is 0 if the end of the wait is unknown.
	SecondsLeft float64 `json:"seconds_left,omitzero"`
}

// WaitReason is why a handover waits. Later versions may add reasons.
type WaitReason string

// A handover waits for one of these reasons.
const (
	// WaitDisabled: the leader has the setting disable-slow-handover.
	WaitDisabled WaitReason = "disabled"
	// WaitNoSuccessor: the better voters can't lead now, for example because their disks are nearly full.
	WaitNoSuccessor WaitReason = "no_successor"
	// WaitNamed: a person has named the leader, and it hasn't become much slower since then.
	WaitNamed WaitReason = "named"
	// WaitRecent: another node has handed over in the last ten minutes.
	WaitRecent WaitReason = "recent"
	// WaitCopy: a node is getting a copy of the store, which a new leader would restart.
	WaitCopy WaitReason = "copy"
	// WaitRetry: the leader has just tried to hand over.
	WaitRetry WaitReason = "retry"
)

// withSlowNodes names the nodes that are slow, with their figures. Distance isn't a fault, so it only adds advice.
// The same goes for a slow disk that no leader could avoid, because the machines may simply differ.
func (h Health) withSlowNodes(f *Frame) Health {
	advice := ""
	for _, m := range f.Cluster.Nodes {
		// A broken link explains a node's figures better, and a silent node may have stopped since.
		if f.hasBrokenLink(m) || m.SeenAt.Before(f.At) {
			continue
		}
		advice = sentences(advice, adviceForSlow(m.Name, m.Slow), adviceForSlow(m.Name, m.SlowDisk))
		if m.Slow == nil || m.Slow.Cause == SlowDistance {
			continue
		}
		h.Text = sentences(h.Text, m.Name+" is slow.")
		if h.Tone == Good {
			h.Tone = Care
		}
	}
	if len(f.Cluster.BrokenLinks) > 0 { // healthOfLinks has explained why a handover is due
		h.Advice = sentences(h.Advice, adviceForWait(&f.Cluster), advice)
		return h
	}
	h.Advice = sentences(advice, adviceForWait(&f.Cluster), h.Advice)
	return h
}

func adviceForSlow(name string, slow *Slowness) string {
	if slow == nil {
		return ""
	}
	figures := fmt.Sprintf("%s, compared with %s for a faster node", millisText(slow.Millis), millisText(slow.OthersMillis))
	switch slow.Cause {
	case SlowDisk:
		return fmt.Sprintf("The disk of %s is slow: a write takes %s. Check whether it's throttled or failing.", name, figures)
	case SlowCPU:
		return fmt.Sprintf("%s is short of CPU time: a wait for the CPU takes %s. Check its CPU limit, and what else runs there.",
			name, figures)
	case SlowDistance:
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
func adviceForWait(c *Cluster) string {
	if c.HandoverWait == nil {
		return ""
	}
	left := timeText(c.HandoverWait.SecondsLeft)
	switch c.HandoverWait.Reason {
	case WaitDisabled:
		return c.Leader + " keeps leading, because it has the setting disable-slow-handover."
	case WaitNoSuccessor:
		return c.Leader + " is waiting to hand over until a better node is able to lead."
	case WaitNamed:
		return c.Leader + " keeps leading, because someone chose it as the leader."
	case WaitRecent:
		return fmt.Sprintf("%s is waiting another %s to hand over, because another node has recently done so. "+
			"To hand over now, use POST /cluster/transfer-leadership.", c.Leader, left)
	case WaitCopy:
		return c.Leader + " is waiting to hand over until the copy is complete, because a new leader would restart it."
	default:
		return fmt.Sprintf("%s has tried to hand over, and tries again in %s.", c.Leader, left)
	}
}

func (f *Frame) hasBrokenLink(m Member) bool {
	return slices.ContainsFunc(f.Cluster.BrokenLinks, func(l BrokenLink) bool { return l.Joins(m.Name) })
}

// healthOfLinks returns the health of a cluster with broken links. Their nodes are running, even if they seem silent or
// behind.
func healthOfLinks(f *Frame) Health {
	c := &f.Cluster
	_, silent := partition(f.silent(), f.hasBrokenLink)
	nodes := fmt.Sprintf("%d of %s", c.Voters-len(silent), english.Count(c.Voters, "node"))
	broken := plural(c.BrokenLinks, "a link is broken", "links are broken")
	advice := sentences(adviceForLinks(c), adviceForSilent(f, silent))
	if c.Leader == "" {
		text := fmt.Sprintf("%s, %s, no leader in reach, this node can't store events.", nodes, broken)
		return Health{Bad, text, sentences("What is stored is safe.", advice)}
	}
	text := fmt.Sprintf("%s, %s leads, %s", nodes, c.Leader, broken)
	missed, _ := partition(c.BrokenLinks, func(l BrokenLink) bool { return l.Joins(c.Leader) })
	// The leader needs a majority that it reaches.
	tolerance := (c.Voters-1)/2 - len(missed) - len(silent)
	switch {
	case tolerance < 0:
		return Health{Bad, text + ", writes may fail.", sentences("What is stored is safe.", advice)}
	case len(missed) > 0:
		advice = sentences(advice, fmt.Sprintf("Requests to %s fail while %s leads.", cutOffFromLeader(c, missed), c.Leader))
	}
	if tolerance == 0 {
		return Health{Care, text + ", one more failure stops writes.", advice}
	}
	return Health{Care, text + ".", advice}
}

// cutOffFromLeader returns the names at the other ends of the leader's links.
func cutOffFromLeader(c *Cluster, links []BrokenLink) string {
	cut, _ := partition(c.Nodes, func(m Member) bool {
		return m.Name != c.Leader && slices.ContainsFunc(links, func(l BrokenLink) bool { return l.Joins(m.Name) })
	})
	return names(cut)
}

func adviceForLinks(c *Cluster) string {
	full, cut := partition(c.BrokenLinks, func(l BrokenLink) bool { return l.OnlyFullPackets })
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
func between(links []BrokenLink, voters int) string {
	if voters > 2 && len(links) == voters*(voters-1)/2 {
		return "on all links between the nodes"
	}
	if voters > 2 && len(links) == voters-1 {
		for _, name := range links[0].Nodes {
			if !slices.ContainsFunc(links, func(l BrokenLink) bool { return !l.Joins(name) }) {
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
func adviceForGossip(f *Frame) string {
	hidden, _ := partition(f.Cluster.Nodes, func(m Member) bool { return m.Status == Failed && !m.SeenAt.Before(f.At) })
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
func adviceForRaftPort(f *Frame) string {
	mute, _ := partition(f.silent(), func(m Member) bool {
		isLong := f.At.Sub(m.SeenAt) > gossipPatience && f.Stats.Uptime > gossipPatience
		return isLong && m.Status == Alive && hasNoProblem(m) && !f.hasBrokenLink(m) && !f.isLockedOut(m)
	})
	if len(mute) == 0 {
		return ""
	}
	return fmt.Sprintf("Gossip still reaches %s, so check the Raft port and the MTU first.", names(mute))
}
