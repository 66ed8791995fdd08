package wire

import (
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
)

// meterDocument is an [oncelog.MeterStatus]. Only a balance has after and statements.
type meterDocument struct {
	oncelog.Meter
	Ready        bool                    `json:"ready"`
	Earlier      uint64                  `json:"earlier"`
	Examined     uint64                  `json:"examined"`
	Rows         *uint64                 `json:"rows,omitzero"`
	Refused      uint64                  `json:"refused"`
	RefusedHolds uint64                  `json:"refused_holds,omitzero"`
	Skipped      []oncelog.Skipped       `json:"skipped"`
	Removed      uint64                  `json:"removed"`
	Erased       uint64                  `json:"erased"`
	Statements   *bool                   `json:"statements,omitzero"`
	Failure      string                  `json:"failure,omitempty"`
	Warning      string                  `json:"warning,omitempty"`
	Horizon      time.Time               `json:"horizon,omitzero"`
	Paused       bool                    `json:"paused,omitzero"`
	RowsOutdated bool                    `json:"rows_outdated,omitzero"`
	Thresholds   oncelog.Thresholds      `json:"thresholds,omitzero"`
	NewRules     bool                    `json:"new_rules,omitzero"`
	Protected    bool                    `json:"protected,omitzero"`
	Revisions    []oncelog.MeterRevision `json:"revisions,omitempty"`
}

func newMeterDocument(m *oncelog.MeterStatus) meterDocument {
	doc := meterDocument{
		m.Meter, m.Ready, m.Earlier, m.Examined, m.Rows, m.Refused, m.RefusedHolds, m.Skipped, m.Removed, m.Erased, nil,
		m.Failure, m.Warning, m.Horizon, m.Paused, m.RowsOutdated, m.Thresholds, m.NewRules, m.Protected, m.Revisions,
	}
	if m.IsBalance() {
		doc.After = &m.CountsAfter
		doc.Statements = &m.Statements
	}
	return doc
}

func (d *meterDocument) status() oncelog.MeterStatus {
	m := oncelog.MeterStatus{
		Meter: d.Meter, Ready: d.Ready, Earlier: d.Earlier, Examined: d.Examined,
		Rows: d.Rows, Refused: d.Refused, RefusedHolds: d.RefusedHolds, Removed: d.Removed, Erased: d.Erased,
		Statements: d.Statements != nil && *d.Statements, Failure: d.Failure, Warning: d.Warning,
		Horizon: d.Horizon, Paused: d.Paused, RowsOutdated: d.RowsOutdated, Thresholds: d.Thresholds, NewRules: d.NewRules,
		Protected: d.Protected,
	}
	// Appending turns an empty list into nil, as the node has it.
	m.Skipped = append(m.Skipped, d.Skipped...)
	for _, r := range d.Revisions {
		r.Where, r.Aliases = append([]string(nil), r.Where...), append([]string(nil), r.Aliases...)
		m.Revisions = append(m.Revisions, r)
	}
	if d.After != nil {
		m.CountsAfter = *d.After
		m.After = nil
	}
	return m
}

// Definition is the request to create a meter.
type Definition struct {
	oncelog.Meter
	// Name hides the meter's name, because the path has it.
	Name struct{} `json:"name,omitzero"`
}

// Keep is the request to change an [oncelog.Meter.Keep].
type Keep struct {
	Keep string `json:"keep"`
}

// check rejects an empty text, which usually comes from a variable that isn't set.
func (k *Keep) check(f *errorList) {
	f.check(k.Keep != "", "/keep", `is required: a duration such as "2h" or "30d", or "forever"`)
}

// MeterParameters returns the parameters of GET /meters/{name}/totals for a query.
func MeterParameters(q *oncelog.MeterQuery, c oncelog.Consistency) url.Values {
	p := parameters{"where": slices.Clone(q.Where), "by": slices.Clone(q.By), "distinct": slices.Clone(q.Distinct)}
	for name, t := range map[string]time.Time{"since": q.Since, "until": q.Until, "at": q.At} {
		p.set(!t.IsZero(), name, t.UTC().Format(time.RFC3339Nano))
	}
	p.set(q.Top != 0, "top", strconv.Itoa(q.Top))
	p.set(q.Window != "", "window", q.Window)
	p.set(q.Empty, "empty", "true")
	p.set(q.Held, "held", "true")
	p.set(q.Also, "also", "true")
	p.set(q.Usage, "usage", "true")
	p.set(q.Partial, "partial", "true")
	p.set(q.Ungrouped, "grouped", "false")
	p.set(c != oncelog.Linearizable, "consistency", c.String())
	return url.Values(p)
}
