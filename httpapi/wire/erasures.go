package wire

import (
	"time"

	"github.com/oncelog/oncelog"
)

// whatErasure names the request in errors.
const whatErasure = "erasure"

type erasureDocument struct {
	IDs     []uint64 `json:"ids,omitempty"`
	Expired bool     `json:"expired,omitzero"`
	Log     string   `json:"log,omitempty"`
	Reason  string   `json:"reason,omitempty"`
	Refused bool     `json:"refused,omitzero"`
}

type erasedDocument struct {
	Count   uint64   `json:"erased"`
	Pending []string `json:"pending"`
}

type erasuresDocument struct {
	Count   uint64                  `json:"erased"`
	Pending []string                `json:"pending"`
	Recent  []oncelog.ErasureRecord `json:"recent"`
	Purging map[string]uint64       `json:"purging,omitempty"`
}

type erasureRecordDocument struct {
	At     time.Time `json:"at"`
	By     string    `json:"by"`
	Reason string    `json:"reason"`
	Count  uint64    `json:"count"`
}

func newErasureRecordDocument(r *oncelog.ErasureRecord) erasureRecordDocument {
	return erasureRecordDocument{r.At.UTC(), r.By, r.Reason, r.Count}
}

func (d *erasureRecordDocument) record() oncelog.ErasureRecord {
	return oncelog.ErasureRecord{At: d.At, By: d.By, Reason: d.Reason, Count: d.Count}
}

// AppendErasure appends the body of the request to erase events.
func AppendErasure(dst []byte, e oncelog.Erasure) ([]byte, error) {
	return appendDocument(dst, erasureDocument(e))
}

// Erasure decodes the body of the request to erase events, as strictly as events.
func (d *Decoder) Erasure(text []byte) (oncelog.Erasure, error) {
	var doc struct {
		erasureDocument
		strict
	}
	err := d.request(whatErasure, text, &doc, (*oncelog.Erasure)(&doc.erasureDocument).Validate)
	return oncelog.Erasure(doc.erasureDocument), err
}

// AppendErased appends the response to the request to erase events.
func AppendErased(dst []byte, e oncelog.Erased) ([]byte, error) {
	return appendDocument(dst, erasedDocument(e))
}

// DecodeErased decodes the text written by AppendErased.
func DecodeErased(text []byte) (oncelog.Erased, error) {
	doc, err := decode[erasedDocument](text)
	return oncelog.Erased(doc), err
}

// AppendErasures appends the description of all erasures.
func AppendErasures(dst []byte, e oncelog.Erasures) ([]byte, error) {
	return appendDocument(dst, erasuresDocument(e))
}

// DecodeErasures decodes the text written by AppendErasures.
func DecodeErasures(text []byte) (oncelog.Erasures, error) {
	doc, err := decode[erasuresDocument](text)
	return oncelog.Erasures(doc), err
}
