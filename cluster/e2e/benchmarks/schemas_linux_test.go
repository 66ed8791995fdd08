//go:build long

package benchmarks

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

const typicalSchema = `{
	"required": ["customer", "model", "tokens"], "additionalProperties": false,
	"properties": {
		"customer": {"type": "string", "pattern": "^c-[0-9]+$"},
		"model": {"enum": ["small", "medium", "large"]},
		"tokens": {"type": "integer", "minimum": 0},
		"cached": {"type": "boolean"},
		"started": {"type": "string", "format": "date-time"},
		"note": {"type": "string", "maxLength": 200}
	}
}`

// Four publishers send batches of 1,000 events to three nodes, in turns: to a topic with a typical
// schema, to one without, and to a second cluster that has no schemas. ONCELOG_PROGRAM can name another
// build for the second cluster, to compare. The results are ratios of events per second, and the CPU
// time of all three nodes.
func BenchmarkSchema(b *testing.B) {
	start := func(program string) *cluster.Cluster {
		c, err := cluster.StartProcesses(b.Context(), program, cluster.Options{Timeout: rig.Patience, Dir: b.TempDir(), SlowHandover: true})
		require.NoError(b, err)
		b.Cleanup(func() { require.NoError(b, c.Close()) })
		return c
	}
	own, other := start(nodetest.Program(b)), start(cmp.Or(os.Getenv("ONCELOG_PROGRAM"), nodetest.Program(b)))
	rig.SetSchema(b, own, oncelog.Schema{Topic: "check", Document: []byte(typicalSchema)})
	checked, plain, baseline := &batchLoad{cluster: own, topic: "check"}, &batchLoad{cluster: own, topic: "plain"}, &batchLoad{cluster: other, topic: "plain"}
	for b.Loop() {
		checked.run(b)
		baseline.run(b)
		plain.run(b)
		baseline.run(b) // so that both clusters grow at the same rate
	}
	b.ReportMetric(checked.rate()/plain.rate(), "schema/plain")
	b.ReportMetric(plain.rate()/baseline.rate(), "plain/other")
	for name, l := range map[string]*batchLoad{"schema": checked, "plain": plain, "other": baseline} {
		b.ReportMetric(l.cpu*1e6/float64(l.events), name+"-cpu-µs/event")
	}
}

// batchLoad publishes to one topic, and adds up what that takes.
type batchLoad struct {
	cluster *cluster.Cluster
	topic   string
	events  int
	took    time.Duration
	// cpu is in seconds.
	cpu float64
}

func (l *batchLoad) rate() float64 { return float64(l.events) / l.took.Seconds() }

func (l *batchLoad) run(b *testing.B) {
	var bodies [50][]byte
	for i := range bodies {
		for range 1000 {
			l.events++
			bodies[i] = fmt.Appendf(bodies[i], `,{"topic":%q,"event_id":"%d","timestamp":"2026-01-01T00:00:00Z","source":"api","payload":`+
				`{"customer":"c-%d","model":"medium","tokens":%d,"cached":false,"started":"2026-01-01T00:00:00Z","note":"a summary of a document"}}`,
				l.topic, l.events, l.events%5000, l.events%9973)
		}
		bodies[i] = append(bodies[i], ']')
		bodies[i][0] = '['
	}
	leader, err := l.cluster.Leader(b.Context())
	require.NoError(b, err)
	var publishers errgroup.Group
	publishers.SetLimit(4)
	begun, before := time.Now(), cpuSeconds(b, l.cluster)
	for _, body := range bodies {
		publishers.Go(func() error {
			r, _ := http.NewRequestWithContext(b.Context(), http.MethodPost, leader.URL()+"/publish/batch", bytes.NewReader(body))
			res, err := http.DefaultClient.Do(r)
			if err != nil {
				return err
			}
			defer func() { _ = res.Body.Close() }()
			if _, err = io.Copy(io.Discard, res.Body); res.StatusCode != http.StatusOK {
				return fmt.Errorf("the status is %s", res.Status)
			}
			return err
		})
	}
	require.NoError(b, publishers.Wait())
	_, err = l.cluster.WaitCaughtUp(b.Context())
	require.NoError(b, err)
	l.took, l.cpu = l.took+time.Since(begun), l.cpu+cpuSeconds(b, l.cluster)-before
}

// cpuSeconds returns the CPU time that all nodes have used since their start.
func cpuSeconds(b *testing.B, c *cluster.Cluster) (sum float64) {
	for _, n := range c.Nodes() {
		p, err := procfs.NewProc(n.PID())
		require.NoError(b, err)
		stat, err := p.Stat()
		require.NoError(b, err)
		sum += stat.CPUTime()
	}
	return sum
}
