package wire

import (
	"fmt"

	"github.com/go-json-experiment/json"

	"github.com/oncelog/oncelog"
)

type refundDocument struct {
	Topic   requiredText `json:"topic"`
	EventID string       `json:"event_id"`
	To      string       `json:"to,omitempty"`
	DryRun  bool         `json:"dry_run,omitzero"`
}

type refundReceiptDocument struct {
	Status       string            `json:"status"`
	Topic        string            `json:"topic"`
	EventID      string            `json:"event_id"`
	ID           uint64            `json:"id,omitzero"`
	Amounts      map[string]string `json:"amounts,omitzero"`
	Warnings     []oncelog.Warning `json:"warnings,omitempty"`
	StillCharged []string          `json:"still_charged,omitempty"`
	Erased       bool              `json:"erased,omitzero"`
}

// AppendRefund appends the body of the request to refund an event.
func AppendRefund(dst []byte, r oncelog.Refund) ([]byte, error) {
	return appendDocument(dst, refundDocument{requiredText(r.Topic), r.EventID, r.To, r.DryRun})
}

// Refund decodes the body of the request to refund an event, as strictly as events.
func (d *Decoder) Refund(text []byte) (r oncelog.Refund, err error) {
	var doc struct {
		refundDocument
		strict
	}
	err = d.request("refund", text, &doc, func() error {
		r = oncelog.Refund{Key: oncelog.Key{Topic: string(doc.Topic), EventID: doc.EventID}, To: doc.To, DryRun: doc.DryRun}
		return r.Validate()
	})
	return r, err
}

// AppendRefundReceipt appends the response to the request to refund an event.
func AppendRefundReceipt(dst []byte, r oncelog.RefundReceipt) ([]byte, error) {
	doc := refundReceiptDocument{r.Status.String(), r.Topic, r.EventID, r.ID, r.Amounts, r.Warnings, r.StillCharged, r.Erased}
	text, err := json.Marshal(doc, forms, json.Deterministic(true))
	return append(dst, text...), err
}

// DecodeRefundReceipt decodes the text written by AppendRefundReceipt.
func DecodeRefundReceipt(text []byte) (oncelog.RefundReceipt, error) {
	doc, err := decode[refundReceiptDocument](text)
	if err != nil {
		return oncelog.RefundReceipt{}, err
	}
	key := oncelog.Key{Topic: doc.Topic, EventID: doc.EventID}
	for _, status := range []oncelog.Status{oncelog.Stored, oncelog.Duplicate, oncelog.Refundable} {
		if doc.Status == status.String() {
			return oncelog.RefundReceipt{
				Key: key, Status: status, ID: doc.ID, Amounts: doc.Amounts, Warnings: doc.Warnings, StillCharged: doc.StillCharged,
				Erased: doc.Erased,
			}, nil
		}
	}
	return oncelog.RefundReceipt{}, fmt.Errorf("%w: a refund has the status %.100q", ErrAnswer, doc.Status)
}
