package wire

import (
	"slices"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
)

// A form is how the API writes a type. Rare and small documents are encoded with reflection, in the
// forms of all their parts.
type form struct {
	marshal   *json.Marshalers
	unmarshal *json.Unmarshalers
}

// typeForms has the forms of the types of package oncelog. Most of them are structs with the same
// fields and the names of the API, so Go can convert one to the other.
var typeForms = []form{
	like(func(s *oncelog.Stats) any { return (*statsDocument)(s) }),
	like(func(c *oncelog.Cluster) any { return (*clusterDocument)(c) }),
	like(func(h *oncelog.Health) any { return (*healthDocument)(h) }),
	like(func(c *oncelog.LostChange) any { return (*lostChangeDocument)(c) }),
	like(func(m *oncelog.Member) any { return (*memberDocument)(m) }),
	like(func(d *oncelog.Departure) any { return (*departureDocument)(d) }),
	like(func(s *oncelog.Sample) any { return (*sampleDocument)(s) }),
	like(func(h *oncelog.History) any { return (*historyDocument)(h) }),
	like(func(f *oncelog.Frame) any { return (*frameDocument)(f) }),
	like(func(c *oncelog.ConsumerClaim) any { return (*claimDocument)(c) }),
	like(func(e *oncelog.FailingEvent) any { return (*failingEvent)(e) }),
	like(func(l *oncelog.DeadLetter) any { return (*deadLetterDocument)(l) }),
	like(func(a *Acked) any { return (*ackedDocument)(a) }),
	like(func(r *oncelog.RetentionRule) any { return (*ruleDocument)(r) }),
	like(func(s *oncelog.Schema) any { return (*schemaDocument)(s) }),
	like(func(f *oncelog.FieldError) any { return (*faultDocument)(f) }),
	like(func(s *oncelog.Skipped) any { return (*skippedDocument)(s) }),
	like(func(w *oncelog.Warning) any { return (*warningDocument)(w) }),
	like(func(t *access.Token) any { return (*tokenDocument)(t) }),
	copied(newTopicDocument, (*topicDocument).stats),
	copied(newErasureRecordDocument, (*erasureRecordDocument).record),
	copied(newChangeDocument, (*changeDocument).change),
	copied(newConsumerDocument, (*consumerDocument).consumer),
}

// forms are the options for most documents, and formsInMilliseconds those for an [inMilliseconds].
var forms, formsInMilliseconds json.Options

// The forms use these options for the documents that they write, so a variable's initializer would
// refer to itself.
func init() {
	forms = newForms(slices.Concat(typeForms, timeForms(time.Second))...)
	formsInMilliseconds = newForms(slices.Concat(typeForms, timeForms(time.Millisecond))...)
}

// formsOf returns the options for a pointer to a document.
func formsOf(doc any) json.Options {
	if _, ok := doc.(inMilliseconds); ok {
		return formsInMilliseconds
	}
	return forms
}

func encodePart(e *jsontext.Encoder, doc any) error { return json.MarshalEncode(e, doc, formsOf(doc)) }

func decodePart(d *jsontext.Decoder, doc any) error {
	return json.UnmarshalDecode(d, doc, formsOf(doc))
}

// like returns the form of a type that looks like the struct that as returns for it.
func like[T any](as func(*T) any) form {
	return form{
		json.MarshalToFunc(func(e *jsontext.Encoder, v *T) error { return encodePart(e, as(v)) }),
		json.UnmarshalFromFunc(func(d *jsontext.Decoder, v *T) error { return decodePart(d, as(v)) }),
	}
}

// copied returns the form of a type whose document has other fields.
func copied[T, D any](document func(*T) D, value func(*D) T) form {
	return form{
		json.MarshalToFunc(func(e *jsontext.Encoder, v *T) error { return encodePart(e, new(document(v))) }),
		json.UnmarshalFromFunc(func(d *jsontext.Decoder, v *T) error {
			var doc D
			err := decodePart(d, &doc)
			*v = value(&doc)
			return err
		}),
	}
}

func newForms(all ...form) json.Options {
	var marshal []*json.Marshalers
	var unmarshal []*json.Unmarshalers
	for _, f := range all {
		marshal = append(marshal, f.marshal)
		unmarshal = append(unmarshal, f.unmarshal)
	}
	return json.JoinOptions(
		json.WithMarshalers(json.JoinMarshalers(marshal...)),
		json.WithUnmarshalers(json.JoinUnmarshalers(unmarshal...)),
	)
}

func appendDocument(dst []byte, doc any) ([]byte, error) {
	text, err := json.Marshal(doc, forms)
	return append(dst, text...), err
}

// appendText is appendDocument for documents that have only texts, numbers and truth values. It
// replaces invalid UTF-8, which a message can contain, so there are no errors.
func appendText(dst []byte, doc any) []byte {
	text, _ := json.Marshal(doc, forms, jsontext.AllowInvalidUTF8(true))
	return append(dst, text...)
}

func decode[T any](text []byte) (v T, err error) {
	err = json.Unmarshal(text, &v, forms)
	return v, err
}
