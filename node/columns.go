package node

import (
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/metrics"
)

// columnStatus returns nil if the node has no columns, or hasn't measured them yet.
func (n *Node) columnStatus() *oncelog.ColumnStatus {
	c := n.coverage.Load()
	if c == nil || len(n.config.Columns) == 0 {
		return nil
	}
	return &oncelog.ColumnStatus{
		Fields: slices.Clone(n.config.Columns), Covered: c.Covered, Uncovered: c.Uncovered, Since: c.Since,
		Absent: n.group.Store.AbsentColumns(),
	}
}

// scrapeColumns reports this node's columns to Prometheus.
func (n *Node) scrapeColumns(s metrics.Scrape) {
	share, absent := 0.0, 0
	if c := n.columnStatus(); c != nil {
		share, absent = c.Share(), len(c.Absent)
	}
	s.Gauge("oncelog_store_columns_covered_ratio",
		"The share of the log that this node's columns cover; 0 without columns.", share)
	s.Gauge("oncelog_store_columns_absent_fields",
		"Fields in the setting columns that no recent event has, which may be misspelled.", float64(absent))
}
