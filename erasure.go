package oncelog

import (
	"errors"
	"fmt"
	"time"
	"unicode/utf8"
)

// The limits of erasures.
const (
	// MaxErasureIDs is the maximum number of positions in one [Erasure].
	MaxErasureIDs = 10_000
	// MaxErasureReasonBytes is the maximum size of an [Erasure.Reason].
	MaxErasureReasonBytes = 255
	// MaxErased is how many events a cluster can erase over its life. Events that retention has
	// removed don't count.
	MaxErased = 10_000_000
	// RecentErasures is the maximum length of [Erasures.Recent].
	RecentErasures = 100
)

// ErrErased means that the requested event was erased.
var ErrErased = errors.New("erased")

// Erasure is a request to erase events. Their payload, event_id and source are removed from the
// files of all nodes. Their positions and keys stay, so a retry of an erased event is a duplicate.
// It's safe to repeat an Erasure.
type Erasure struct {
	// IDs are the positions of the events, in any order. A position may occur more than once.
	IDs []uint64 `json:"ids,omitempty"`
	// Expired also purges the remains of all events that retention has removed. Their dead letters stay, without their reasons.
	Expired bool `json:"expired,omitzero"`
	// Log is the id of the log that IDs refer to. Always set it if you know it, because a restored
	// log reuses positions. With the id of another log, nothing is erased.
	Log string `json:"log,omitempty"`
	// Reason is kept in [Erasures.Recent], so it must not contain what you want to erase.
	Reason string `json:"reason,omitempty"`
	// Refused also purges the payloads of all holds and refused events, which only the Raft logs have.
	Refused bool `json:"refused,omitzero"`
}

// Validate returns a [*ValidationError] if the request selects nothing or exceeds a limit.
func (e *Erasure) Validate() error {
	var f faults
	f.check(len(e.IDs) > 0 || e.Expired || e.Refused, "/ids",
		"must have at least one position, unless expired or refused is true")
	f.check(len(e.IDs) <= MaxErasureIDs, "/ids", "has %d positions; at most %d are allowed", len(e.IDs), MaxErasureIDs)
	for i, id := range e.IDs {
		if id == 0 {
			f.add(fmt.Sprintf("/ids/%d", i), "must be at least 1")
			break
		}
	}
	f.check(len(e.Reason) <= MaxErasureReasonBytes, "/reason", "is %d bytes long; at most %d are allowed",
		len(e.Reason), MaxErasureReasonBytes)
	f.check(utf8.ValidString(e.Reason), "/reason", "is not valid UTF-8")
	return f.err("erasure")
}

// Erased is the result of an [Erasure].
type Erased struct {
	// Count is the number of events that were still there.
	Count uint64 `json:"erased"`
	// Pending names the nodes whose files may still contain the events.
	Pending []string `json:"pending"`
	// ReasonsLeft names the consumers whose reasons for failures may still quote events that retention has removed. That
	// only happens during an upgrade, so repeat the erasure with Expired after it.
	ReasonsLeft []string `json:"reasons_left,omitzero"`
}

// Erasures describes all erasures of a log.
type Erasures struct {
	// Count is the number of events that were ever erased.
	Count uint64 `json:"erased"`
	// Pending names the nodes whose files may still contain erased events.
	Pending []string `json:"pending"`
	// Absent names the Pending nodes that have no vote, and don't respond. They stay pending until they return, or
	// until the cluster forgets them.
	Absent []string `json:"absent,omitempty"`
	// Recent has the last requests, the newest first.
	Recent []ErasureRecord `json:"recent"`
	// Purging has the position that each node's running purge has reached, by the node's name. It only shows
	// progress: a node that isn't listed may still be pending.
	Purging map[string]uint64 `json:"purging,omitempty"`
}

// ErasureRecord is what the log remembers about an [Erasure] or a [Forgetting]. If the request removed
// something other than stored events, Reason begins by saying what.
type ErasureRecord struct {
	At time.Time `json:"at"`
	// By is the name of the token that sent the request, or "" if there was none.
	By     string `json:"by"`
	Reason string `json:"reason"`
	// Count is the number of events that were still there.
	Count uint64 `json:"count"`
}
