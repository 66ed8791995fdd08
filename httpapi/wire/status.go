package wire

import (
	"time"

	"github.com/oncelog/oncelog"
)

// topicDocument has the number of keys that a topic still has, instead of the expired ones.
type topicDocument struct {
	Topic      string    `json:"topic"`
	Count      uint64    `json:"count"`
	FirstID    uint64    `json:"first_id"`
	LastID     uint64    `json:"last_id"`
	Retained   uint64    `json:"retained"`
	Bytes      uint64    `json:"bytes"`
	Keys       uint64    `json:"keys"`
	KeyHorizon time.Time `json:"key_horizon,omitzero"`
}

func newTopicDocument(t *oncelog.TopicStats) topicDocument {
	return topicDocument{t.Topic, t.Count, t.FirstID, t.LastID, t.Retained, t.Bytes, t.Keys(), t.KeyHorizon}
}

func (d *topicDocument) stats() oncelog.TopicStats {
	return oncelog.TopicStats{
		Topic: d.Topic, Count: d.Count, FirstID: d.FirstID, LastID: d.LastID, Retained: d.Retained, Bytes: d.Bytes,
		ExpiredKeys: d.Count - d.Keys, KeyHorizon: d.KeyHorizon,
	}
}

// changeDocument has only the fields that apply to What.
type changeDocument struct {
	At     time.Time            `json:"at"`
	What   oncelog.ChangeKind   `json:"what"`
	From   string               `json:"from,omitzero"`
	To     string               `json:"to,omitzero"`
	Why    oncelog.ChangeReason `json:"why,omitzero"`
	Gap    int64                `json:"gap_ms,omitzero"`
	Term   uint64               `json:"term,omitzero"`
	Name   string               `json:"name,omitzero"`
	Behind *uint64              `json:"behind,omitzero"`
}

func newChangeDocument(c *oncelog.Change) changeDocument {
	doc := changeDocument{At: c.At, What: c.What, From: c.From, To: c.To, Why: c.Why, Term: c.Term, Name: c.Name}
	if c.Gap > 0 {
		doc.Gap = max(1, c.Gap.Round(time.Millisecond).Milliseconds())
	}
	if c.What == oncelog.NodeBack {
		doc.Behind = &c.Behind
	}
	return doc
}

func (doc *changeDocument) change() oncelog.Change {
	c := oncelog.Change{
		At: doc.At, What: doc.What, From: doc.From, To: doc.To, Why: doc.Why, Term: doc.Term,
		Gap: time.Duration(doc.Gap) * time.Millisecond, Name: doc.Name,
	}
	if doc.Behind != nil {
		c.Behind = *doc.Behind
	}
	return c
}
