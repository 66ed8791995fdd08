package main

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/loadgen"
)

func played(log string, number int, rate, p50, p99 float64, faults ...string) round {
	return round{Log: log, Round: number, Faults: faults, Report: loadgen.Report{
		Sent: 10, Stored: 7, Duplicates: 3, EventsPerSecond: rate, Latency: loadgen.Latency{P50: p50, P99: p99},
	}}
}

func TestMedian(t *testing.T) {
	t.Parallel()
	for want, rates := range map[float64][]float64{5: {5}, 3: {9, 3, 1}, 2.5: {4, 1, 3, 2}} {
		var rounds []round
		for _, r := range rates {
			rounds = append(rounds, played(nameOncelog, 1, r, 0, 0))
		}
		require.InDelta(t, want, median(rounds, eventsPerSecond), 0)
	}
}

func TestRatios(t *testing.T) {
	t.Parallel()
	rounds := []round{
		played(nameOncelog, 1, 300, 1, 4), played(nameJetStream, 1, 100, 2, 2),
		played(nameOncelog, 2, 100, 1, 4), played(nameJetStream, 2, 200, 4, 1),
		played(nameOncelog, 3, 200, 1, 4), played(nameJetStream, 3, 9999, 9, 9, "lost an event"),
	}
	r := ratiosOf(rounds, nameJetStream)
	require.Equal(t, ratio{OfMedians: 200. / 150, Low: 0.5, High: 3}, r.EventsPerSecond)
	require.Equal(t, ratio{OfMedians: 1. / 3, Low: 0.25, High: 0.5}, r.P50)
	require.Equal(t, ratio{OfMedians: 4 / 1.5, Low: 2, High: 4}, r.P99)
	require.Equal(t, "1.33 (0.50 to 3.00)", r.EventsPerSecond.String())

	require.Nil(t, ratiosOf(rounds[:1], nameJetStream))
	require.Nil(t, ratiosOf(rounds[4:], nameJetStream), "the only round of one log is at fault")
	require.Equal(t, &ratios{EventsPerSecond: ratio{OfMedians: 1.5}, P50: ratio{OfMedians: .5}, P99: ratio{OfMedians: 2}},
		ratiosOf([]round{rounds[0], played(nameJetStream, 2, 200, 2, 2)}, nameJetStream), "no round is valid for both")
}

func TestTable(t *testing.T) {
	t.Parallel()
	m := workloadResult{
		Workload: workloadBatch, Events: 10, Duplicates: 0.3, Payload: 300, Concurrency: 12, Batch: 1000, Seed: 1, Window: 512,
		Rounds: []round{played(nameOncelog, 1, 300, 1, 4), played(nameJetStream, 1, 100, 2, 2), played(nameJetStream, 2, 0, 0, 0, "it died")},
	}
	m.Ratios = ratiosOf(m.Rounds, nameJetStream)
	c := comparison{Machine: "a machine", Sync: syncAlways, Workloads: []workloadResult{m}}
	require.False(t, c.valid())
	var out bytes.Buffer
	require.NoError(t, c.write(&out, outputTable))
	require.Equal(t, `a machine, sync_interval always

batch: 10 events, 30% of them repeats, payloads of 300 bytes, seed 1
12 publishers with requests of 1000 events
JetStream's window is 512 on each of 3 connections
┌───────┬───────────┬──────┬────────┬────────────┬─────────┬───────────┐
│ round │ log       │ sent │ stored │ duplicates │ retried │ read back │
├───────┼───────────┼──────┼────────┼────────────┼─────────┼───────────┤
│ 1     │ oncelog   │   10 │      7 │          3 │       0 │   as sent │
│ 1     │ jetstream │   10 │      7 │          3 │       0 │   as sent │
│ 2     │ jetstream │   10 │      7 │          3 │       0 │   INVALID │
└───────┴───────────┴──────┴────────┴────────────┴─────────┴───────────┘
┌────────┬───────────┬──────────┬────────┬────────┐
│ round  │ log       │ events/s │ p50 ms │ p99 ms │
├────────┼───────────┼──────────┼────────┼────────┤
│ 1      │ oncelog   │      300 │   1.00 │   4.00 │
│ 1      │ jetstream │      100 │   2.00 │   2.00 │
│ 2      │ jetstream │        0 │   0.00 │   0.00 │
├────────┼───────────┼──────────┼────────┼────────┤
│ median │ oncelog   │      300 │   1.00 │   4.00 │
│ median │ jetstream │      100 │   2.00 │   2.00 │
└────────┴───────────┴──────────┴────────┴────────┘
oncelog / jetstream:
  events/s 3.00 (3.00 to 3.00)
  p50      0.50 (0.50 to 0.50)
  p99      2.00 (2.00 to 2.00)
round 2 of jetstream: it died
`, out.String())

	m.Events, m.Rounds[0].Sent, m.Rounds[0].Stored, m.Rounds[0].CPUSeconds = 50_000_000, 50_000_000, 35_000_000, 1000
	require.NotRegexp(t, `.{81}`, m.String(), "a long run fits into 80 columns too")
}

func TestConsumingShowsNoLatency(t *testing.T) {
	t.Parallel()
	m := workloadResult{Workload: workloadConsume, Rounds: []round{played(nameOncelog, 1, 300, 0, 0)}}
	require.Equal(t, "oncelog 300 events/s", m.Rounds[0].String())
	require.NotRegexp(t, `p50|p99|0\.0`, m.String())
}

func TestTableWithAnEarlierProgram(t *testing.T) {
	t.Parallel()
	m := workloadResult{Workload: workloadLone, Seconds: 5, Rounds: []round{
		played(nameOncelog, 1, 300, 0.456, 9.99), played(nameJetStream, 1, 100, 2, 2), played(nameEarlier, 1, 150, 0.912, 12.34),
	}}
	m.Ratios, m.EarlierRatios = ratiosOf(m.Rounds, nameJetStream), ratiosOf(m.Rounds, nameEarlier)
	for _, want := range []string{
		"lone: events for 5 s, ",
		"│ median │ oncelog   │      300 │   0.46 │   9.99 │",
		"│ median │ earlier   │      150 │   0.91 │   12.3 │",
		"oncelog / jetstream:\n  events/s 3.00 ",
		"oncelog / earlier:\n  events/s 2.00 (2.00 to 2.00)\n  p50      0.50 ",
	} {
		require.Contains(t, m.String(), want)
	}

	m.EarlierRatios = nil
	require.Contains(t, m.String(), "no ratio: oncelog or earlier has no valid round")
}
