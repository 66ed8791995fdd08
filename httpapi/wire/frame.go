package wire

import (
	"time"

	"github.com/oncelog/oncelog"
)

type sampleDocument struct {
	Second     int64         `json:"second"`
	Commit     uint64        `json:"commit"`
	Stored     uint64        `json:"stored"`
	Duplicates uint64        `json:"duplicates"`
	P50        time.Duration `json:"p50"`
	P99        time.Duration `json:"p99"`
	Leader     string        `json:"leader"`
}

func (*sampleDocument) inMilliseconds() {}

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

func (*changeDocument) inMilliseconds() {}

type historyDocument struct {
	Samples []oncelog.Sample `json:"samples"`
	Changes []oncelog.Change `json:"changes"`
}

type frameDocument struct {
	At         time.Time       `json:"at"`
	Node       string          `json:"node"`
	Cluster    oncelog.Cluster `json:"cluster"`
	Stats      oncelog.Stats   `json:"stats"`
	TopicCount int             `json:"topics"`
	// Consumers and ConsumerCount are left out if there are no consumers.
	Consumers     []oncelog.Consumer `json:"consumers,omitzero"`
	ConsumerCount int                `json:"consumer_count,omitzero"`
	Sample        oncelog.Sample     `json:"sample"`
	Changes       []oncelog.Change   `json:"changes"`
	AgreedIndex   uint64             `json:"agreed_index"`
	AgreedEvents  uint64             `json:"-"`
	Differences   uint64             `json:"differences"`
	Differ        bool               `json:"differ"`
}

func (*frameDocument) inMilliseconds() {}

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

// AppendHistory appends the history that a node remembers.
func AppendHistory(dst []byte, h *oncelog.History) ([]byte, error) { return appendDocument(dst, h) }

// DecodeHistory decodes the text written by AppendHistory.
func DecodeHistory(text []byte) (oncelog.History, error) { return decode[oncelog.History](text) }

// AppendFrame appends a frame.
func AppendFrame(dst []byte, f *oncelog.Frame) ([]byte, error) { return appendDocument(dst, f) }

// DecodeFrame decodes the text written by AppendFrame.
func DecodeFrame(text []byte) (oncelog.Frame, error) { return decode[oncelog.Frame](text) }
