package query

import (
	"io"
	"iter"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
)

// WriteStatementCSV is like [WriteCSV] for the rows of a statement. Each line begins with the month, so that
// the files of several months can be joined.
func WriteStatementCSV(w io.Writer, month string, by []string, rows iter.Seq[oncelog.StatementRow]) error {
	var line csvLine
	line.add("month")
	for _, field := range by {
		line.addText(oncelog.Value{Text: field})
	}
	for name := range new(oncelog.StatementRow).Figures() {
		line.add(name)
	}
	if err := line.writeTo(w); err != nil {
		return err
	}
	for row := range rows {
		line.add(month)
		for _, v := range row.By {
			line.addText(v)
		}
		for _, figure := range row.Figures() {
			line.add(*figure)
		}
		if err := line.writeTo(w); err != nil {
			return err
		}
	}
	return nil
}

// WriteHistoryCSV is like [WriteCSV] for the history of a balance. It adds the column "uncertain" if q accepts a partial history,
// so the columns don't change on the day when retention first removes an event. An unknown figure is an empty cell.
func WriteHistoryCSV(w io.Writer, q *oncelog.HistoryQuery, lines []oncelog.HistoryLine) error {
	line := csvLine("id,topic,event_id,timestamp,kind,starts,expires,amount,paid_by_credit,paid_by_allowances,credit,balance,")
	if q.Partial {
		line.add("uncertain")
	}
	if err := line.writeTo(w); err != nil {
		return err
	}
	for i := range lines {
		l := &lines[i]
		line.add(strconv.FormatUint(l.ID, 10))
		line.addText(oncelog.Value{Text: l.Topic})
		line.addText(oncelog.Value{Text: l.EventID})
		for _, cell := range []string{
			timeCell(l.Timestamp), string(l.Kind), timeCell(l.Starts), timeCell(l.Expires),
			l.Amount, l.PaidByCredit, l.PaidByAllowances, l.Credit, l.Balance,
		} {
			line.add(cell)
		}
		if q.Partial {
			line.add(strconv.FormatBool(l.Uncertain))
		}
		if err := line.writeTo(w); err != nil {
			return err
		}
	}
	return nil
}

func timeCell(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339Nano)
}
