package rig

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// Event returns an event with an empty object as its payload.
func Event(topic, id string) oncelog.Event {
	return oncelog.Event{Topic: topic, EventID: id, Source: "test", Timestamp: time.Unix(0, 0), Payload: []byte(`{}`)}
}

// UsageTopic is the topic that [UsageMeter] adds up.
const UsageTopic = "usage"

// UsageMeter has the rows that publishers with limits race for.
var UsageMeter = oncelog.Meter{Name: "usage", Topics: []string{UsageTopic}, Sum: "amount", By: []string{"row"}}

// PublishUsage stores the events with the positions after+1 to last. Their event_id is their position.
func PublishUsage(tb testing.TB, c *cluster.Cluster, after, last int) {
	tb.Helper()
	log, err := c.Client()
	require.NoError(tb, err)
	defer log.Close()
	random := rand.New(rand.NewPCG(1, uint64(after)))
	for after < last {
		batch := make([]oncelog.Event, min(2000, last-after))
		for i := range batch {
			after++
			batch[i] = oncelog.Event{
				Topic: "usage", EventID: strconv.Itoa(after), Source: "api", Timestamp: time.Unix(1.8e9+int64(after), 0),
				Payload: fmt.Appendf(nil, `{"customer":"customer-%d","request":"%016x","tokens":%d,"amount":%d.%06d}`,
					random.IntN(1000), random.Uint64(), random.IntN(5000), random.IntN(100), random.IntN(1e6)),
			}
		}
		_, err := log.PublishBatch(tb.Context(), batch)
		require.NoError(tb, err)
	}
}

// ExportCommand returns a command that exports all events of a cluster.
func ExportCommand(tb testing.TB, targets []string, dir string, flags ...string) *exec.Cmd {
	tb.Helper()
	args := []string{"export", "--dir", dir, "--timeout", Patience.String(), "--targets", strings.Join(targets, ",")}
	return exec.CommandContext(tb.Context(), nodetest.Program(tb), append(args, flags...)...)
}

// ExportedFiles returns the paths of an export's finished files.
func ExportedFiles(tb testing.TB, dir string) (paths []string) {
	tb.Helper()
	for _, pattern := range []string{"*.jsonl.gz", "*/*.parquet"} {
		found, err := filepath.Glob(filepath.Join(dir, pattern))
		require.NoError(tb, err)
		paths = append(paths, found...)
	}
	return paths
}
