package httpapi

import (
	"context"
	"iter"
	"strings"

	"github.com/oncelog/oncelog"
)

// Routes returns the allowed methods of each path.
func (s *Server) Routes() map[string]string {
	routes := make(map[string]string)
	for _, r := range s.endpoints {
		routes[strings.Replace(r.path, "...}", "}", 1)] = r.allow()
	}
	return routes
}

// Aggregate returns what GET /aggregate would, without encoding it.
func (s *Server) Aggregate(ctx context.Context, a oncelog.Aggregation, c oncelog.Consistency) (totals oncelog.Totals, err error) {
	err = s.scan(ctx, a, c, func(t oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
		totals = t
		for row := range rows {
			// The scan reuses the slices. Appending to nil keeps an empty slice nil.
			row.By = append([]oncelog.Value(nil), row.By...)
			row.Values = append([]oncelog.Value(nil), row.Values...)
			totals.Rows = append(totals.Rows, row)
		}
		return nil
	})
	return totals, err
}
