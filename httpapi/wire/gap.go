package wire

import (
	"fmt"

	"github.com/oncelog/oncelog"
)

// gapDocument names the events that retention has removed.
type gapDocument struct {
	From  uint64 `json:"from"`
	First uint64 `json:"first_id"`
}

// AppendGap appends the data of a gap, the event of a live stream.
func AppendGap(dst []byte, e *oncelog.TrimmedError) []byte {
	return appendText(dst, gapDocument{e.From, e.First})
}

// DecodeGap decodes the text written by AppendGap.
func DecodeGap(text []byte) (*oncelog.TrimmedError, error) {
	doc, err := Decode[gapDocument](text)
	if err != nil {
		return nil, err
	}
	if doc.First == 0 {
		return nil, fmt.Errorf("%w: a gap without its end", ErrAnswer)
	}
	return &oncelog.TrimmedError{From: doc.From, First: doc.First}, nil
}
