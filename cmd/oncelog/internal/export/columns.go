package export

import (
	"fmt"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
)

// checkColumns returns an error unless the run's columns start with those of the newest file. Engines take
// the types from one file, and may silently round the values of the others.
func (e *exporter) checkColumns(newest *File) error {
	var recorded []parquetfile.Column
	fits := len(newest.Columns) <= len(e.Columns)
	for i, c := range newest.Columns {
		recorded = append(recorded, c.Column)
		fits = fits && c.Name == e.Columns[i].Name && c.Type == e.Columns[i].Type &&
			(c.Field == "" || c.Field == e.Columns[i].Field) // a file's schema has no fields
	}
	if fits {
		return nil
	}
	return fmt.Errorf("a run can't remove, change or reorder the columns of earlier files; "+
		"repeat them, and add new ones at the end\n  recorded: %s\n  given:    %s", columnFlags(recorded), columnFlags(e.Columns))
}

func columnFlags(columns []parquetfile.Column) string {
	if len(columns) == 0 {
		return "no --column"
	}
	var words []string
	for _, c := range columns {
		words = append(words, "--column", c.String())
	}
	return strings.Join(words, " ")
}

// noticeNewColumns calls OnNewColumn for each column that the next file adds.
func (e *exporter) noticeNewColumns() {
	if !e.state.hasFile() {
		return
	}
	for _, c := range e.Columns[len(e.state.File.Columns):] {
		e.OnNewColumn(c.Name)
	}
}
