package wire

import (
	"fmt"
	"io"
	"iter"
	"net/url"
	"slices"
	"strconv"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// StatementParameters returns the parameters of GET /meters/{name}/statement for a query.
func StatementParameters(q *oncelog.StatementQuery, c oncelog.Consistency) url.Values {
	p := parameters{"where": slices.Clone(q.Where)}
	p.set(q.Month != "", "month", q.Month)
	p.set(q.Debtors, "debtors", "true")
	p.set(q.Top != 0, "top", strconv.Itoa(q.Top))
	p.set(c != oncelog.Linearizable, "consistency", c.String())
	return url.Values(p)
}

// WriteStatement writes the statement of a meter that groups by these fields. It takes the rows from rows
// instead of s.Rows, calls w.Write once for each, and reads s.Totals after the last one.
func WriteStatement(w io.Writer, by []string, s *oncelog.Statement, rows iter.Seq[oncelog.StatementRow]) error {
	buf := appendString([]byte(`{"log":`), s.Log)
	buf = appendString(append(buf, `,"month":`...), s.Month)
	buf = appendString(append(buf, `,"zone":`...), s.Zone)
	buf = fmt.Appendf(buf, `,"closed":%t,"after":%d,"through":%d,"rows":[`, s.Closed, s.After, s.Through)
	group := newRowForm(&oncelog.Aggregation{By: by}).by
	opening := "{"
	for row := range rows {
		buf = group.append(append(buf, opening...), row.By)
		buf = appendFigures(buf, &row)
		if _, err := w.Write(buf); err != nil {
			return err
		}
		buf, opening = buf[:0], ",{"
	}
	t := &s.Totals
	buf = fmt.Appendf(buf, `],"totals":{"groups":%d,"debtors":%d,"outstanding_credit":%q,"debts":%q,`,
		t.Groups, t.Debtors, t.OutstandingCredit, t.Debts)
	buf = appendFigures(buf, &t.StatementRow)
	_, err := w.Write(append(buf, '}'))
	return err
}

// appendFigures ends an object with the figures of a row. Decimals need no escapes.
func appendFigures(dst []byte, row *oncelog.StatementRow) []byte {
	for name, figure := range row.Figures() {
		dst = append(dst, '"')
		dst = append(dst, name...)
		dst = append(dst, `":"`...)
		dst = append(dst, *figure...)
		dst = append(dst, `",`...)
	}
	return append(dst[:len(dst)-1], '}')
}

type statementDocument struct {
	Month   string                  `json:"month"`
	Zone    string                  `json:"zone"`
	Closed  bool                    `json:"closed"`
	After   uint64                  `json:"after"`
	Through uint64                  `json:"through"`
	Log     string                  `json:"log"`
	Rows    []oncelog.StatementRow  `json:"rows"`
	Totals  oncelog.StatementTotals `json:"totals"`
}

var statementForms = json.WithUnmarshalers(json.JoinUnmarshalers(
	json.UnmarshalFromFunc(readStatementRow), json.UnmarshalFromFunc(readStatementTotals)))

// ReadStatement decodes the text written by WriteStatement.
func ReadStatement(r io.Reader) (oncelog.Statement, error) {
	var doc statementDocument
	err := json.UnmarshalRead(r, &doc, statementForms)
	if len(doc.Rows) == 0 {
		doc.Rows = nil
	}
	return oncelog.Statement(doc), err
}

func readStatementRow(in *jsontext.Decoder, row *oncelog.StatementRow) error {
	return readObject(in, func(name string) error {
		if name != "by" {
			return readFigure(in, name, row)
		}
		return readObject(in, func(string) error {
			value, err := readValue(in)
			row.By = append(row.By, value)
			return err
		})
	})
}

func readStatementTotals(in *jsontext.Decoder, t *oncelog.StatementTotals) error {
	fields := map[string]any{
		"groups": &t.Groups, "debtors": &t.Debtors, "outstanding_credit": &t.OutstandingCredit, "debts": &t.Debts,
	}
	return readObject(in, func(name string) error {
		if field, ok := fields[name]; ok {
			return json.UnmarshalDecode(in, field)
		}
		return readFigure(in, name, &t.StatementRow)
	})
}

// readFigure sets the row's figure with this name. It skips the fields of later versions.
func readFigure(in *jsontext.Decoder, name string, row *oncelog.StatementRow) error {
	for known, figure := range row.Figures() {
		if known == name {
			value, err := readValue(in)
			*figure = value.Text
			return err
		}
	}
	return in.SkipValue()
}
