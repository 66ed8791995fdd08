package wire

import (
	"time"

	"github.com/oncelog/oncelog"
)

// Advance is the body of POST /test/clock. By only counts if To is zero.
type Advance struct {
	By time.Duration
	To time.Time
}

type advanceDocument struct {
	By *string `json:"by"`
	To *string `json:"to"`
}

// Advance decodes the body of POST /test/clock. The caller supplies parseDuration, so that clients don't import its package.
func (d *Decoder) Advance(text []byte, parseDuration func(string) (time.Duration, error)) (Advance, error) {
	var doc advanceDocument
	var a Advance
	err := d.request("advance", text, &doc, func() error {
		var err error
		switch {
		case (doc.By == nil) == (doc.To == nil):
			d.errors.addAt("", `needs either "by", such as "31d", or "to", such as "2030-02-01"`)
		case doc.By != nil:
			if a.By, err = parseDuration(*doc.By); err != nil {
				d.errors.addAt("/by", `must be a duration such as 90s, 10m, 12h or 31d; for months, give a date in "to"`)
			}
		default:
			if a.To, err = oncelog.ParseTimestamp(*doc.To); err != nil {
				d.errors.addAt("/to", err.Error())
			}
		}
		return nil
	})
	return a, err
}
