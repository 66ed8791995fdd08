package eventfile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/shellwords"
)

// column is what the valid rows of a table have shown about one column.
type column struct {
	name string
	// isNumbers is set for one of the Numbers, and isText unless a flag names the column.
	isNumbers, isText bool
	// hasSpaces and isMisread are set once there is such a doubt.
	hasSpaces, isMisread bool
	// currency is the column's first currency sign.
	currency string
	// unfit has the decimal marks that can't read one of the cells.
	unfit map[DecimalMark]bool
}

// doubtCells looks for cells that totals and conditions would misread. It only gets valid rows, because the others
// aren't stored.
func (t *table) doubtCells(r row) {
	if t.columns == nil {
		t.begin(r)
	}
	var spaced []string
	var example string
	for i, cell := range r.fields {
		c, trimmed := &t.columns[i], strings.Trim(cell, " \t\u00a0")
		c.noteFit(trimmed)
		if !c.isText || trimmed == "" {
			continue
		}
		t.doubtNumber(c, trimmed, t.pointMayGroup(r))
		// People type a space after each separator.
		if trimmed != cell && !c.hasSpaces {
			c.hasSpaces = true
			spaced = append(spaced, c.name)
			example = cmp.Or(example, strings.Clone(cell))
		}
	}
	if spaced != nil {
		t.findings.doubt("spaces in "+spaced[0], "the cells of %s keep the spaces around them, so %.40q differs "+
			"from %.40q in totals and conditions; add --trim", strings.Join(spaced, ", "), example, strings.TrimSpace(example))
	}
}

// begin takes the first valid row.
func (t *table) begin(r row) {
	for _, name := range r.columns {
		isNumbers := includes(t.Numbers, name)
		isNamed := isNumbers || includes(t.Booleans, name) || includes(t.IDs, name) || includes(t.timeFields(), name)
		t.columns = append(t.columns, column{name: name, isNumbers: isNumbers, isText: !isNamed, unfit: map[DecimalMark]bool{}})
	}
	if t.dates.areUnused() && t.Timestamp.IsZero() && !t.IsNow {
		t.findings.doubts.unusedTime = timeFlags(r)
	}
}

// timeFlags returns the flags that name the first time in a row, or "".
func timeFlags(r row) string {
	i := slices.IndexFunc(r.fields, isTime)
	if i < 0 {
		return ""
	}
	flags := "--timestamp-from " + shellwords.Quote(r.columns[i])
	if next := i + 1; next < len(r.fields) && strings.Contains(r.fields[next], ":") && isTime(r.fields[i]+" "+r.fields[next]) {
		flags += " --timestamp-from " + shellwords.Quote(r.columns[next])
	}
	return flags
}

// noteFit notes the marks that can't read a cell.
func (c *column) noteFit(cell string) {
	if len(c.unfit) == len(numberForms) || !strings.ContainsFunc(cell, isNotDigit) {
		return
	}
	amount, currency := cutCurrency(cell)
	c.currency = cmp.Or(c.currency, currency)
	for mark := range numberForms {
		if !c.unfit[mark] && (currency != "" && currency != c.currency || mark.read(amount) == "") {
			c.unfit[mark] = true
		}
	}
}

// doubtNumber adds a doubt if a person would read a cell as a number, but totals would skip or misread it.
func (t *table) doubtNumber(c *column, cell string, pointMayGroup bool) {
	if c.isMisread || !mayBeNumber(cell) {
		return
	}
	problem, mark := misreading(cell, pointMayGroup)
	if problem == "" {
		return
	}
	c.isMisread = true
	// Earlier versions took no hint from an amount with a currency, and --as-is must accept what they did.
	if mark == DecimalComma && (!t.findings.asIs || !strings.ContainsFunc(cell, isCurrency)) {
		t.hasDecimalCommas = true
	}
	t.likelyMark = cmp.Or(t.likelyMark, mark)
	cell = strings.Clone(cell) // or it would keep its whole row in memory
	t.findings.doubt("numbers in "+c.name, "%s %.40q %s; %s", c.name, cell, problem, numberRemedy{t, c, cell})
}

// numberRemedy is the advice about a misread cell. It fits all rows that have been read when it's printed.
type numberRemedy struct {
	table  *table
	column *column
	cell   string
}

func (r numberRemedy) String() string {
	mark := r.table.bestMark()
	if r.column.unfit[mark] {
		return "to sum this column, format all its cells as plain numbers"
	}
	amount, _ := cutCurrency(r.cell)
	return fmt.Sprintf("to read it as %s, add --numbers %s --decimal %s", mark.read(amount), flagValue(r.column.name), mark)
}

// bestMark returns the decimal mark that reads all Numbers, and the most misread columns. A table has only one mark.
func (t *table) bestMark() DecimalMark {
	if t.Decimal != 0 {
		return t.Decimal
	}
	lead := 0 // of the comma over the point
	for _, c := range t.columns {
		switch {
		case c.isNumbers && c.unfit[DecimalComma]:
			return DecimalPoint
		case !c.isMisread || c.unfit[DecimalComma] == c.unfit[DecimalPoint]:
		case c.unfit[DecimalPoint]:
			lead++
		default:
			lead--
		}
	}
	if lead > 0 || lead == 0 && t.likelyMark == DecimalComma {
		return DecimalComma
	}
	return DecimalPoint
}
