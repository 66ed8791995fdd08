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
	// filled counts the cells that aren't empty. numbers counts the numbers among them, including misread ones,
	// spaced those with spaces around them, and dashes those that only have a dash.
	filled, numbers, spaced, dashes int
	// misread and padded are the first such cells that haven't been judged, or nil.
	misread, padded *oddCell
	// isMisread is set once a cell is misread, and mark reads that cell. isDoubted is set once that has caused a doubt.
	isMisread, isDoubted bool
	mark                 DecimalMark
	// currency is the column's first currency sign.
	currency string
	// unfit has the decimal marks that can't read one of the cells.
	unfit map[DecimalMark]bool
}

// oddCell is a cell that totals or conditions would misread.
type oddCell struct {
	line          int
	text, problem string
}

// isNumeric reports whether most of the column's cells are numbers. Free text contains an amount now and then too.
func (c *column) isNumeric() bool { return 2*c.numbers > c.filled-c.dashes }

// noteCells looks for odd cells. It only gets valid rows, because the others aren't stored.
func (t *table) noteCells(r row) {
	// The first pass has judged all cells. The second only needs them to find the ambiguous Numbers.
	if t.dates.options.isChecked && (len(t.Numbers) == 0 || t.Decimal != 0) {
		return
	}
	if t.columns == nil {
		t.begin(r)
	}
	for i, cell := range r.fields {
		c, trimmed := &t.columns[i], strings.Trim(cell, " \t\u00a0")
		c.noteFit(trimmed)
		if !c.isText || trimmed == "" {
			continue
		}
		if strings.Trim(trimmed, "-–—") == "" { // Accountants write a dash for no amount.
			c.dashes++
		}
		c.filled++
		t.noteNumber(c, trimmed, t.pointMayGroup(r))
		if trimmed != cell {
			c.spaced++
			t.keepFirst(&c.padded, cell, "")
		}
	}
	// A pipe must stop before it stores a doubtful row, so the rows so far decide.
	if t.dates.options.file == nil {
		t.judgeCells()
	}
}

func (t *table) keepFirst(first **oddCell, cell, problem string) {
	if *first == nil {
		*first = &oddCell{t.findings.text.line, strings.Clone(cell), problem} // or it would keep its whole row in memory
	}
}

// judgeCells doubts the odd cells that are typical of their columns, and warns about the others.
func (t *table) judgeCells() {
	const spaces = "line %d: the cells of %s keep the spaces around them, so %.40q differs from %.40q in totals and " +
		"conditions; add --trim"
	var spaced []string
	var example *oddCell
	for i := range t.columns {
		c := &t.columns[i]
		if m := c.misread; m != nil {
			report := t.findings.warn
			if c.isNumeric() {
				c.isDoubted = true
				report = t.findings.addDoubt
			}
			report("numbers in "+c.name, "line %d: %s %.40q %s; %s", m.line, c.name, m.text, m.problem, numberRemedy{t, c, m.text})
		}
		switch p := c.padded; {
		case p == nil:
		case 2*c.spaced <= c.filled:
			t.findings.warn("spaces in "+c.name, spaces, p.line, c.name, p.text, strings.TrimSpace(p.text))
		case t.findings.isNew("many spaces in " + c.name):
			// People type a space after each separator, so one doubt names all such columns.
			spaced = append(spaced, c.name)
			example = cmp.Or(example, p)
		}
		c.misread, c.padded = nil, nil
	}
	if spaced != nil {
		names := strings.Join(spaced, ", ")
		t.findings.addDoubt("spaces in "+spaced[0], spaces, example.line, names, example.text, strings.TrimSpace(example.text))
	}
}

// begin takes the first valid row.
func (t *table) begin(r row) {
	for _, name := range r.columns {
		isNumbers := includes(t.Numbers, name)
		isNamed := isNumbers || includes(t.Booleans, name) || includes(t.IDs, name) || includes(t.timeFields(), name)
		t.columns = append(t.columns, column{name: name, isNumbers: isNumbers, isText: !isNamed, unfit: map[DecimalMark]bool{}})
	}
	t.findings.judge = func() {
		t.judgeCells()
		t.doubtOrder()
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

// noteNumber counts a cell that a person would read as a number, and notes if totals would skip or misread it.
func (t *table) noteNumber(c *column, cell string, pointMayGroup bool) {
	if !mayBeNumber(cell) {
		return
	}
	if c.isDoubted { // There is nothing more to learn, and the patterns take long.
		c.numbers++
		return
	}
	problem, mark := misreading(cell, pointMayGroup)
	if problem != "" || isJSONNumber(cell) {
		c.numbers++
	}
	if problem == "" {
		return
	}
	t.keepFirst(&c.misread, cell, problem)
	if c.isMisread {
		return
	}
	c.isMisread, c.mark = true, mark
	// Earlier versions took no hint from an amount with a currency, and --as-is must accept what they did.
	if mark == DecimalComma && (!t.findings.asIs || !strings.ContainsFunc(cell, isCurrency)) {
		t.withCommas = append(t.withCommas, c)
	}
}

// numberRemedy is the advice about a misread cell. It's only worked out if it's printed.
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
	var likely DecimalMark
	for _, c := range t.columns {
		counts := c.isMisread && c.isNumeric()
		if counts {
			likely = cmp.Or(likely, c.mark)
		}
		switch {
		case c.isNumbers && c.unfit[DecimalComma]:
			return DecimalPoint
		case !counts || c.unfit[DecimalComma] == c.unfit[DecimalPoint]:
		case c.unfit[DecimalPoint]:
			lead++
		default:
			lead--
		}
	}
	if lead > 0 || lead == 0 && likely == DecimalComma {
		return DecimalComma
	}
	return DecimalPoint
}
