package raftfsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// MaxRules is the maximum number of retention rules.
const MaxRules = 1000

// ErrTooManyRules means that a batch would result in more than [MaxRules] retention rules. The
// batch changes nothing.
var ErrTooManyRules = errors.New("there are 1,000 retention rules already")

// rules contains the retention rules by topic. It's never modified. The state machine only stores
// the rules: the leader plans trims according to them, and all nodes apply the trims.
type rules map[string]oncelog.RetentionRule

// metaRetention is the name of the rules in the store's metadata.
const metaRetention = "retention"

// ruleBytes is the length of an encoded rule without its topic:
//
//	0  u8       length of the topic, 0 for the default rule
//	1           topic
//	   3 × u64  seconds, events, bytes; 0 means no limit
//	   u64      only with keepKeysFlag: the seconds for which keys are kept
const ruleBytes = 1 + 3*8

// These flags share the u64 of the seconds, and need [KindFilters]. A topic that ends in * is only a
// prefix with prefixFlag, because version 0.1.0 accepted it as a name.
const (
	prefixFlag  = 1 << 63
	foreverFlag = 1 << 62
	// keepKeysFlag needs [KindEras].
	keepKeysFlag = 1 << 61
)

// A resting rule removes nothing until someone sets it again. Earlier versions don't know resting
// rules, but must not remove anything either when they lead. So a resting rule is stored with
// limits that no log reaches: restingSeconds (136 years) is added to its age, and restingLimit to
// its numbers of events and bytes. Earlier versions show these limits to users.
const (
	restingSeconds = 1 << 32
	restingLimit   = 1 << 63
	// maxSeconds is the maximum age that fits into a [time.Duration].
	maxSeconds = uint64(math.MaxInt64 / time.Second)
)

// NewRetention returns the operation that sets the rule of a topic. To remove a topic's rule, set
// one without a limit.
func NewRetention(r oncelog.RetentionRule) Operation {
	return Operation{Code: SetRetention, Argument: appendRule(nil, r), kind: kindOfRule(r)}
}

func isRemoval(r oncelog.RetentionRule) bool { return r == oncelog.RetentionRule{Topic: r.Topic} }

func flagsOf(r oncelog.RetentionRule) (flags uint64) {
	if strings.HasSuffix(r.Topic, "*") && !r.Literal && !isRemoval(r) {
		flags |= prefixFlag
	}
	if r.Forever {
		flags |= foreverFlag
	}
	if r.KeepKeys > 0 {
		flags |= keepKeysFlag
	}
	return flags
}

// kindOfRule returns the kind of command that a rule needs, or 0 if any kind will do.
func kindOfRule(r oncelog.RetentionRule) Kind {
	if r.KeepKeys > 0 {
		return KindEras
	}
	if flagsOf(r) != 0 {
		return KindFilters
	}
	return 0
}

func appendRule(dst []byte, r oncelog.RetentionRule) []byte {
	dst = append(dst, byte(len(r.Topic)))
	dst = append(dst, r.Topic...)
	seconds, events, bytes := uint64(r.MaxAge/time.Second), r.MaxEvents, r.MaxBytes
	if r.Resting {
		seconds = min(seconds+restingSeconds, maxSeconds)
		events, bytes = events|restingLimit, bytes|restingLimit
	}
	numbers := []uint64{seconds | flagsOf(r), events, bytes}
	if r.KeepKeys > 0 {
		numbers = append(numbers, uint64(r.KeepKeys/time.Second))
	}
	return append(dst, encodeList(numbers)...)
}

// decodeRule decodes the first rule in data.
func decodeRule(data []byte) (r oncelog.RetentionRule, rest []byte, err error) {
	if len(data) == 0 || len(data) < ruleBytes+int(data[0]) {
		return r, nil, fmt.Errorf("a retention rule of %d bytes", len(data))
	}
	end := 1 + int(data[0])
	numbers := data[end:]
	flags := binary.BigEndian.Uint64(numbers) & (prefixFlag | foreverFlag | keepKeysFlag)
	seconds := binary.BigEndian.Uint64(numbers) &^ flags
	if seconds > maxSeconds {
		return r, nil, fmt.Errorf("a retention rule of %d seconds", seconds)
	}
	r = oncelog.RetentionRule{
		Topic: string(data[1:end]), MaxEvents: binary.BigEndian.Uint64(numbers[8:]),
		MaxBytes: binary.BigEndian.Uint64(numbers[16:]), Forever: flags&foreverFlag != 0,
	}
	if seconds >= restingSeconds && r.MaxEvents >= restingLimit && r.MaxBytes >= restingLimit {
		seconds -= restingSeconds
		r.MaxEvents -= restingLimit
		r.MaxBytes -= restingLimit
		r.Resting = true
	}
	r.MaxAge = time.Duration(seconds) * time.Second
	rest = numbers[24:]
	if flags&keepKeysFlag != 0 {
		if len(rest) < 8 || binary.BigEndian.Uint64(rest) > maxSeconds {
			return r, nil, fmt.Errorf("a retention rule for %q without a valid time for its keys", r.Topic)
		}
		r.KeepKeys = time.Duration(binary.BigEndian.Uint64(rest)) * time.Second
		rest = rest[8:]
	}
	r.Literal = flagsOf(r)&^flags == prefixFlag
	if flagsOf(r) != flags {
		return r, nil, fmt.Errorf("a retention rule for %q with the flags %#x", r.Topic, flags)
	}
	return r, rest, nil
}

func checkRule(o *Operation) error {
	rule, rest, err := decodeRule(o.Argument)
	if err != nil || len(rest) > 0 {
		return o.malformed()
	}
	o.kind = kindOfRule(rule)
	return nil
}

func (d *draft) applyRule(o *Operation) {
	rule, _, _ := decodeRule(o.Argument) // check has accepted it
	d.rules = maps.Clone(d.rules)
	d.rules[rule.Topic] = rule
	if isRemoval(rule) {
		delete(d.rules, rule.Topic)
	}
	d.change(metaRetention, d.rules.encode())
	// Even a removal can put topics under a rule with keep-keys.
	if d.usesEras() || rule.KeepKeys > 0 {
		d.useEras()
	}
}

// find returns the rule of a topic: the one with its name, or else the one with the longest prefix, or else the default
// rule. It decides which topics get eras, so it's part of the log's format.
func (r rules) find(topic string) oncelog.RetentionRule {
	if rule, ok := r[topic]; ok {
		return rule
	}
	pattern := []byte(topic)
	for end := len(topic); end > 0; end-- {
		pattern = append(pattern[:end], '*')
		if rule, ok := r[string(pattern)]; ok && !rule.Literal {
			return rule
		}
	}
	return r[""]
}

// rest returns a copy of the rules. Each rule that could remove events rests there.
func (r rules) rest() rules {
	resting := make(rules, len(r))
	for topic, rule := range r {
		rule.Resting = !rule.Forever
		resting[topic] = rule
	}
	return resting
}

// sorted returns the rules sorted by topic.
func (r rules) sorted() []oncelog.RetentionRule {
	sorted := make([]oncelog.RetentionRule, 0, len(r))
	for _, topic := range slices.Sorted(maps.Keys(r)) {
		sorted = append(sorted, r[topic])
	}
	return sorted
}

// encode returns the rules in the format of the store and the digest.
func (r rules) encode() (data []byte) {
	for _, rule := range r.sorted() {
		data = appendRule(data, rule)
	}
	return data
}

func decodeRules(data []byte) (rules, error) {
	r := make(rules)
	for len(data) > 0 {
		rule, rest, err := decodeRule(data)
		if err != nil {
			return nil, err
		}
		r[rule.Topic] = rule
		data = rest
	}
	return r, nil
}

// Retention returns the retention rules sorted by topic.
func (f *FSM) Retention() []oncelog.RetentionRule { return f.shown.Load().rules.sorted() }

// The argument of a TrimTopic is four u64: the first position that is kept, the last position that
// is removed, and the number of removed events and their bytes.
const trimBytes = 4 * 8

// NewTrim returns the operation that applies a trim.
func NewTrim(cut store.Trim) Operation {
	return Operation{
		Code: TrimTopic, Subject: cut.Topic, Argument: encodeList([]uint64{cut.First, cut.Last, cut.Events, cut.Bytes}),
	}
}

// trim returns the trim that was passed to NewTrim.
func (o *Operation) trim() store.Trim {
	n, _ := decodeList[uint64](o.Argument) // check has accepted it
	return store.Trim{Topic: o.Subject, First: n[0], Removed: store.Removed{Last: n[1], Events: n[2], Bytes: n[3]}}
}

func (d *draft) applyTrim(o *Operation) { d.step.Trims = append(d.step.Trims, o.trim()) }
