package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Two exports of all events move one new event to their places, in turns. One place also has a file for each
// minute of a month. The result is the ratio of their times.
func BenchmarkExportAfterAMonth(b *testing.B) {
	const month = 31 * 24 * 60
	var said outputBuffer
	args, ended := serveArgs(b.TempDir()), make(chan int)
	go func() { ended <- run(b.Context(), args, strings.NewReader(""), io.Discard, &said) }()
	b.Cleanup(func() { <-ended })
	target := "--targets=" + said.find(b, `n1 serves (http://[0-9.:]+);`)
	timed := func(b *testing.B, stdin string, args ...string) time.Duration {
		var said outputBuffer
		begin := time.Now()
		require.Zero(b, run(b.Context(), append(args, target), strings.NewReader(stdin), io.Discard, &said), "%s", &said)
		return time.Since(begin)
	}
	var events strings.Builder
	for id := range month {
		fmt.Fprintf(&events, `{"topic":"usage","event_id":"%d","timestamp":"2026-01-01T00:00:00Z","source":"test","payload":{}}`+"\n", id)
	}
	timed(b, events.String(), "publish")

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
