package export

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/oncelog/oncelog"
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

// checkNewColumns returns an error if the field of a new column is probably misspelled. The column would stay NULL, and
// no later run may change it.
func (e *exporter) checkNewColumns(ctx context.Context) error {
	selected := e.Selection.query()
	// This scans nothing, and the node still looks for the field in the topics' events.
	nothing := oncelog.Query{Topics: selected.Topics, Allowed: selected.Allowed, Before: 1}
	for _, c := range e.Columns[len(e.state.File.Columns):] {
		if c.IsQuoted {
			continue
		}
		_, err := e.log.Aggregate(ctx, oncelog.Aggregation{Query: nothing, By: []string{c.Field}}, oncelog.Linearizable)
		if errors.Is(err, oncelog.ErrInvalidQuery) {
			detail := strings.TrimPrefix(err.Error(), fmt.Sprintf("by %q: ", c.Field))
			return fmt.Errorf("--column %s: %s", c.String(), strings.Replace(detail, "mistake, write ", "mistake, write "+c.Name+"=", 1))
		}
		if err != nil {
			return err
		}
	}
	return nil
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
