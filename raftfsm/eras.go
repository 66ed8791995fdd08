package raftfsm

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/era"
	"github.com/oncelog/oncelog/raftfsm/internal/version"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// The store looks up all keys of a transaction before its first step, and an entry can have events after an operation.
// So whatever changes eras takes effect at the end of its entry, which also ends the transaction.

// MaxLead is how far a new event's timestamp may be ahead of the clock, if its key can expire.
const MaxLead = era.MaxLead

func newEraChange(c era.Change) Operation {
	return Operation{Code: ChangeEra, Argument: encodeList([]era.Change{c})}
}

// eraChange returns what was passed to newEraChange. The argument must have the right length.
func (o *Operation) eraChange() era.Change {
	changes, _ := decodeList[era.Change](o.Argument)
	return changes[0]
}

func checkEraChange(o *Operation) error {
	if len(o.Argument) != binary.Size(era.Change{}) {
		return o.malformed()
	}
	// A Keep of 0 would match a topic whose keys are permanent again.
	if c := o.eraChange(); c.Action < era.End || c.Action > era.Drop || c.Keep <= 0 {
		return o.malformed()
	}
	return nil
}

func (d *draft) changeEra(o *Operation) { d.eraStep.Changes = append(d.eraStep.Changes, o.eraChange()) }

// usesEras is already true after useEras, although the version only rises at the end of that batch.
func (m *machine) usesEras() bool { return m.version >= version.Eras || m.eraStep.HasNewRules }

// useEras notes that the rules for keys may have changed. The batch must raise the version to at least [version.Eras].
func (d *draft) useEras() {
	d.eraStep.HasNewRules = true
	d.noteGrantTopics()
}

// appendEraStep ends an entry with the step that changes eras, if it needs one.
func (m *machine) appendEraStep(steps []store.Step) []store.Step {
	if m.eraStep.IsZero() {
		return steps
	}
	step := store.Step{Eras: m.eraStep, Rule: m.keyRule(), Tick: m.consumers.Tick, ProcessedAt: m.clock}
	m.eraStep = store.EraStep{}
	return append(steps, step)
}

// endsForEras reports whether a transaction must end after these steps.
func endsForEras(steps []store.Step) bool {
	return len(steps) > 0 && !steps[len(steps)-1].Eras.IsZero()
}

// keyRule returns [store.Step.Rule]. Later changes of the machine don't affect it.
func (m *machine) keyRule() func(topic string) oncelog.RetentionRule {
	if !m.usesEras() {
		return nil
	}
	rules, grants := m.rules, m.grantTopics
	return func(topic string) oncelog.RetentionRule {
		if grants.has(topic) {
			return oncelog.RetentionRule{}
		}
		return rules.find(topic)
	}
}

// KeysExpire reports whether a rule lets a topic's keys expire, even if that rule is paused.
func (f *FSM) KeysExpire(topic string) bool {
	rule := f.shown.Load().keyRule()
	return rule != nil && rule(topic).KeepKeys > 0
}

// grantTopics has the topics of grants of all balances since the log's first rule with keep-keys, including removed
// balances. Their keys never expire, because programs repeat grants on purpose, with new timestamps. The list is sorted,
// and never modified.
type grantTopics []string

// metaGrantTopics is the name of the list in the store's metadata. Each topic follows its length as a u8.
const metaGrantTopics = "grant-topics"

func (g grantTopics) has(topic string) bool {
	_, found := slices.BinarySearch(g, topic)
	return found
}

// noteGrantTopics adds the topics of the current balances. Before the first rule, earlier versions may share the log.
func (d *draft) noteGrantTopics() {
	if !d.usesEras() {
		return
	}
	for _, m := range d.meters.All {
		if at, found := slices.BinarySearch(d.grantTopics, m.Grants); m.IsBalance() && !found {
			d.grantTopics = slices.Insert(slices.Clone(d.grantTopics), at, m.Grants)
			d.change(metaGrantTopics, d.grantTopics.encode())
		}
	}
}

func (g grantTopics) encode() (data []byte) {
	for _, topic := range g {
		data = append(append(data, byte(len(topic))), topic...)
	}
	return data
}

func decodeGrantTopics(data []byte) (g grantTopics, err error) {
	for len(data) > 0 {
		end := 1 + int(data[0])
		if end > len(data) {
			return nil, errors.New("a topic is cut off")
		}
		g = append(g, string(data[1:end]))
		data = data[end:]
	}
	return g, nil
}
