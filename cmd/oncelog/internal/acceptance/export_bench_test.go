//go:build long

package acceptance

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
)

// Two exports of all events move one new event to their places, in turns. One place also has a file for each
// minute of a month. The result is the ratio of their times.
//
//	go test -tags long ./cmd/oncelog/internal/acceptance -run '^$' -benchtime 8x -bench ExportAfterAMonth
func BenchmarkExportAfterAMonth(b *testing.B) {
	const month = 31 * 24 * 60
	timed := nodeWithEvents(b, month)

	for kind, serve := range remotes {
		b.Run(kind, func(b *testing.B) {
			bucket := b.TempDir()
			full := []string{"export", "--dir", b.TempDir(), "--move-to", bucket}
			empty := []string{"export", "--dir", b.TempDir(), "--move-to", serve(b, b.TempDir())}
			turn := func() (withFiles, without time.Duration) {
				timed(b, "", "publish", "--topic", "usage", "{}")
				return timed(b, "", full...), timed(b, "", empty...)
			}
			turn()
			for id := 2; id <= month; id++ {
				require.NoError(b, os.WriteFile(filepath.Join(bucket, fmt.Sprintf("%020d.jsonl.gz", id)), nil, 0o600))
			}
			turn()
			full = append(full, "--move-to", serve(b, bucket))
			timed(b, "", append(full, "--resume")...)
			var withFiles, without time.Duration
			for b.Loop() {
				x, y := turn()
				withFiles, without = withFiles+x, without+y
			}
			b.ReportMetric(withFiles.Seconds()/without.Seconds(), "month/empty")
			b.ReportMetric(without.Seconds()/float64(b.N), "empty-s")
		})
	}
}

// Two Parquet exports move one new event to their places, in turns. One place also has a file for each hour of
// a year. The result is how much longer that export takes.
//
//	go test -tags long ./cmd/oncelog/internal/acceptance -run '^$' -benchtime 3x -bench ExportAfterAYear
func BenchmarkExportAfterAYear(b *testing.B) {
	const year = 365 * 24
	timed := nodeWithEvents(b, year)
	for kind, serve := range remotes {
		b.Run(kind, func(b *testing.B) {
			bucket := b.TempDir()
			full := []string{"export", "--format", "parquet", "--dir", b.TempDir(), "--after", "8760", "--move-to", bucket}
			empty := []string{"export", "--format", "parquet", "--dir", b.TempDir(), "--move-to", serve(b, b.TempDir())}
			turn := func() (withFiles, without time.Duration) {
				timed(b, "", "publish", "--topic", "usage", "{}")
				return timed(b, "", full...), timed(b, "", empty...)
			}
			turn()
			for hour := range year {
				folder := filepath.Join(bucket, "processed_date="+time.Now().AddDate(-1, 0, hour/24).Format(time.DateOnly))
				require.NoError(b, os.MkdirAll(folder, 0o700))
				require.NoError(b, os.WriteFile(filepath.Join(folder, fmt.Sprintf("%020d.parquet", hour+1)), nil, 0o600))
			}
			full = append(full, "--move-to", serve(b, bucket))
			timed(b, "", append(full, "--resume")...)
			var withFiles, without time.Duration
			for b.Loop() {
				x, y := turn()
				withFiles, without = withFiles+x, without+y
			}
			b.ReportMetric((withFiles-without).Seconds()/float64(b.N), "longer-s")
			b.ReportMetric(without.Seconds()/float64(b.N), "empty-s")
		})
	}
}

// nodeWithEvents starts a node, and returns a function that times a command against it.
func nodeWithEvents(b *testing.B, count int) func(b *testing.B, stdin string, args ...string) time.Duration {
	var said clitest.Buffer
	args, ended := serveArgs(b.TempDir()), make(chan int)
	go func() { ended <- command.Run(b.Context(), args, strings.NewReader(""), io.Discard, &said) }()
	b.Cleanup(func() { <-ended })
	target := "--targets=" + said.Find(b, `n1 serves (http://[0-9.:]+);`)
	timed := func(b *testing.B, stdin string, args ...string) time.Duration {
		var said clitest.Buffer
		begin := time.Now()
		require.Zero(b, command.Run(b.Context(), append(args, target), strings.NewReader(stdin), io.Discard, &said), "%s", &said)
		return time.Since(begin)
	}
	var events strings.Builder
	for id := range count {
		fmt.Fprintf(&events, `{"topic":"usage","event_id":"%d","timestamp":"2026-01-01T00:00:00Z","source":"test","payload":{}}`+"\n", id)
	}
	timed(b, events.String(), "publish")
	return timed
}
