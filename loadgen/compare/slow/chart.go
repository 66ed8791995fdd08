//go:build linux

package main

import (
	"bytes"
	"fmt"
	"math"
	"time"
)

// draw returns an SVG chart of each system's p90 around a fault, with a logarithmic axis from 1 ms to 10 s.
func (b *benchmark) draw(f fault, outcomes []outcome) []byte {
	const left, width, bottom, height, decades, slice = 60, 710, 270, 200, 4, 500 * time.Millisecond
	x := func(t time.Duration) float64 { return left + width*float64(t+b.before)/float64(b.before+b.after) }
	y := func(ms float64) float64 { return bottom - height*min(max(math.Log10(ms)/decades, 0), 1) }
	var svg bytes.Buffer
	line := func(format string, args ...any) { _, _ = fmt.Fprintf(&svg, format+"\n", args...) }

	line(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 320" font-family="sans-serif" font-size="13" fill="#444">`)
	line(`<title>%s: the latency of writes over time</title>`, f.title)
	line(`<rect width="800" height="320" fill="#fff"/>`)
	line(`<text x="%d" y="24" font-weight="bold">%s: p90 of writes, in ms</text>`, left, f.title)
	for i, label := range []string{"1", "10", "100", "1,000", "failed"} {
		at := y(math.Pow10(i))
		line(`<path d="M%d %.0fh%d" stroke="#ddd"/><text x="%d" y="%.0f" text-anchor="end">%s</text>`, left, at, width, left-6, at+4, label)
	}
	for t := time.Duration(0); t <= b.after; t += 5 * time.Second {
		line(`<text x="%.0f" y="%d" text-anchor="middle">%.0f</text>`, x(t), bottom+18, t.Seconds())
	}
	line(`<text x="%d" y="%d" text-anchor="middle">seconds since the fault began</text>`, left+width/2, bottom+40)
	line(`<path d="M%.0f %dv-%d" stroke="#444" stroke-dasharray="3 3"/>`, x(0), bottom, height)
	for i, o := range outcomes {
		var points []byte
		for t := -b.before.Truncate(slice); t+slice <= b.after; t += slice {
			points = fmt.Appendf(points, " %.0f,%.1f", x(t+slice/2), y(o.writes.between(t, t+slice).p90().Seconds()*1000))
		}
		line(`<polyline fill="none" stroke="%s" stroke-width="2" points="%s"/>`, o.system.color, bytes.TrimSpace(points))
		line(`<path d="M%d 46h20" stroke="%s" stroke-width="2"/><text x="%d" y="50" fill="%[2]s">%[4]s</text>`,
			left+140*i, o.system.color, left+140*i+26, o.system.label)
	}
	line(`</svg>`)
	return svg.Bytes()
}
