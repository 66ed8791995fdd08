package wire

import (
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/oncelog/oncelog"
)

// HistoryParameters returns the parameters of GET /meters/{name}/history for a query.
func HistoryParameters(q *oncelog.HistoryQuery, c oncelog.Consistency) url.Values {
	p := parameters{"where": slices.Clone(q.Where)}
	p.set(q.After != 0, "after", strconv.FormatUint(q.After, 10))
	p.set(q.Before != 0, "before", strconv.FormatUint(q.Before, 10))
	p.set(q.Order != oncelog.ByID, "order", q.Order.String())
	p.set(q.Limit != 0, "limit", strconv.Itoa(q.Limit))
	p.set(q.Partial, "partial", "true")
	p.set(c != oncelog.Linearizable, "consistency", c.String())
	return url.Values(p)
}

// historyLine is an [oncelog.HistoryLine] that leaves out its unknown figures.
type historyLine struct {
	ID               uint64           `json:"id"`
	Topic            string           `json:"topic"`
	EventID          string           `json:"event_id"`
	Timestamp        time.Time        `json:"timestamp"`
	Kind             oncelog.LineKind `json:"kind"`
	Starts           time.Time        `json:"starts,omitzero"`
	Expires          time.Time        `json:"expires,omitzero"`
	Amount           string           `json:"amount"`
	PaidByCredit     string           `json:"paid_by_credit,omitzero"`
	PaidByAllowances string           `json:"paid_by_allowances,omitzero"`
	Credit           string           `json:"credit,omitzero"`
	Balance          string           `json:"balance,omitzero"`
	Uncertain        bool             `json:"uncertain,omitzero"`
}

// WriteHistory writes the history of a balance. It calls w.Write once for each line.
func WriteHistory(w io.Writer, h *oncelog.BalanceHistory) error {
	buf := appendString([]byte(`{"log":`), h.Log)
	buf = fmt.Appendf(buf, `,"through":%d,"more":%t`, h.Through, h.More)
	if h.Partial {
		buf = fmt.Appendf(buf, `,"partial":true,"missing_through":%d`, h.MissingThrough)
	}
	if h.BroughtForward != "" {
		buf = appendString(append(buf, `,"brought_forward":`...), h.BroughtForward)
	}
	buf = append(buf, `,"lines":[`...)
	separator := ""
	for i := range h.Lines {
		buf = appendText(append(buf, separator...), (*historyLine)(&h.Lines[i]))
		if _, err := w.Write(buf); err != nil {
			return err
		}
		buf, separator = buf[:0], ","
	}
	_, err := w.Write(append(buf, "]}"...))
	return err
}

// ReadHistory decodes the text written by WriteHistory.
func ReadHistory(r io.Reader) (oncelog.BalanceHistory, error) {
	var doc struct {
		Lines   []oncelog.HistoryLine `json:"lines"`
		More    bool                  `json:"more"`
		Through uint64                `json:"through"`
		Log     string                `json:"log"`

		Partial        bool   `json:"partial"`
		MissingThrough uint64 `json:"missing_through"`
		BroughtForward string `json:"brought_forward"`
	}
	err := json.UnmarshalRead(r, &doc)
	if len(doc.Lines) == 0 {
		doc.Lines = nil
	}
	return oncelog.BalanceHistory(doc), err
}
