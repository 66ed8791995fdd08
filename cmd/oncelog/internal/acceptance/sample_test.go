package acceptance

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/sample"
)

// A second sample overlaps the first, and must store only the events that the first didn't have.
func TestSampleStoresEachEventOnce(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	var short, long struct{ Stored, Duplicates, Conflicts int }
	require.NoError(t, json.Unmarshal([]byte(good(t, "", "sample", target, "--days=1", "-o", "json")), &short))
	require.Greater(t, short.Stored, 1000)
	require.InDelta(t, short.Stored/12, short.Duplicates, float64(short.Stored/24), "some events are sent twice")
	require.NoError(t, json.Unmarshal([]byte(good(t, "", "sample", target, "--days=2", "-o", "json")), &long))
	require.Greater(t, long.Duplicates, short.Stored+short.Duplicates)
	require.Zero(t, short.Conflicts+long.Conflicts)

	require.Regexp(t, `(?m)^billing,[1-3]\r?$`,
		good(t, "", "aggregate", target, "-t", "logs", "--where", "level=error", "--since", "1h", "--by", "service", "-o", "csv"))
	require.Regexp(t, `"granted":"250".*"skipped":\[\]`, good(t, "", "meter", "show", "sample-wallet", target, "--where=customer=acme", "-o", "json"))
	require.NotRegexp(t, "skipped_usage|rejections", good(t, "", "status", target, "-o", "json"), "these raise alerts")
	require.Contains(t, do(t, "", "sample", target, "--days=0").err, "--days 0: must be 1 to 3650")
}

func TestSampleCountsAConflictAndContinues(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	now := time.Now().UTC()
	taken := slices.Collect(sample.Batches(now.AddDate(0, 0, -1), now, 1000))[0][0]
	good(t, "", "publish", target, "--topic", taken.Topic, "--event-id", taken.EventID, `{}`)
	var counts struct{ Stored, Conflicts int }
	require.NoError(t, json.Unmarshal([]byte(good(t, "", "sample", target, "--days=2", "-o", "json")), &counts))
	require.Positive(t, counts.Conflicts)
	require.Greater(t, counts.Stored, 1000)
}
