package store

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// A refused event is only in the Raft log, and a retry puts it there again. That requires a purge if an
// erasure has covered the event since it was refused. Other retries must not, or one customer's job could
// keep the nodes pending after another customer's erasure.
//
// So the store keeps these keys, after kindMeta and metaScopes. Earlier versions skip them, and they aren't
// part of the digest:
//
//	(nothing)             scopes, as JSON
//	'g', 8 bytes of hash  the log index of the last erasure that covered a group, as a u64
//	'r', a dedup key      the log index of a refusal, as a u64, unless it came before the first Scope

// Scope describes the refused events that an erasure covers. The zero Scope covers none.
type Scope struct {
	All bool
	// Fields selects the events of any topic by their texts. Hashes has the hash of each field's text, as in
	// a [meter.Prefix].
	Fields []string
	Hashes []byte
}

// maxFieldLists limits the work for each retry. A scope with yet other fields covers all refused events.
const maxFieldLists = 64

// scopes sums up the scopes of all erasures.
type scopes struct {
	// These are log indexes. Seen is the last purge that is included, Last is the last erasure that covered
	// any refused events, and All is the last erasure that covered them all.
	Seen uint64 `json:"seen"`
	Last uint64 `json:"last"`
	All  uint64 `json:"all"`
	// FieldLists has the distinct fields of the scopes, and gauges reads each list.
	FieldLists [][]string `json:"field_lists"`
	gauges     []*eval.Gauge
}

func scopesKey(rest ...byte) []byte { return append([]byte{kindMeta, metaScopes}, rest...) }

// groupKey returns the key for the texts of one of [scopes.FieldLists]. A collision only costs a purge.
func groupKey(list int, hashes []byte) []byte {
	hash := sha256.Sum256(append([]byte{byte(list)}, hashes...))
	return append(scopesKey('g'), hash[:8]...)
}

func refusalKey(k dedup.Key) []byte {
	key := k.Encode()
	return refusalKeyOf(key[:])
}

func refusalKeyOf(encoded []byte) []byte { return append(scopesKey('r'), encoded...) }

// readScopes reads the scopes of a database.
func readScopes(db pebble.Reader) (s scopes, err error) {
	value, err := view.GetIfAny(db, scopesKey())
	if value == nil {
		return s, err
	}
	if err := errors.Join(json.Unmarshal(value, &s), s.addGauges()); err != nil {
		return s, fmt.Errorf("%w: the scopes of erasures: %s", oncelog.ErrCorrupt, err.Error())
	}
	return s, nil
}

// addGauges creates the gauges that are missing.
func (s *scopes) addGauges() error {
	for _, fields := range s.FieldLists[len(s.gauges):] {
		plan, err := eval.NewMeterPlan(&oncelog.Meter{By: fields}, nil)
		if err != nil {
			return err
		}
		s.gauges = append(s.gauges, plan.NewGauge())
	}
	return nil
}

// addScope records the scope of the purge at a log index.
func (t *txn) addScope(index uint64, scope Scope) error {
	s := &t.meters.scopes
	// Even a scope that covers nothing is recorded, or noteRefusals would assume that it covered everything.
	s.Seen = index
	list := slices.IndexFunc(s.FieldLists, func(fields []string) bool { return slices.Equal(fields, scope.Fields) })
	if list < 0 && scope.Fields != nil && len(s.FieldLists) < maxFieldLists {
		list = len(s.FieldLists)
		s.FieldLists = append(s.FieldLists, scope.Fields)
	}
	switch {
	case list >= 0:
		s.Last = index
		if err := errors.Join(s.addGauges(), t.setIndex(groupKey(list, scope.Hashes), index)); err != nil {
			return err
		}
	// Fields that found no room in FieldLists cover everything. That can cost extra purges, but misses none.
	case scope.All || scope.Fields != nil:
		s.Last, s.All = index, index
	}
	value, _ := json.Marshal(s) // numbers and texts always have an encoding
	return t.batch.Set(scopesKey(), value, nil)
}

// noteRefusals records a step's new refusals, and notices a retry that requires a purge.
func (t *txn) noteRefusals(step *Step, events []stagedEvent) error {
	s := &t.meters.scopes
	// An earlier version has applied that purge without recording its scope, so assume the widest one.
	if step.LastPurge > s.Seen {
		if err := t.addScope(step.LastPurge, Scope{All: true}); err != nil {
			return err
		}
	}
	for i := range events {
		// Without its key, nothing shows whether the event was once refused.
		if s.Last > 0 && (*step.Outcomes)[i].IsTooOld() {
			t.retried = step.Index
		}
		v := &t.slots[events[i].slot]
		if !v.IsRefused() {
			continue
		}
		// fresh stays set for the whole transaction, which can have both the refusal and its retries.
		isFirst := v.fresh && !v.noted
		v.noted = true
		switch {
		case s.Last == 0: // any scope will come after this refusal, so there is no need for its index
		case isFirst:
			if err := t.setIndex(refusalKey(v.Key), step.Index); err != nil {
				return err
			}
		// One covered retry marks the whole log entry, so its other events need no lookup.
		case t.retried < step.Index:
			isCovered, err := t.isCovered(v.Key, events[i].record)
			if err != nil {
				return err
			}
			if isCovered {
				t.retried = step.Index
			}
		}
	}
	return nil
}

// isCovered reports whether an erasure has covered an event since it was refused.
func (t *txn) isCovered(key dedup.Key, r layout.Record) (bool, error) {
	s := &t.meters.scopes
	covered := s.All
	r.View(0, &t.meters.event)
	var reading eval.Reading
	for list, gauge := range s.gauges {
		gauge.Read(&t.meters.event, &reading)
		// Only the hashes of the texts are used, so any meter's number will do.
		group := meter.PrefixOf(0)
		for _, text := range reading.Group.Texts() {
			group = group.With(string(text))
		}
		index, err := t.getIndex(groupKey(list, group.Hashes()))
		if err != nil {
			return false, err
		}
		covered = max(covered, index)
	}
	if covered == 0 {
		return false, nil
	}
	refused, err := t.getIndex(refusalKey(key))
	// A refusal from before the first scope has no index, and reads as 0, which every erasure comes after.
	return refused <= covered, err
}

// setIndex stores a log index under a key.
func (t *txn) setIndex(key []byte, index uint64) error {
	if t.indexes == nil {
		t.indexes = make(map[string]uint64)
	}
	t.indexes[string(key)] = index
	return t.batch.Set(key, binary.BigEndian.AppendUint64(nil, index), nil)
}

// getIndex returns what setIndex has stored, or 0.
func (t *txn) getIndex(key []byte) (uint64, error) {
	if index, found := t.indexes[string(key)]; found {
		return index, nil
	}
	value, err := view.GetIfAny(t.gen.db, key)
	if value == nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%w: entry %x of an erasure's scope", oncelog.ErrCorrupt, key)
	}
	return binary.BigEndian.Uint64(value), err
}
