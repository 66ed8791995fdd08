package wire

import (
	"errors"

	"github.com/oncelog/oncelog"
)

// meterChangeDocument is [oncelog.MeterChange]. A nil list is left out, unlike an empty one.
type meterChangeDocument struct {
	Topics    oncelog.TopicPatterns `json:"topics,omitzero"`
	Where     []string              `json:"where,omitzero"`
	Aliases   []string              `json:"aliases,omitzero"`
	Protected *bool                 `json:"protected,omitzero"`
}

// AppendMeterChange appends the body of the request to change a meter.
func AppendMeterChange(dst []byte, c oncelog.MeterChange) ([]byte, error) {
	return appendDocument(dst, meterChangeDocument(c))
}

// MeterChange decodes the text written by AppendMeterChange, as strictly as events. The caller must validate the result.
func (d *Decoder) MeterChange(text []byte) (oncelog.MeterChange, error) {
	var doc struct {
		meterChangeDocument
		fixedFields
		strict
	}
	err := d.request("change of a meter", text, &doc, func() error { return nil })
	return oncelog.MeterChange(doc.meterChangeDocument), err
}

// fixedFields has the rest of a meter's definition, so that each gets its own advice.
type fixedFields struct {
	Sum    fixedSum  `json:"sum"`
	By     fixedBy   `json:"by"`
	Keep   otherKeep `json:"keep"`
	Also   fixed     `json:"also"`
	Window fixed     `json:"window"`
	Zone   fixed     `json:"zone"`
	Grants fixed     `json:"grants"`
	After  fixed     `json:"after"`
}

type (
	fixed     struct{}
	fixedSum  struct{}
	fixedBy   struct{}
	otherKeep struct{}
)

// UnmarshalJSON implements [json.Unmarshaler].
func (*fixed) UnmarshalJSON([]byte) error {
	return errors.New("can't be changed, because the rows depend on it; create a second meter")
}

// UnmarshalJSON implements [json.Unmarshaler].
func (*fixedSum) UnmarshalJSON([]byte) error {
	return errors.New(`can't be changed; to read the amount from another field, add an alias, as in "aliases": ["usd=cost"]`)
}

// UnmarshalJSON implements [json.Unmarshaler].
func (*fixedBy) UnmarshalJSON([]byte) error {
	return errors.New("can't be changed, because the rows depend on it; keep sending the old fields, or create a second meter")
}

// UnmarshalJSON implements [json.Unmarshaler].
func (*otherKeep) UnmarshalJSON([]byte) error {
	return errors.New("isn't part of a change; set it with PUT /meters/{name}/keep")
}

// revisionDocument is [oncelog.MeterRevision].
type revisionDocument struct {
	Topics  oncelog.TopicPatterns `json:"topics"`
	Where   []string              `json:"where"`
	Aliases []string              `json:"aliases"`
	After   uint64                `json:"after"`
}

func newRevisionDocuments(all []oncelog.MeterRevision) (docs []revisionDocument) {
	for _, r := range all {
		docs = append(docs, revisionDocument(r))
	}
	return docs
}

func revisionsOf(docs []revisionDocument) (all []oncelog.MeterRevision) {
	for _, d := range docs {
		// Like the meter's own lists, an empty one becomes nil.
		where, aliases := append([]string(nil), d.Where...), append([]string(nil), d.Aliases...)
		all = append(all, oncelog.MeterRevision{Topics: d.Topics, Where: where, Aliases: aliases, After: d.After})
	}
	return all
}
