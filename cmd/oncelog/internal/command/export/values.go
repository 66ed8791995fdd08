package export

import (
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/export"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/internal/english"
)

// fileSummary describes an exported file. It mentions inexact values, because a run that is killed never gets
// to its warnings.
func fileSummary(f *export.File) string {
	var all parquetfile.Tally
	for _, column := range f.Columns {
		all.Add(column)
	}
	text := english.Count(f.Events, "event")
	if all.Rounded > 0 {
		text += ", " + english.Count(all.Rounded, "value") + " rounded"
	}
	if all.Skipped > 0 {
		text += ", " + english.Count(all.Skipped, "value") + " skipped"
	}
	return text
}

// warnAboutValues reports the columns of a run's files that are inexact or empty.
func warnAboutValues(c *console.Console, files []export.File) {
	var totals []parquetfile.Tally
	for _, f := range files {
		for i, column := range f.Columns {
			if i == len(totals) {
				totals = append(totals, parquetfile.Tally{Column: column.Column})
			}
			totals[i].Add(column)
		}
	}
	for _, t := range totals {
		if t.Found == 0 {
			c.Say("warning: column %s: no event of this run has the field %s; "+
				"if it's misspelled, add the right one under another name, or start a new export", t.Name, t.Field)
		}
		if t.Rounded > 0 {
			c.Say("note: column %s: rounded %s to fit the type %s; the column payload has all places",
				t.Name, english.Count(t.Rounded, "value"), t.Type)
		}
		if t.Skipped > 0 {
			c.Say("warning: column %s: wrote NULL for %s that the type %s can't hold, first at position %d; "+
				"find the rows with WHERE skipped IS NOT NULL", t.Name, english.Count(t.Skipped, "value"), t.Type, t.FirstSkipped)
		}
	}
}
