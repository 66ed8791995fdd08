package wire

import (
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// Encode returns the body of a request or a response. Its JSON follows from the tags of its type, unless that has a form.
func Encode(document any) ([]byte, error) { return json.Marshal(document, forms) }

// Decode decodes the body of a response. It skips unknown fields, which later versions may have added.
func Decode[T any](text []byte) (document T, err error) {
	err = json.Unmarshal(text, &document, forms)
	return document, err
}

// appendText is [Encode] for documents that have only texts, numbers and truth values. It
// replaces invalid UTF-8, which a message can contain, so there are no errors.
func appendText(dst []byte, document any) []byte {
	text, _ := json.Marshal(document, forms, jsontext.AllowInvalidUTF8(true))
	return append(dst, text...)
}

// A form is how the API writes a type for which tags aren't enough.
type form struct {
	marshal   *json.Marshalers
	unmarshal *json.Unmarshalers
}

// forms are the options for most documents: durations are seconds, and times follow RFC 3339. The web page computes
// with the state of the cluster, so that has formsInMilliseconds, where times are milliseconds since 1970.
var forms, formsInMilliseconds json.Options

// The two sets of options refer to each other, so they can't have initializers.
func init() {
	forms = newForms(time.Second,
		converted(newTopicDocument, (*topicDocument).stats),
		converted(newSettingsDocument, (*settingsDocument).settings),
		converted(newConsumerDocument, (*consumerDocument).consumer),
		converted(newMeterDocument, (*meterDocument).status),
		converted(newRefundDocument, (*refundDocument).refund),
		converted(newRefundBatchDocument, (*refundBatchDocument).batch),
		with[oncelog.Cluster](&formsInMilliseconds),
		with[oncelog.LostChange](&formsInMilliseconds),
		with[oncelog.History](&formsInMilliseconds),
		with[oncelog.Frame](&formsInMilliseconds),
	)
	formsInMilliseconds = newForms(time.Millisecond,
		converted(newChangeDocument, (*changeDocument).change),
		// A frame has these as their own routes return them.
		with[oncelog.Stats](&forms),
		with[oncelog.Consumer](&forms),
	)
}

// with returns the form of a type that is written with other options than the document around it.
func with[T any](options *json.Options) form {
	return form{
		json.MarshalToFunc(func(e *jsontext.Encoder, v *T) error { return json.MarshalEncode(e, v, *options) }),
		json.UnmarshalFromFunc(func(d *jsontext.Decoder, v *T) error { return json.UnmarshalDecode(d, v, *options) }),
	}
}

// converted returns the form of a type whose JSON has other fields, which the type D declares.
func converted[T, D any](document func(*T) D, value func(*D) T) form {
	return form{
		json.MarshalToFunc(func(e *jsontext.Encoder, v *T) error { return json.MarshalEncode(e, new(document(v))) }),
		json.UnmarshalFromFunc(func(d *jsontext.Decoder, v *T) error {
			var doc D
			err := json.UnmarshalDecode(d, &doc)
			*v = value(&doc)
			return err
		}),
	}
}

func newForms(unit time.Duration, all ...form) json.Options {
	var marshal []*json.Marshalers
	var unmarshal []*json.Unmarshalers
	for _, f := range append(all, timeForms(unit)...) {
		marshal = append(marshal, f.marshal)
		unmarshal = append(unmarshal, f.unmarshal)
	}
	return json.JoinOptions(
		json.WithMarshalers(json.JoinMarshalers(marshal...)),
		json.WithUnmarshalers(json.JoinUnmarshalers(unmarshal...)),
		json.Deterministic(true),
	)
}
