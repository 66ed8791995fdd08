package datadir

import (
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
)

// Lineage contains what a node knows about its log and related logs. Package lineage explains how
// these facts are used. Earlier versions ignore them, and drop them when they write the identity.
type Lineage struct {
	// Origins are the logs that the node's log continues, oldest first.
	Origins []Origin `json:"origins,omitempty"`
	// Diverged is the id of the node's log, once the log has stored an event after its last origin.
	// After a crash, the store only shows that again when there is a leader.
	Diverged uuid.UUID `json:"diverged,omitzero"`
	// Fences contains the latest Fence of the node's log and of related logs, newest first.
	Fences []Fence `json:"fences,omitempty"`
	// Lost contains the manual changes of related logs that the node's log lacks, oldest first.
	Lost []Change `json:"lost,omitempty"`
	// Settled maps a log to the index up to which nobody has to repeat its changes anymore.
	Settled map[uuid.UUID]uint64 `json:"settled,omitempty"`
}

// Equal reports whether l and other contain the same facts.
func (l Lineage) Equal(other Lineage) bool {
	return l.Diverged == other.Diverged && slices.Equal(l.Origins, other.Origins) &&
		slices.Equal(l.Fences, other.Fences) && slices.Equal(l.Lost, other.Lost) && maps.Equal(l.Settled, other.Settled)
}

// Origin is a log that another one continues after the event at position Last.
type Origin struct {
	Log  uuid.UUID `json:"log"`
	Last uint64    `json:"last"`
	// LeftOut is the position through which an undo has left out that log's later events on purpose, or 0.
	LeftOut uint64 `json:"left_out,omitempty"`
}

// Fence records that a log has yielded to another one, or that this was lifted.
type Fence struct {
	Log uuid.UUID `json:"log"`
	// Epoch counts the changes of the log's fence, so that an old message can't undo a newer one.
	Epoch uint64 `json:"epoch"`
	// At is the time of the change, in UTC.
	At time.Time `json:"at"`
	// YieldsTo is the log that continues instead, or uuid.Nil if the fence was lifted.
	YieldsTo uuid.UUID `json:"yields_to,omitzero"`
	// Rule is the number of the rule that decided. ClusterName is the name that both logs had.
	Rule        int    `json:"rule,omitempty"`
	ClusterName string `json:"cluster_name,omitempty"`
	// Node and URL identify a node of YieldsTo. Shared is the last position that both logs have in
	// common.
	Node   Founder `json:"node,omitzero"`
	URL    string  `json:"url,omitempty"`
	Shared uint64  `json:"shared,omitempty"`
	// Despite is the log that this one had yielded to, if a person has lifted the fence.
	Despite uuid.UUID `json:"despite,omitzero"`
}

// Change is a change that a person has made in a log. See raftfsm.ManualChange for its fields.
type Change struct {
	Log      uuid.UUID `json:"log"`
	Index    uint64    `json:"index"`
	At       time.Time `json:"at"`
	Text     string    `json:"text"`
	Position uint64    `json:"position,omitzero"`
	// Shared is the last position that the log with the change and the log without it have in common.
	// It's only set in [Lineage.Lost].
	Shared uint64 `json:"shared,omitzero"`
}
