//go:build long

package benchmarks

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/internal/bench"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// Calls through one shared client in each language, which joins them. This version's clients and the last release's
// use the same three nodes.
func BenchmarkChecksNextToBulkThroughClients(b *testing.B) {
	s := startBiller(b, nodetest.Program(b), benchSize(b, eventsVariable, billedCustomers))
	earlierSource := releases.Last.CheckOut(b)
	for _, language := range []string{"Go", "Python", "TypeScript"} {
		b.Run(language, func(b *testing.B) {
			now, earlier := newSharedClient(b, s, language, "../../.."), newSharedClient(b, s, language, earlierSource)
			for _, call := range []string{"event", "check", "settlement"} {
				b.Run("alone-"+call, func(b *testing.B) {
					compareSides(b, "now", now.alone(b, call), "earlier", earlier.alone(b, call))
				})
			}
			b.Run("busy-settlement", now.nextToBulk("settlement", 100))
			b.Run("busy-check", now.nextToBulk("check", 1000))
			b.Run("earlier-settlement", earlier.nextToBulk("settlement", 100))
			b.Run("earlier-check", earlier.nextToBulk("check", 1000))
		})
	}
}

// sharedClient is a program in testdata/callers, which uses the client in a checkout.
type sharedClient struct {
	biller
	source  string
	command []string
}

func newSharedClient(b *testing.B, s biller, language, source string) sharedClient {
	dir, err := filepath.Abs("testdata/callers")
	require.NoError(b, err)
	// Commands run in source, where an earlier release has this script at another path.
	find, err := filepath.Abs("../interop/packages/find")
	require.NoError(b, err)
	c := sharedClient{biller: s, source: source}
	switch language {
	case "Go":
		c.command = []string{filepath.Join(b.TempDir(), "callers")}
		c.output(b, "go", "build", "-o", c.command[0], dir+"/main.go")
	case "Python":
		c.command = []string{c.output(b, "sh", find, "python"), "-B", dir + "/callers.py"}
	default:
		c.command = []string{c.output(b, "sh", find, "node"), dir + "/callers.mjs"}
	}
	return c
}

func (c sharedClient) output(b *testing.B, args ...string) string {
	cmd := exec.CommandContext(b.Context(), args[0], args[1:]...)
	cmd.Dir, cmd.Env, cmd.Stderr = c.source, append(os.Environ(), "PYTHONPATH=httpapi/python"), os.Stderr
	out, err := cmd.Output()
	require.NoError(b, err)
	return strings.TrimSpace(string(out))
}

// turn makes calls at a fixed rate, or as fast as some callers can. A call is a plain "event", a "check", or a
// "settlement" after its "hold". The result has the milliseconds of each call under that name or under "failed", and
// those of the whole turn under "all".
func (c sharedClient) turn(b *testing.B, call string, rate, callers int) (millis map[string][]float64) {
	var event map[string]any
	require.NoError(b, json.Unmarshal(c.appendBilled(nil, timestampNow(), ""), &event))
	text, err := json.Marshal(map[string]any{
		"targets": strings.Join(c.Targets(), ","), "call": call, "rate": rate, "callers": callers, "ms": turnLength(b).Milliseconds(),
		// All calls are for one customer, whose balances mustn't run out.
		"payload": event["payload"], "limits": map[string]string{"requests": plenty, "allowance": plenty, "wallet": plenty},
	})
	require.NoError(b, err)
	out := c.output(b, append(slices.Clone(c.command), string(text))...)
	require.NoError(b, json.Unmarshal([]byte(out), &millis))
	return millis
}

func (c sharedClient) alone(b *testing.B, call string) func() turnResult {
	return func() turnResult {
		millis := c.turn(b, call, 0, benchSize(b, "ONCELOG_CALLERS", callers))
		require.Empty(b, millis["failed"])
		return turnResult{"calls/s": 1000 * float64(len(millis[call])) / millis["all"][0]}
	}
}

func (c sharedClient) nextToBulk(call string, rate int) func(*testing.B) {
	return func(b *testing.B) {
		ctx, stop := context.WithCancel(b.Context())
		var bulk sync.WaitGroup
		defer c.settle(b)
		defer bulk.Wait()
		defer stop()
		// As with a running service, the nodes already pace bulk. Otherwise, the first holds would be slow, and flatter the ratio.
		for _, n := range c.Alive() {
			bulk.Go(func() {
				for ; ctx.Err() == nil; sleep.For(ctx, time.Second/4) {
					_, _ = c.post(n, "/holds", c.appendBilled(nil, timestampNow(), billedLimits+`,"holder":"h","ttl":1`))
				}
			})
		}
		bulk.Go(func() { c.publishBulk(ctx, bulkLoad{publishers: 96, batch: 1000}, c.Alive()) })
		sleep.For(ctx, time.Second) // the queues fill up
		millis := make(map[string][]float64)
		for b.Loop() {
			for name, more := range c.turn(b, call, rate, 0) {
				millis[name] = append(millis[name], more...)
			}
		}
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(float64(len(millis["failed"])), "failed")
		if len(millis[call]) == 0 {
			return
		}
		median := bench.SpreadOf(millis[call]).Median
		b.ReportMetric(median, call+"-ms-p50")
		if call == "settlement" {
			hold := bench.SpreadOf(millis["hold"]).Median
			b.ReportMetric(hold, "hold-ms-p50")
			b.ReportMetric(median/hold, "settlement/hold")
		}
	}
}
