package wire

import (
	"github.com/go-json-experiment/json"

	"github.com/oncelog/oncelog"
)

// AppendThresholds appends the body of the request to set a meter's thresholds.
func AppendThresholds(dst []byte, t oncelog.Thresholds) ([]byte, error) {
	return appendDocument(dst, t)
}

// Thresholds decodes the text written by AppendThresholds, as strictly as events. The caller must validate the result.
func (d *Decoder) Thresholds(text []byte) (oncelog.Thresholds, error) {
	var doc struct {
		Notices string      `json:"notices"`
		Percent []threshold `json:"percent"`
		Total   []threshold `json:"total"`
		Balance []threshold `json:"balance"`
		Of      string      `json:"of"`
		strict
	}
	err := d.request("set of thresholds", text, &doc, func() error { return nil })
	return oncelog.Thresholds{
		Notices: doc.Notices, Of: doc.Of,
		Percent: thresholdTexts(doc.Percent), Total: thresholdTexts(doc.Total), Balance: thresholdTexts(doc.Balance),
	}, err
}

// threshold is a number, with or without quotes. Any other value is kept as JSON, for the error of the validation.
type threshold struct{ text string }

// UnmarshalJSON implements [json.Unmarshaler].
func (t *threshold) UnmarshalJSON(value []byte) error {
	if value[0] == '"' {
		return json.Unmarshal(value, &t.text)
	}
	t.text = string(value)
	return nil
}

func thresholdTexts(all []threshold) (texts []string) {
	for _, t := range all {
		texts = append(texts, t.text)
	}
	return texts
}
