package oncelog

// Health describes the state of the cluster in words. The web page and the command line show the
// same text.
type Health struct {
	Tone Tone `json:"tone"`
	// Text is the headline: how many nodes are running, who leads, how many failures the cluster
	// survives, and which consumer is stuck or has dead letters.
	Text string `json:"text"`
	// Advice is what to do next. If nothing is wrong, it explains how we know that.
	Advice string `json:"advice"`
}

// Tone is the urgency of a [Health].
type Tone string

// The tones of [Health].
const (
	// Good: there's nothing to do.
	Good Tone = "good"
	// Care: the cluster works, but it wouldn't survive another failure, or something needs your
	// attention.
	Care Tone = "care"
	// Bad: the cluster can't store events, or its data is at risk.
	Bad Tone = "bad"
)

// Slowness describes a voter whose commits as the leader would take much longer than another voter's.
type Slowness struct {
	Cause SlowCause `json:"cause"`
	// Millis is the node's figure for the cause, in milliseconds. OthersMillis is the same figure for a faster voter.
	Millis       float64 `json:"ms"`
	OthersMillis float64 `json:"others_ms"`
}

// SlowCause is the reason why a node is slow. Later versions may add causes.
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
