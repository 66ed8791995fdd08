package oncelog

import (
	"encoding/json"
	"strings"
	"time"
)

// RetentionRule defines how long the log keeps the events of a topic. Events beyond any of the
// limits are removed, the oldest first. If a removed event is published again, it's still a
// duplicate, unless KeepKeys has let its key expire.
//
// Events are removed in blocks, so the log often keeps a few more than the rule requires, and never
// fewer.
type RetentionRule struct {
	// Topic is the name of a topic, or a prefix followed by *. An exact name wins over any prefix,
	// and a longer prefix over a shorter one. The default rule, whose Topic is "", applies to all
	// other topics.
	Topic string `json:"topic,omitempty"`
	// MaxAge is the maximum time since the log received an event, in whole seconds. MaxEvents and
	// MaxBytes limit the whole topic. 0 means no limit.
	MaxAge    time.Duration `json:"max_age_seconds,omitzero"`
	MaxEvents uint64        `json:"max_events,omitzero"`
	MaxBytes  uint64        `json:"max_bytes,omitzero"`
	// Resting means that the rule removes nothing until someone sets it again. When a cluster is
	// restored from a backup, all its rules rest: most events could be older than the limit by
	// then.
	Resting bool `json:"resting,omitzero"`
	// Forever makes the rule keep all events, whatever a more general rule says. The rule must not
	// have a limit then.
	Forever bool `json:"forever,omitzero"`
	// Literal means that Topic ends in *, but isn't a prefix. Only version 0.1.0 could set such a
	// rule, and an upgrade must not extend it to other topics.
	Literal bool `json:"literal,omitzero"`
	// KeepKeys lets the keys of removed events expire, so that the topic stops growing. A retry within this time is a
	// duplicate. A later retry is never stored if it has its original timestamp, but may be stored again if it has a new
	// one. KeepKeys needs a Topic, and must be at least [MinKeepKeys] and MaxAge. With 0, keys are permanent.
	KeepKeys time.Duration `json:"keep_keys_seconds,omitzero"`
}

// MinKeepKeys is the shortest [RetentionRule.KeepKeys].
const MinKeepKeys = time.Minute

// Validate returns a [*ValidationError] unless the rule can be set. It needs either a limit or
// Forever, an age in whole seconds, and a topic or a prefix. A rule that an earlier version has stored may be invalid.
func (r *RetentionRule) Validate() error {
	var f faults
	if r.Topic != "" {
		f.add("/topic", nameFault(r.Topic))
	}
	f.check(r.Topic != "*", "/topic", "must have a prefix before the *; leave it out for the default rule")
	f.check(!strings.Contains(strings.TrimSuffix(r.Topic, "*"), "*"), "/topic",
		"can only have a * at its end; name each topic, or a prefix such as invoice.*")
	f.check(!r.Literal, "/literal", "can't be set: a topic that ends in * is now a prefix")
	f.check(r.MaxAge >= 0 && r.MaxAge%time.Second == 0, "/max_age_seconds", "must be a whole number")
	hasLimit := r.MaxAge != 0 || r.MaxEvents != 0 || r.MaxBytes != 0
	f.check(hasLimit || r.Forever, "", "must have max_age_seconds, max_events, max_bytes or forever")
	f.check(!hasLimit || !r.Forever, "/forever", "can't be combined with a limit")
	f.add("/keep_keys_seconds", r.keepKeysFault())
	return f.err("retention rule")
}

func (r *RetentionRule) keepKeysFault() string {
	switch {
	case r.KeepKeys == 0:
		return ""
	case r.Topic == "":
		return "can't be part of the default rule; name a topic or a prefix"
	case r.Forever:
		return "can't be combined with forever, because an event keeps its key until it's removed"
	case r.KeepKeys < MinKeepKeys || r.KeepKeys%time.Second != 0:
		return "must be a whole number of at least 60"
	case r.KeepKeys < r.MaxAge:
		return "must be at least max_age_seconds, because an event keeps its key until it's removed"
	}
	return ""
}

// The limits of schemas.
const (
	// MaxSchemas is the maximum number of schemas in a cluster.
	MaxSchemas = 1000
	// MaxSchemaBytes is the maximum size of a [Schema.Document].
	MaxSchemaBytes = 64 << 10
)

// Schema defines which payloads a topic accepts. An event whose payload doesn't match is invalid,
// unless the log already has its key: a retry is still a duplicate.
type Schema struct {
	// Topic is the name of a topic, or a prefix followed by *. An exact name wins over any prefix,
	// and a longer prefix over a shorter one.
	Topic string `json:"topic"`
	// Document is a JSON Schema. It follows draft 2020-12, unless its $schema names another draft.
	Document json.RawMessage `json:"schema"`
}

// Validate returns a [*ValidationError] if no event can have the topic, or if the document is empty
// or too large. It doesn't check that the document is a JSON Schema.
func (s *Schema) Validate() error {
	var f faults
	f.add("/topic", nameFault(s.Topic))
	f.check(len(s.Document) > 0, "", "must not be empty")
	f.check(len(s.Document) <= MaxSchemaBytes, "", "is %d bytes long; at most %d are allowed",
		len(s.Document), MaxSchemaBytes)
	return f.err("schema")
}
