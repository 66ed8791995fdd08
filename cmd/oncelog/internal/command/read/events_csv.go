package read

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"iter"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// checkCSV returns a usage error for flags that don't go together with the format of the output.
func (o *eventsOptions) checkCSV() error {
	if o.Output != cli.OutputCSV && len(o.fields) > 0 {
		return cli.Usagef("--field: chooses the columns of CSV, so add --output csv")
	}
	if o.Output == cli.OutputCSV && o.follow {
		return cli.Usagef("--follow: new events may not fit the columns of CSV; use --output json")
	}
	if _, err := query.NewSheet(io.Discard, o.fields); err != nil {
		return cli.FlagFault(err)
	}
	return nil
}

// printCSV prints events as CSV, and then what the columns lack. It returns the number of events.
func printCSV(c *console.Console, events iter.Seq2[oncelog.Record, error], fields []string) (n int, err error) {
	out := bufio.NewWriter(c.Out)
	sheet, err := query.NewSheet(out, fields)
	if err != nil {
		return 0, err
	}
	err = cli.EachEvent(events, func(r *oncelog.Record) error {
		n++
		return sheet.Add(r)
	})
	if err != nil && n == 0 {
		return 0, err // a header alone would look like a result
	}
	// The events that were read before an error are printed too.
	sheetErr := sheet.Flush()
	outErr := out.Flush()
	err = cmp.Or(err, sheetErr, outErr)
	if left := &sheet.LeftOut; left.Events > 0 {
		c.Say(`warning: the CSV has no column for %s in %s; see "oncelog get %d", and choose the columns with --field`,
			fieldsText(left), english.Count(left.Events, "event"), left.FirstID)
	}
	if err == nil && n > 0 {
		for _, field := range sheet.Unused() {
			c.Say("no matching event has the field %q", field)
		}
	}
	return n, err
}

func fieldsText(left *query.LeftOut) string {
	text := strings.Join(cli.NamesOf(left.Fields, func(name string) string { return fmt.Sprintf("%.60q", name) }), ", ")
	if left.More {
		text += " and other fields"
	}
	return text
}
