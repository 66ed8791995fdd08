package main

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/oncelog/oncelog/internal/bench"
)

// ratios are oncelog's numbers divided by those of another log.
type ratios struct {
	EventsPerSecond ratio `json:"events_per_second"`
	P50             ratio `json:"p50"`
	P99             ratio `json:"p99"`
}

// ratio has the ratio of the medians over all valid rounds. Low and High are the lowest and highest
// ratio in a single round, or 0 if no round is valid for both logs.
type ratio struct {
	OfMedians float64 `json:"of_medians"`
	Low       float64 `json:"low"`
	High      float64 `json:"high"`
}

// String returns the ratio with its range.
func (r ratio) String() string {
	return fmt.Sprintf("%.2f (%.2f to %.2f)", r.OfMedians, r.Low, r.High)
}

// describe returns the ratios to the other log, one per line.
func (r *ratios) describe(other string) string {
	if r == nil {
		return fmt.Sprintf("no ratio: oncelog or %s has no valid round", other)
	}
	s := fmt.Sprintf("oncelog / %s:\n  events/s %s", other, r.EventsPerSecond)
	if r.P50.OfMedians > 0 { // consuming has no latency
		s += fmt.Sprintf("\n  p50      %s\n  p99      %s", r.P50, r.P99)
	}
	return s
}

// The numbers of a round to compare.
func eventsPerSecond(r round) float64 { return r.EventsPerSecond }
func p50(r round) float64             { return r.Latency.P50 }
func p99(r round) float64             { return r.Latency.P99 }

// ratiosOf returns the ratios of oncelog to the other log, or nil if one of them has no valid round.
func ratiosOf(rounds []round, other string) *ratios {
	ours, theirs := validRounds(rounds, nameOncelog), validRounds(rounds, other)
	if len(ours) == 0 || len(theirs) == 0 {
		return nil
	}
	return &ratios{
		EventsPerSecond: ratioOf(ours, theirs, eventsPerSecond),
		P50:             ratioOf(ours, theirs, p50),
		P99:             ratioOf(ours, theirs, p99),
	}
}

// validRounds returns the valid rounds of one log.
func validRounds(rounds []round, log string) []round {
	return slices.DeleteFunc(slices.Clone(rounds), func(r round) bool { return r.Log != log || !r.valid() })
}

func ratioOf(ours, theirs []round, measure func(round) float64) ratio {
	if median(theirs, measure) == 0 {
		return ratio{} // not measured
	}
	q := ratio{OfMedians: median(ours, measure) / median(theirs, measure)}
	for _, a := range ours {
		for _, b := range theirs {
			if a.Round != b.Round {
				continue
			}
			one := measure(a) / measure(b)
			if q.High == 0 {
				q.Low = one
			}
			q.Low = min(q.Low, one)
			q.High = max(q.High, one)
		}
	}
	return q
}

// median returns the median of a number over at least one round.
func median(rounds []round, measure func(round) float64) float64 {
	values := make([]float64, len(rounds))
	for i, r := range rounds {
		values[i] = measure(r)
	}
	return bench.SpreadOf(values).Median
}

// String returns the round as one line of text.
func (r round) String() string {
	s := fmt.Sprintf("%s %.0f events/s", r.Log, r.EventsPerSecond)
	if r.Latency.P99 > 0 { // consuming has no latency
		s += fmt.Sprintf(", p50 %s ms, p99 %s ms", milliseconds(r.Latency.P50), milliseconds(r.Latency.P99))
	}
	if r.CPUSeconds > 0 {
		s += fmt.Sprintf(", %.1f s of CPU time", r.CPUSeconds)
	}
	if !r.valid() {
		s += "; INVALID: " + strings.Join(r.Faults, "; ")
	}
	return s
}

// write writes c as a table or as JSON.
func (c comparison) write(w io.Writer, form string) error {
	if form == outputJSON {
		e := json.NewEncoder(w)
		e.SetEscapeHTML(false)
		e.SetIndent("", "  ")
		return e.Encode(c)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s, sync_interval %s\n", c.Machine, c.Sync)
	for _, m := range c.Workloads {
		b.WriteString("\n" + m.String())
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// String returns the tables, followed by the ratios and the faults. One table with all columns
// wouldn't fit into a terminal.
func (m workloadResult) String() string {
	speed := newTable("events/s", "p50 ms", "p99 ms", "CPU s")
	counts := newTable("sent", "stored", "duplicates", "retried", "read back")
	var faults strings.Builder
	for _, r := range m.Rounds {
		verdict, cpu := "as sent", ""
		if r.CPUSeconds > 0 {
			cpu = tenths(r.CPUSeconds)
		}
		if !r.valid() {
			verdict = "INVALID"
			fmt.Fprintf(&faults, "round %d of %s: %s\n", r.Round, r.Log, strings.Join(r.Faults, "; "))
		}
		counts.AppendRow(table.Row{r.Round, r.Log, r.Sent, r.Stored, r.Duplicates, r.ResentEvents, verdict})
		speed.AppendRow(table.Row{
			r.Round, r.Log, whole(r.EventsPerSecond), m.latency(r.Latency.P50), m.latency(r.Latency.P99), cpu,
		})
	}
	speed.AppendSeparator()
	for _, log := range []string{nameOncelog, nameJetStream, nameEarlier} {
		if rs := validRounds(m.Rounds, log); len(rs) > 0 {
			rate := whole(median(rs, eventsPerSecond))
			speed.AppendRow(table.Row{"median", log, rate, m.latency(median(rs, p50)), m.latency(median(rs, p99))})
		}
	}
	return strings.Join([]string{m.title(), counts.Render(), speed.Render(), m.allRatios(), faults.String()}, "\n")
}

// allRatios returns the ratios to each log that took part.
func (m workloadResult) allRatios() string {
	s := m.Ratios.describe(nameJetStream)
	if slices.ContainsFunc(m.Rounds, func(r round) bool { return r.Log == nameEarlier }) {
		s += "\n" + m.EarlierRatios.describe(nameEarlier)
	}
	return s
}

// latency returns the cell for a latency. Consuming has none, and a table leaves out its empty columns.
func (m workloadResult) latency(ms float64) string {
	if m.Workload == workloadConsume {
		return ""
	}
	return milliseconds(ms)
}

// milliseconds formats a latency, with a second decimal if it's below 10 ms.
func milliseconds(ms float64) string {
	if ms < 10 {
		return fmt.Sprintf("%.2f", ms)
	}
	return tenths(ms)
}

// newTable returns a table with columns for the round and the log, and then the given ones.
func newTable(columns ...string) table.Writer {
	header := table.Row{"round", "log"}
	configs := []table.ColumnConfig{{Name: "round", Align: text.AlignLeft}}
	for _, name := range columns {
		header = append(header, name)
		configs = append(configs, table.ColumnConfig{Name: name, Align: text.AlignRight})
	}
	t := table.NewWriter()
	t.SetStyle(table.StyleLight)
	t.Style().Format.Header = text.FormatDefault
	t.SetColumnConfigs(configs)
	t.SuppressEmptyColumns()
	t.AppendHeader(header)
	return t
}

func (m workloadResult) title() string {
	events := fmt.Sprintf("%d events", m.Events)
	if m.Seconds > 0 {
		events = fmt.Sprintf("events for %g s", m.Seconds)
	}
	title := fmt.Sprintf("%s: %s, %.0f%% of them repeats, payloads of %d bytes, seed %d\n%s",
		m.Workload, events, 100*m.Duplicates, m.Payload, m.Seed, m.publishers())
	if m.Batch > 1 {
		title += fmt.Sprintf(" with requests of %d events\nJetStream's window is %d on each of %d connections",
			m.Batch, m.Window, replicas)
	}
	if m.Workload == workloadConsume {
		title += fmt.Sprintf("\nthen %d workers consume the events, in batches of up to %d", teamMembers, teamBatch)
	}
	return title
}

// publishers describes who sends the events.
func (m workloadResult) publishers() string {
	switch m.Workload {
	case workloadPaced:
		return fmt.Sprintf("%.0f events per second, sent to all nodes in turn", m.Rate)
	case workloadLone:
		return "one publisher, which sends to the leader"
	default:
		return fmt.Sprintf("%d publishers", m.Concurrency)
	}
}

func whole(v float64) string  { return fmt.Sprintf("%.0f", v) }
func tenths(v float64) string { return fmt.Sprintf("%.1f", v) }
