package wire

import "github.com/oncelog/oncelog"

type dismissDocument struct {
	Changes []string `json:"changes"`
	strict
}

type dismissedDocument struct {
	Left []oncelog.LostChange `json:"lost_changes"`
}

// AppendDismiss appends the body of the request to dismiss the lost changes with these ids.
func AppendDismiss(dst []byte, ids []string) []byte {
	return appendText(dst, &dismissDocument{Changes: ids})
}

// Dismiss decodes the body of the request, as strictly as events.
func (d *Decoder) Dismiss(text []byte) (ids []string, err error) {
	var doc dismissDocument
	err = d.request("request", text, &doc, func() error {
		if len(doc.Changes) == 0 {
			d.errors.addAt("/changes", "must list ids from lost_changes in GET /cluster")
		}
		return nil
	})
	return doc.Changes, err
}

// AppendDismissed appends the response, which has the lost changes that remain.
func AppendDismissed(dst []byte, left []oncelog.LostChange) ([]byte, error) {
	return appendDocument(dst, dismissedDocument{left})
}

// DecodeDismissed decodes the text written by AppendDismissed.
func DecodeDismissed(text []byte) ([]oncelog.LostChange, error) {
	doc, err := decode[dismissedDocument](text)
	return doc.Left, err
}
