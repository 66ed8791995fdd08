package wire

import (
	"errors"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
)

// whatMeter names the request in errors.
const whatMeter = "meter"

// definitionDocument is an [oncelog.Meter] without its name, which is in the path of a request. It also lacks Also,
// for which a request is stricter than a response.
type definitionDocument struct {
	Name    string                `json:"-"`
	Topics  oncelog.TopicPatterns `json:"topics"`
	Where   []string              `json:"where,omitempty"`
	Sum     string                `json:"sum,omitempty"`
	By      []string              `json:"by,omitempty"`
	Window  string                `json:"window,omitempty"`
	Zone    string                `json:"zone,omitempty"`
	Grants  string                `json:"grants,omitempty"`
	After   *uint64               `json:"after,omitempty"`
	Keep    string                `json:"keep,omitempty"`
	Aliases []string              `json:"aliases,omitempty"`
}

// functionsDocument is [oncelog.MeterFunctions].
type functionsDocument struct {
	Sum  []string `json:"sum,omitempty"`
	Min  []string `json:"min,omitempty"`
	Max  []string `json:"max,omitempty"`
	Avg  []string `json:"avg,omitempty"`
	Last []string `json:"last,omitempty"`
}

func newDefinitionDocument(m *oncelog.Meter) definitionDocument {
	return definitionDocument{m.Name, m.Topics, m.Where, m.Sum, m.By, m.Window, m.Zone, m.Grants, m.After, m.Keep, m.Aliases}
}

func (d *definitionDocument) meter(also functionsDocument) oncelog.Meter {
	return oncelog.Meter{
		Name: d.Name, Topics: d.Topics, Where: d.Where, Sum: d.Sum, By: d.By, Window: d.Window, Zone: d.Zone,
		Grants: d.Grants, After: d.After, Also: oncelog.MeterFunctions(also), Keep: d.Keep, Aliases: d.Aliases,
	}
}

type meterDocument struct {
	Name string `json:"name"`
	definitionDocument
	Also         functionsDocument  `json:"also,omitempty"`
	Ready        bool               `json:"ready"`
	Earlier      uint64             `json:"earlier"`
	Examined     uint64             `json:"examined"`
	Rows         *uint64            `json:"rows,omitzero"`
	Refused      uint64             `json:"refused"`
	RefusedHolds uint64             `json:"refused_holds,omitzero"`
	Skipped      []oncelog.Skipped  `json:"skipped"`
	Removed      uint64             `json:"removed"`
	Erased       uint64             `json:"erased"`
	Statements   *bool              `json:"statements,omitzero"`
	Failure      string             `json:"failure,omitempty"`
	Warning      string             `json:"warning,omitempty"`
	Horizon      time.Time          `json:"horizon,omitzero"`
	Paused       bool               `json:"paused,omitzero"`
	RowsOutdated bool               `json:"rows_outdated,omitzero"`
	Thresholds   oncelog.Thresholds `json:"thresholds,omitzero"`
	NewRules     bool               `json:"new_rules,omitzero"`
	Protected    bool               `json:"protected,omitzero"`
	Revisions    []revisionDocument `json:"revisions,omitempty"`
}

func newMeterDocument(m *oncelog.MeterStatus) meterDocument {
	doc := meterDocument{
		m.Name, newDefinitionDocument(&m.Meter), functionsDocument(m.Also), m.Ready, m.Earlier, m.Examined, m.Rows,
		m.Refused, m.RefusedHolds, m.Skipped, m.Removed, m.Erased, nil, m.Failure, m.Warning, m.Horizon, m.Paused,
		m.RowsOutdated, m.Thresholds, m.NewRules, m.Protected, newRevisionDocuments(m.Revisions),
	}
	if m.IsBalance() {
		doc.After = &m.CountsAfter
		doc.Statements = &m.Statements
	}
	return doc
}

func (d *meterDocument) status() oncelog.MeterStatus {
	m := oncelog.MeterStatus{
		Meter: d.meter(d.Also), Ready: d.Ready, Earlier: d.Earlier, Examined: d.Examined,
		Rows: d.Rows, Refused: d.Refused, RefusedHolds: d.RefusedHolds, Removed: d.Removed, Erased: d.Erased,
		Statements: d.Statements != nil && *d.Statements, Failure: d.Failure, Warning: d.Warning,
		Horizon: d.Horizon, Paused: d.Paused, RowsOutdated: d.RowsOutdated, Thresholds: d.Thresholds, NewRules: d.NewRules,
		Protected: d.Protected, Revisions: revisionsOf(d.Revisions),
	}
	m.Name = d.Name
	m.Skipped = append(m.Skipped, d.Skipped...)
	if d.After != nil {
		m.CountsAfter = *d.After
		m.After = nil
	}
	return m
}

// AppendMeter appends the body of the request to create a meter.
func AppendMeter(dst []byte, m oncelog.Meter) ([]byte, error) {
	return appendDocument(dst, struct {
		definitionDocument
		Also functionsDocument `json:"also,omitempty"`
	}{newDefinitionDocument(&m), functionsDocument(m.Also)})
}

// Meter decodes the body of the request to create a meter, as strictly as events. The caller must set
// the meter's name, and validate it.
func (d *Decoder) Meter(text []byte) (oncelog.Meter, error) {
	var doc struct {
		definitionDocument
		Also struct {
			functionsDocument
			noPercentiles
			strict
		} `json:"also"`
		strict
	}
	err := d.request(whatMeter, text, &doc, func() error { return nil })
	return doc.meter(doc.Also.functionsDocument), err
}

// noPercentiles is embedded where someone may ask a meter for a percentile.
type noPercentiles struct {
	P50 unwantedPercentile `json:"p50"`
	P90 unwantedPercentile `json:"p90"`
	P95 unwantedPercentile `json:"p95"`
	P99 unwantedPercentile `json:"p99"`
}

type unwantedPercentile struct{}

// UnmarshalJSON implements [json.Unmarshaler].
func (*unwantedPercentile) UnmarshalJSON([]byte) error {
	return errors.New("is a percentile, which meters don't keep; use /aggregate")
}

type keepDocument struct {
	Keep string `json:"keep"`
}

// AppendKeep appends the body of the request to change an [oncelog.Meter.Keep].
func AppendKeep(dst []byte, keep string) ([]byte, error) {
	return appendDocument(dst, keepDocument{keep})
}

// Keep decodes the text written by AppendKeep, as strictly as events.
func (d *Decoder) Keep(text []byte) (string, error) {
	var doc struct {
		keepDocument
		strict
	}
	err := d.request(whatMeter, text, &doc, func() error {
		if doc.Keep == "" { // usually a variable that isn't set
			d.errors.addAt("/keep", `is required: a duration such as "2h" or "30d", or "forever"`)
		}
		return nil
	})
	return doc.Keep, err
}

// AppendMeterStatus appends the description of a meter.
func AppendMeterStatus(dst []byte, m *oncelog.MeterStatus) ([]byte, error) {
	return appendDocument(dst, newMeterDocument(m))
}

// DecodeMeterStatus decodes the text written by AppendMeterStatus.
func DecodeMeterStatus(text []byte) (oncelog.MeterStatus, error) {
	doc, err := decode[meterDocument](text)
	return doc.status(), err
}

// AppendMeters appends a list of meters.
func AppendMeters(dst []byte, all []oncelog.MeterStatus) ([]byte, error) {
	docs := make([]meterDocument, len(all))
	for i := range all {
		docs[i] = newMeterDocument(&all[i])
	}
	return appendDocument(dst, docs)
}

// DecodeMeters decodes the text written by AppendMeters.
func DecodeMeters(text []byte) (all []oncelog.MeterStatus, err error) {
	docs, err := decode[[]meterDocument](text)
	for i := range docs {
		all = append(all, docs[i].status())
	}
	return all, err
}

type forgottenDocument struct {
	Rows    uint64   `json:"forgotten"`
	Pending []string `json:"pending"`
}

// AppendForgotten appends the response to the request to forget rows of a meter.
func AppendForgotten(dst []byte, f oncelog.Forgotten) ([]byte, error) {
	return appendDocument(dst, forgottenDocument(f))
}

// DecodeForgotten decodes the text written by AppendForgotten.
func DecodeForgotten(text []byte) (oncelog.Forgotten, error) {
	doc, err := decode[forgottenDocument](text)
	return oncelog.Forgotten(doc), err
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
	p.set(q.Ungrouped, "grouped", "false")
	p.set(c != oncelog.Linearizable, "consistency", c.String())
	return url.Values(p)
}
