package oncelog

import (
	"fmt"
	"math"

	"github.com/oncelog/oncelog/httpapi/english"
)

// CopyStatus describes a full copy of the store that a node is getting from the leader.
type CopyStatus struct {
	Stage CopyStage `json:"stage"`
	// Bytes is the size of the whole copy.
	Bytes uint64 `json:"bytes"`
	// Done is the share of this stage that is done, from 0 to 1.
	Done float64 `json:"done"`
	// SecondsLeft estimates the rest of this stage. It's 0 if there is no estimate.
	SecondsLeft float64 `json:"seconds_left,omitzero"`
	// NeededBytes is the free disk space that ends the stage [CopyNoRoom].
	NeededBytes uint64 `json:"needed_bytes,omitzero"`
}

// CopyStage is what a node is doing with a copy. Later versions may add stages.
type CopyStage string

// The stages of a copy, in their order.
const (
	// CopyNoRoom: nothing is sent until the node's disk has room.
	CopyNoRoom CopyStage = "no_room"
	// CopyReceiving: the files are arriving.
	CopyReceiving CopyStage = "receiving"
	// CopyVerifying: the node reads all files before it uses them.
	CopyVerifying CopyStage = "verifying"
)

// withCopies adds how far the copies have come. A node without room needs a person.
func (h Health) withCopies(f *Frame) Health {
	copies := ""
	for _, m := range f.Cluster.Nodes {
		// Without a leader, no copy advances, and other advice matters more.
		if m.Copy == nil || m.SeenAt.Before(f.At) || f.Cluster.Leader == "" {
			continue
		}
		copies = sentences(copies, adviceForCopy(&m))
		if m.Copy.Stage == CopyNoRoom && h.Tone == Good {
			h.Tone = Care
		}
	}
	h.Advice = sentences(copies, h.Advice)
	return h
}

func adviceForCopy(m *Member) string {
	c := m.Copy
	if c.Stage == CopyNoRoom {
		return fmt.Sprintf("%s has no room for a copy of the store: it needs %s of free disk space, and has %s. "+
			"Free some space there or enlarge its disk, and it continues by itself.",
			m.Name, english.Size(c.NeededBytes), english.Size(m.DiskFree))
	}
	text := fmt.Sprintf("%s is %s a copy of the store: %d%% of %s", m.Name, c.Stage, int(100*c.Done), english.Size(c.Bytes))
	if c.SecondsLeft == 0 {
		return text + "."
	}
	text += ", about " + timeText(c.SecondsLeft) + " left"
	if c.Stage == CopyReceiving {
		text += " before it verifies the copy"
	}
	return text + "."
}

// withWaitingRewrites explains why nodes stay pending, or don't free disk space. The wait ends on its own, so it
// doesn't change the tone.
func (h Health) withWaitingRewrites(f *Frame) Health {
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
