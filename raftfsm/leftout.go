package raftfsm

import (
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// LeftOut describes the entries after a restored state, without applying them.
type LeftOut struct {
	store *store.Store
	// meters and newTopics follow the entries, because operations name a meter by its number, and a balance
	// gets no number if its topic of grants is in use.
	meters    meter.Set
	newTopics map[string]bool
}

// LeftOutEntry is what an entry asks for.
type LeftOutEntry struct {
	Changes []LeftOutChange
	// Publishes is set if the entry has events. Destroys is set if a person asks it to remove events or totals.
	Publishes, Destroys bool
	// LastErased and LastTrimmed are the highest positions that an erasure and retention remove, or 0.
	LastErased, LastTrimmed uint64
}

// LeftOutChange is a manual change. Unlike a [ManualChange], it's only for people who may read the backups.
type LeftOutChange struct {
	Text string
	// Request is what the person has asked for, such as an [oncelog.Erasure] or a [TokenRequest]. It's nil if the log lacks the
	// facts for repeating that.
	Request any
}

// LeftOut begins after the applied entry. The state machine must apply no more entries while the result is in use.
func (f *FSM) LeftOut() *LeftOut {
	return &LeftOut{store: f.store, meters: f.shown.Load().meters, newTopics: make(map[string]bool)}
}

// Next describes the next entry.
func (l *LeftOut) Next(entry *raft.Log) (e LeftOutEntry) {
	if entry.Type != raft.LogCommand {
		return e
	}
	c, err := Decode(entry.Data)
	if err != nil {
		e.Changes = []LeftOutChange{{Text: "check your own records: this version can't read the entry"}}
		return e
	}
	for _, b := range c.Batches {
		if isKinds(&b) { // its operations only look like trims
			continue
		}
		if len(b.Records) > 0 && b.Holds == nil {
			e.Publishes = true
			store.AddTopics(l.newTopics, b.Records)
		}
		l.addBatch(&e, b.Operations)
	}
	return e
}

func (l *LeftOut) addBatch(e *LeftOutEntry, operations []Operation) {
	last := ""
	for i := range operations {
		o := &operations[i]
		d := o.describe(l.meters, operations)
		e.LastErased = max(e.LastErased, d.erased)
		e.LastTrimmed = max(e.LastTrimmed, d.trimmed)
		// One request to forget rows can take many operations.
		if d.text == "" || d.text == last {
			continue
		}
		last = d.text
		if o.has(definesMeters) && !l.follow(o) {
			continue
		}
		e.Changes = append(e.Changes, LeftOutChange{Text: d.text, Request: d.request})
		e.Destroys = e.Destroys || o.has(destroys)
	}
}

// follow applies an operation to the meters. It returns false if the operation was rejected, or had no effect.
func (l *LeftOut) follow(o *Operation) bool {
	hasTopic := func(name string) bool { return l.newTopics[name] || l.store.HasTopic(name) }
	d := draft{machine: machine{meters: l.meters}, hasTopic: hasTopic}
	d.isMeterReady = func(uint32) bool { return true } // the proposer has checked that
	o.declaration().apply(&d, o)
	if d.err != nil || d.hasNoEffect {
		return false
	}
	l.meters = d.meters
	if m := l.meters.Numbered(o.Subject); m != nil && m.Thresholds != nil { // thresholds create their topic
		l.newTopics[m.Thresholds.Topic] = true
	}
	return true
}
