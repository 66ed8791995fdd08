package main

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == serveCommand {
		os.Exit(serveNATS(os.Args[2], os.Stdin, os.Stderr))
	}
	goleak.VerifyTestMain(m)
}

// Both clusters run with few events. Their results must agree, and no files may be left over.
func TestBothLogsTakeTheWorkload(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts whole nodes, which -short leaves out")
	}
	dir := t.TempDir()
	var out, errOut bytes.Buffer
	status := run(t.Context(), []string{
		"--events", "500", "--single-events", "200", "--rounds", "1", "--window", "64", "--output", "json", "--dir", dir,
		"--duration", "200ms",
	}, &out, &errOut)
	require.Equal(t, exitGood, status, errOut.String())
	var c comparison
	require.NoError(t, json.Unmarshal(out.Bytes(), &c))
	require.Len(t, c.Workloads, 5)
	for i, want := range []struct{ sent, stored int64 }{{500, 350}, {200, 140}, {200, 140}, {200, 140}} {
		m := c.Workloads[i]
		require.Len(t, m.Rounds, 2)
		require.NotNil(t, m.Ratios)
		require.Nil(t, m.EarlierRatios)
		for j, log := range []string{nameOncelog, nameJetStream} {
			r := m.Rounds[j]
			require.Equal(t, log, r.Log)
			require.Empty(t, r.Faults)
			require.Equal(t, want.sent, r.Sent)
			require.Equal(t, want.stored, r.Stored)
			require.Equal(t, want.sent-want.stored, r.Duplicates)
			require.Positive(t, r.EventsPerSecond)
		}
	}
	require.Equal(t, workloadLone, c.Workloads[4].Workload)
	require.Positive(t, c.Workloads[4].Ratios.P50.OfMedians)

	out.Reset()
	args := []string{"--workload", "consume", "--events", "500", "--rounds", "1", "--window", "64", "--output", "json", "--dir", dir}
	require.Equal(t, exitGood, run(t.Context(), args, &out, &errOut), errOut.String())
	var consumed comparison
	require.NoError(t, json.Unmarshal(out.Bytes(), &consumed))
	require.Len(t, consumed.Workloads, 1)
	require.Len(t, consumed.Workloads[0].Rounds, 2)
	require.Positive(t, consumed.Workloads[0].Ratios.EventsPerSecond.OfMedians)

	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestAnEarlierProgramTakesItsTurn(t *testing.T) {
	t.Parallel()
	g := runner{binary: "/no/such/now", options: options{earlier: "/no/such/earlier"}}
	logs := g.logs(jetStreamOptions{})
	require.Len(t, logs, 3)
	r := logs[2].run(t.Context(), t.TempDir(), 1, g.config(1, 1, 1))
	require.Equal(t, nameEarlier, r.Log)
	require.Contains(t, r.Faults[0], g.earlier)
}

func TestWrongUse(t *testing.T) {
	t.Parallel()
	for line, says := range map[string]string{
		"--workload both":  `--workload "both": must be one of [batch single many paced lone all spread consume setup]`,
		"--sync never":     `--sync "never": must be one of [always default]`,
		"--output xml":     `--output "xml": must be one of [table json]`,
		"--events 0":       "--events and --single-events must be 1 or more",
		"--duplicates 1":   "--duplicates 1: must be 0 or more and less than 1",
		"--duplicates NaN": "--duplicates NaN: must be",
		"--duration 0":     "--duration 0s: must be 1ms or more",
		"--rounds 0":       "--rounds 0: must be 1 or more",
		"--window -1":      "--window -1: must be 0 or more",
		"extra":            `unexpected argument "extra"`,
		"--nope":           "flag provided but not defined: -nope",
	} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			var out, errOut bytes.Buffer
			require.Equal(t, exitUsage, run(t.Context(), strings.Fields(line), &out, &errOut))
			require.Contains(t, errOut.String(), says)
			require.Empty(t, out.String())
		})
	}
	require.Equal(t, exitGood, run(t.Context(), []string{"--help"}, new(bytes.Buffer), new(bytes.Buffer)))
}

// A server that can't start must print the reason.
func TestServeNATSRefusesABadConfiguration(t *testing.T) {
	t.Parallel()
	var errOut bytes.Buffer
	require.Equal(t, exitFailed, serveNATS(t.TempDir()+"/none.conf", strings.NewReader(""), &errOut))
	require.Contains(t, errOut.String(), "none.conf")
}
