package wire

import (
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"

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
	p.set(c != oncelog.Linearizable, "consistency", c.String())
	return url.Values(p)
}

// WriteHistory writes the history of a balance. It calls w.Write once for each line.
func WriteHistory(w io.Writer, h *oncelog.BalanceHistory) error {
	buf := appendString([]byte(`{"log":`), h.Log)
	buf = fmt.Appendf(buf, `,"through":%d,"more":%t,"lines":[`, h.Through, h.More)
	separator := ""
	for i := range h.Lines {
		buf = appendText(append(buf, separator...), &h.Lines[i])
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
	}
	err := json.UnmarshalRead(r, &doc)
	if len(doc.Lines) == 0 {
		doc.Lines = nil
	}
	return oncelog.BalanceHistory(doc), err
}
