package read

import (
	"bufio"
	"cmp"
	"io"
	"iter"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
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

// eventReader returns the events of a query.
type eventReader func(oncelog.Query) iter.Seq2[oncelog.Record, error]

// printCSV prints a query's events as CSV, and returns their number. Without fields, it reads them twice, because the
// header must name the fields of all events, which may not fit into memory.
func printCSV(c *console.Console, read eventReader, q oncelog.Query, fields []string) (n int, err error) {
	out := bufio.NewWriter(c.Out)
	sheet, err := query.NewSheet(out, fields)
	if err != nil {
		return 0, err
	}
	if len(fields) == 0 {
		last, err := findColumns(sheet, read(q))
		if err != nil {
			return 0, err
		}
		if last == 0 {
			return 0, finishCSV(sheet, out)
		}
		q.Before = last + 1 // Events that arrive in the meantime may have other fields.
	}
	err = cli.EachEvent(read(q), func(r *oncelog.Record) error {
		n++
		return sheet.Add(r)
	})
	if err != nil && n == 0 {
		return 0, err // a header alone would look like a result
	}
	// The events that were read before an error are printed too.
	outErr := finishCSV(sheet, out)
	err = cmp.Or(err, outErr)
	if err == nil && n > 0 {
		for _, field := range sheet.Unused() {
			c.Say("no matching event has the field %q", field)
		}
	}
	return n, err
}

// findColumns gives a sheet the columns for some events, and returns their greatest position.
func findColumns(sheet *query.Sheet, events iter.Seq2[oncelog.Record, error]) (last uint64, err error) {
	for r, err := range events {
		if err != nil {
			return 0, err
		}
		if err := sheet.AddColumns(&r); err != nil {
			return 0, cli.FlagFault(err)
		}
		last = max(last, r.ID)
	}
	return last, nil
}

// finishCSV writes the header if there were no events, and whatever is still buffered.
func finishCSV(sheet *query.Sheet, out *bufio.Writer) error {
	if err := sheet.WriteHeader(); err != nil {
		return err
	}
	return out.Flush()
}
