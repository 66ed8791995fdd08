package wire

import (
	"github.com/go-json-experiment/json"

	"github.com/oncelog/oncelog"
)

// thresholds decodes a meter's thresholds, whose numbers can have quotes. Only a node can validate them.
func (d *Decoder) thresholds(text []byte, t *oncelog.Thresholds) error {
	var doc struct {
		oncelog.Thresholds
		Percent []threshold `json:"percent"`
		Total   []threshold `json:"total"`
		Balance []threshold `json:"balance"`
	}
	err := d.request("set of thresholds", text, &doc, nil)
	*t = doc.Thresholds
	t.Percent, t.Total, t.Balance = thresholdTexts(doc.Percent), thresholdTexts(doc.Total), thresholdTexts(doc.Balance)
	return err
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
