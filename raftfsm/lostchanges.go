package raftfsm

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// ManualChange is a change that a person has asked for, such as an erasure or a revoked token.
//
// If a log yields to a related log, publishers can resend its events, but no program repeats its
// manual changes. So the state machine lists them, and the log that continues shows those that it
// lacks. Earlier versions don't keep the list, so it isn't part of the digest.
type ManualChange struct {
	// Log is the cluster in which the change was made, and Index is the entry of its Raft log.
	Log   uuid.UUID `json:"log"`
	Index uint64    `json:"index"`
	At    time.Time `json:"at"`
	// Text tells a person how to repeat the change.
	Text string `json:"text"`
	// Position is the highest position of an event that Text names, or 0.
	Position uint64 `json:"position,omitzero"`
}

// manualChanges lists the manual changes of a log and its ancestors, oldest first. It's never
// modified. The store has it as JSON.
type manualChanges []ManualChange

const (
	metaManualChanges = store.Skipped + "manual-changes"
	// maxManualChanges limits the list. Its first changes then say that there were more.
	maxManualChanges = 100
	unlistedChanges  = "check this and earlier changes in your own records: there were too many to list"
)

// with appends a change.
func (all manualChanges) with(c ManualChange) manualChanges {
	all = append(slices.Clone(all), c)
	if len(all) <= maxManualChanges {
		return all
	}
	// Merge the two oldest changes of one log. Each log keeps its last index, which tells a related
	// log how many of its changes this one has.
	for i := 1; i < len(all); i++ {
		if all[i].Log == all[i-1].Log {
			all[i].Text, all[i].Position = unlistedChanges, 0
			return slices.Delete(all, i-1, i)
		}
	}
	return all[1:]
}

// noteManualChanges lists the manual changes among operations that have just been applied. meters
// are the meters before these operations.
func (m *machine) noteManualChanges(operations []Operation, meters meter.Set) {
	noted, last := false, ""
	for i := range operations {
		// One request to forget rows can take many operations.
		if d := operations[i].describe(meters, operations); d.text != "" && d.text != last {
			at := time.Unix(0, m.clock).UTC().Truncate(time.Second)
			m.manual = m.manual.with(ManualChange{
				Log: m.cluster, Index: m.index, At: at, Text: d.text, Position: d.erased,
			})
			noted, last = true, d.text
		}
	}
	if noted {
		data, _ := json.Marshal(m.manual) // only fails for a year after 9999, and the clock ends in 2262
		m.change(metaManualChanges, data)
	}
}

func decodeManualChanges(data []byte) (all manualChanges, err error) {
	err = json.Unmarshal(data, &all)
	return all, err
}

// ManualChanges returns the last manual changes of this log and its ancestors, oldest first. The
// caller must not modify them.
func (f *FSM) ManualChanges() []ManualChange { return f.shown.Load().manual }

// ManualChangesIn returns the texts of the manual changes that an entry asks for, without applying it. For a run
// of entries, [FSM.LeftOut] knows more.
func (f *FSM) ManualChangesIn(entry *raft.Log) (texts []string) {
	if entry.Type != raft.LogCommand {
		return nil
	}
	c, err := Decode(entry.Data)
	if err != nil {
		return []string{"check your own records: this version can't read the entry"}
	}
	for _, b := range c.Batches {
		for i := range b.Operations {
			if text := b.Operations[i].describe(f.shown.Load().meters, b.Operations).text; text != "" {
				texts = append(texts, text)
			}
		}
	}
	return slices.Compact(texts)
}
