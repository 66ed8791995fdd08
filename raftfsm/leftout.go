package raftfsm

import (
	"slices"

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
	// Args are the arguments of the oncelog command that repeats the change in the restored log, and Input is its
	// standard input. Args is empty if there is no such command.
	Args  []string
	Input string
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
		text, erased := o.describe(l.meters)
		e.LastErased = max(e.LastErased, erased)
		if o.Code == TrimTopic && o.Subject != timeSubject {
			e.LastTrimmed = max(e.LastTrimmed, o.trim().Last)
		}
		// One request to forget rows can take many operations.
		if text == "" || text == last {
			continue
		}
		last = text
		change := l.repeat(o, text, operations)
		if !l.follow(o) {
			continue
		}
		e.Changes = append(e.Changes, change)
		e.Destroys = e.Destroys || slices.Contains([]OperationCode{EraseEvents, ForgetRows, RemoveMeter, SetRetention, SetKeep}, o.Code)
	}
}

// follow keeps the meters up to date. It returns false for a definition that has created no meter, for a change
// without an effect, and for what was rejected.
func (l *LeftOut) follow(o *Operation) bool {
	hasTopic := func(name string) bool { return l.newTopics[name] || l.store.HasTopic(name) }
	d := draft{machine: machine{meters: l.meters}, hasTopic: hasTopic}
	d.isMeterReady = func(uint32) bool { return true } // the proposer has checked that
	switch o.Code {
	case RemoveMeter:
		if m := l.meters.Numbered(o.Subject); m != nil && m.Protected {
			return false
		}
		l.meters = l.meters.Without(o.Subject)
	case ChangeMeter:
		d.changeMeter(o)
		l.meters = d.meters
		return len(d.step.Meters) > 0
	case CreateMeter:
		d.createMeter(o)
		l.meters = d.meters
		return d.result == 1
	case SetThresholds, SetNewRules:
		d.setThresholds(o)
		if d.err != nil {
			return false
		}
		l.meters = d.meters
		l.newTopics[o.thresholds().Notices] = true
	default:
	}
	return true
}
