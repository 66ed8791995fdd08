package wire

import (
	"fmt"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// keyDocument is an [oncelog.Key]. Receipts embed that type, so it has no tags.
type keyDocument struct {
	Topic   string `json:"topic"`
	EventID string `json:"event_id"`
}

type refundDocument struct {
	keyDocument
	To     string `json:"to,omitempty"`
	DryRun bool   `json:"dry_run,omitzero"`
}

func newRefundDocument(r *oncelog.Refund) refundDocument {
	return refundDocument{keyDocument(r.Key), r.To, r.DryRun}
}

func (doc *refundDocument) refund() oncelog.Refund {
	return oncelog.Refund{Key: oncelog.Key(doc.keyDocument), To: doc.To, DryRun: doc.DryRun}
}

type refundBatchDocument struct {
	Events []keyDocument `json:"events"`
	To     string        `json:"to,omitempty"`
	DryRun bool          `json:"dry_run,omitzero"`
}

func newRefundBatchDocument(b *oncelog.RefundBatch) refundBatchDocument {
	doc := refundBatchDocument{To: b.To, DryRun: b.DryRun}
	for _, key := range b.Keys {
		doc.Events = append(doc.Events, keyDocument(key))
	}
	return doc
}

func (doc *refundBatchDocument) batch() oncelog.RefundBatch {
	b := oncelog.RefundBatch{To: doc.To, DryRun: doc.DryRun}
	for _, key := range doc.Events {
		b.Keys = append(b.Keys, oncelog.Key(key))
	}
	return b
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
	doc, err := Decode[struct {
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
	text, err := Encode(doc)
	return append(dst, text...), err
}

// DecodeRefundReceipt decodes the text written by AppendRefundReceipt.
func DecodeRefundReceipt(text []byte) (oncelog.RefundReceipt, error) {
	doc, err := Decode[refundReceiptDocument](text)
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
