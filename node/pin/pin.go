// Package pin keeps the names of package httpapi/pin working at their earlier path.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// Deprecated: Use package httpapi/pin.
package pin

import (
	"context"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/pin"
)

type (
	// Ancestor is [pin.Ancestor].
	Ancestor = pin.Ancestor
	// Lineage is [pin.Lineage].
	Lineage = pin.Lineage
	// Log is [pin.Log].
	Log = pin.Log
	// Place is [pin.Place].
	Place = pin.Place
	// UseTotals is [pin.UseTotals].
	UseTotals = pin.UseTotals
)

// Aggregate calls [pin.Aggregate].
func Aggregate(ctx context.Context, l Log, a oncelog.Aggregation, c oncelog.Consistency) (oncelog.Totals, error) {
	return pin.Aggregate(ctx, l, a, c)
}

// Scan calls [pin.Scan].
func Scan(ctx context.Context, l Log, a oncelog.Aggregation, c oncelog.Consistency, use UseTotals) error {
	return pin.Scan(ctx, l, a, c, use)
}
