package wire

import (
	"time"

	"github.com/oncelog/oncelog"
)

// ruleDocument is a retention rule.
type ruleDocument struct {
	Topic     string        `json:"topic,omitempty"`
	MaxAge    time.Duration `json:"max_age_seconds,omitzero"`
	MaxEvents uint64        `json:"max_events,omitzero"`
	MaxBytes  uint64        `json:"max_bytes,omitzero"`
	Resting   bool          `json:"resting,omitzero"`
	Forever   bool          `json:"forever,omitzero"`
	Literal   bool          `json:"literal,omitzero"`
	KeepKeys  time.Duration `json:"keep_keys_seconds,omitzero"`
}

// AppendRule appends a retention rule. It is both the body of the request to set the rule and the
// response.
func AppendRule(dst []byte, r *oncelog.RetentionRule) ([]byte, error) {
	return appendDocument(dst, r)
}

// AppendRules appends a list of rules.
func AppendRules(dst []byte, rules []oncelog.RetentionRule) ([]byte, error) {
	return appendDocument(dst, rules)
}

// DecodeRules decodes the text written by AppendRules.
func DecodeRules(text []byte) ([]oncelog.RetentionRule, error) {
	return decode[[]oncelog.RetentionRule](text)
}

// Rule decodes the body of the request to set a retention rule, as strictly as events.
func (d *Decoder) Rule(text []byte) (oncelog.RetentionRule, error) {
	var doc struct {
		ruleDocument
		strict
	}
	err := d.request("retention rule", text, &doc, func() error {
		if doc.Resting {
			d.errors.addAt("/resting", "can't be set: a rule that is set does not rest; leave it out")
		}
		return (*oncelog.RetentionRule)(&doc.ruleDocument).Validate()
	})
	return oncelog.RetentionRule(doc.ruleDocument), err
}

type cutoffDocument struct {
	FirstID uint64 `json:"first_id"`
}

// AppendCutoff appends the position of the first event that a rule would keep.
func AppendCutoff(dst []byte, first uint64) ([]byte, error) {
	return appendDocument(dst, cutoffDocument{first})
}

// DecodeCutoff decodes the text written by AppendCutoff.
func DecodeCutoff(text []byte) (uint64, error) {
	doc, err := decode[cutoffDocument](text)
	return doc.FirstID, err
}

type keepKeysDocument struct {
	KeepKeys time.Duration `json:"keep_keys_seconds,omitzero"`
}

// AppendKeepKeys appends after how long a topic's keys can expire.
func AppendKeepKeys(dst []byte, keep time.Duration) ([]byte, error) {
	return appendDocument(dst, keepKeysDocument{keep})
}

// DecodeKeepKeys decodes the text written by AppendKeepKeys.
func DecodeKeepKeys(text []byte) (time.Duration, error) {
	doc, err := decode[keepKeysDocument](text)
	return doc.KeepKeys, err
}

type futureDocument struct {
	Topics map[string]time.Time `json:"topics"`
}

// AppendFutureDates appends the greatest timestamps of some topics.
func AppendFutureDates(dst []byte, dates map[string]time.Time) ([]byte, error) {
	return appendDocument(dst, futureDocument{dates})
}

// DecodeFutureDates decodes the text written by AppendFutureDates.
func DecodeFutureDates(text []byte) (map[string]time.Time, error) {
	doc, err := decode[futureDocument](text)
	return doc.Topics, err
}
