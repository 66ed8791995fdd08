package query

import (
	"fmt"
	"iter"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog"
)

// maxTopDebtors bounds the rows that are kept in memory to rank them.
const maxTopDebtors = 1000

// CheckDebtors returns an [*Error] unless [SelectDebtors] can apply q.
func CheckDebtors(q *oncelog.StatementQuery) error {
	if q.Top != 0 && !q.Debtors {
		return &Error{Parameter: "top", Value: strconv.Itoa(q.Top), Detail: "selects the largest debts, so it needs debtors"}
	}
	if q.Top < 0 || q.Top > maxTopDebtors {
		detail := fmt.Sprintf("must be 1 to %d; leave it out to get all debtors", maxTopDebtors)
		return &Error{Parameter: "top", Value: strconv.Itoa(q.Top), Detail: detail}
	}
	return nil
}

// SelectDebtors returns the rows that q.Debtors and q.Top select.
func SelectDebtors(q *oncelog.StatementQuery, rows iter.Seq[oncelog.StatementRow]) iter.Seq[oncelog.StatementRow] {
	if !q.Debtors {
		return rows
	}
	debtors := func(yield func(oncelog.StatementRow) bool) {
		for row := range rows {
			if isDebtor(&row) && !yield(row) {
				return
			}
		}
	}
	if q.Top == 0 {
		return debtors
	}
	return slices.Values(largestDebts(debtors, q.Top))
}

func isDebtor(r *oncelog.StatementRow) bool { return strings.HasPrefix(r.ClosingCredit, "-") }

// largestDebts ranks the debtors. Equal debts stay in the order of their groups.
func largestDebts(debtors iter.Seq[oncelog.StatementRow], top int) []oncelog.StatementRow {
	var largest []oncelog.StatementRow
	for row := range debtors {
		credit := parseFigure(row.ClosingCredit)
		rank := sort.Search(len(largest), func(i int) bool { return parseFigure(largest[i].ClosingCredit).Exceeds(credit) })
		if rank == top {
			continue
		}
		row.By = slices.Clone(row.By) // the next row reuses it
		largest = slices.Insert(largest[:min(len(largest), top-1)], rank, row)
	}
	return largest
}

// SumStatement passes the rows on, and sets totals after the last one. So the rows are only read once.
func SumStatement(rows iter.Seq[oncelog.StatementRow], totals *oncelog.StatementTotals) iter.Seq[oncelog.StatementRow] {
	return func(yield func(oncelog.StatementRow) bool) {
		var sums statementSums
		for row := range rows {
			sums.add(&row)
			if !yield(row) {
				return
			}
		}
		*totals = sums.totals()
	}
}

type statementSums struct {
	groups, debtors uint64
	figures         [12]Amount // in the order of StatementRow.Figures
	debts           Amount
}

func (s *statementSums) add(row *oncelog.StatementRow) {
	s.groups++
	i := 0
	for _, figure := range row.Figures() {
		if *figure != "0" { // most are, and parsing them would take time
			s.figures[i] = s.figures[i].Plus(parseFigure(*figure))
		}
		i++
	}
	if isDebtor(row) {
		s.debtors++
		s.debts = s.debts.Minus(parseFigure(row.ClosingCredit))
	}
}

func (s *statementSums) totals() oncelog.StatementTotals {
	t := oncelog.StatementTotals{Groups: s.groups, Debtors: s.debtors, Debts: s.debts.String()}
	i := 0
	for _, figure := range t.Figures() {
		*figure = s.figures[i].String()
		i++
	}
	t.OutstandingCredit = parseFigure(t.ClosingCredit).Plus(s.debts).String()
	return t
}

func parseFigure(text string) Amount {
	amount, _ := ParseSum([]byte(text)) // Amount.String has written it
	return amount
}
