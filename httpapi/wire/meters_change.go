package wire

import "github.com/oncelog/oncelog"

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
