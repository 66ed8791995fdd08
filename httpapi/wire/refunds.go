package wire

import (
	"fmt"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

type refundDocument struct {
	Topic   requiredText `json:"topic"`
	EventID string       `json:"event_id"`
	To      string       `json:"to,omitempty"`
	DryRun  bool         `json:"dry_run,omitzero"`
}

type refundBatchDocument struct {
	Events []originalDocument `json:"events"`
	To     string             `json:"to,omitempty"`
	DryRun bool               `json:"dry_run,omitzero"`
}

type originalDocument struct {
	Topic   requiredText `json:"topic"`
	EventID string       `json:"event_id"`
	strict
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

// AppendRefundBatch appends the body of the request to refund several events.
func AppendRefundBatch(dst []byte, b oncelog.RefundBatch) ([]byte, error) {
	doc := refundBatchDocument{To: b.To, DryRun: b.DryRun}
	for _, key := range b.Keys {
		doc.Events = append(doc.Events, originalDocument{Topic: requiredText(key.Topic), EventID: key.EventID})
	}
	return appendDocument(dst, doc)
}

// RefundBatch decodes the text written by [AppendRefundBatch], as strictly as events.
func (d *Decoder) RefundBatch(text []byte) (b oncelog.RefundBatch, err error) {
	var doc struct {
		refundBatchDocument
		strict
	}
	err = d.request("batch of refunds", text, &doc, func() error {
		b = oncelog.RefundBatch{To: doc.To, DryRun: doc.DryRun}
		for _, e := range doc.Events {
			b.Keys = append(b.Keys, oncelog.Key{Topic: string(e.Topic), EventID: e.EventID})
		}
		return b.Validate()
	})
	return b, err
}

// AppendRefundResults appends the response to a batch of refunds. Each result is the response that its refund would have
// gotten alone: a receipt, or a problem document.
func AppendRefundResults(dst []byte, results []oncelog.RefundResult) (_ []byte, err error) {
	dst = append(dst, `{"results":[`...)
	for i, r := range results {
		if i > 0 {
			dst = append(dst, ',')
		}
		if r.Err != nil {
			dst = AppendProblem(dst, new(ProblemOf(r.Err)))
		} else if dst, err = AppendRefundReceipt(dst, r.Receipt); err != nil {
			return nil, err
		}
	}
	return append(dst, "]}"...), nil
}

// DecodeRefundResults decodes the text written by [AppendRefundResults]. The error of each result is a [*Problem].
func DecodeRefundResults(text []byte) ([]oncelog.RefundResult, error) {
	doc, err := decode[struct {
		Results []jsontext.Value `json:"results"`
	}](text)
	if err != nil {
		return nil, err
	}
	results := make([]oncelog.RefundResult, len(doc.Results))
	for i, result := range doc.Results {
		// A problem's status is a number, so no problem is a valid receipt.
		if results[i].Receipt, err = DecodeRefundReceipt(result); err == nil {
			continue
		}
		if results[i].Err, err = DecodeProblem(result); err != nil {
			return nil, err
		}
	}
	return results, nil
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
