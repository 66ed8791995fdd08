package acceptance

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"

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

func TestMadeUpEventsNeedYesNextToRealOnes(t *testing.T) {
	t.Parallel()
	run := runsAtNewNode(t)
	const sample, load = "sample --days 1", "load --events 100"
	run(cli.ExitGood, "apply "+saveDefinitions(t, "meter.calls.topic = 'us*'\nconsumer.mailer.topic = 'order'"))
	for range 2 { // The topics are empty at first, and then only have made-up events.
		run(cli.ExitGood, sample)
		run(cli.ExitGood, load)
	}

	run(cli.ExitGood, `publish -t usage --source gateway {"customer":"real","cost":1}`)
	run(cli.ExitGood, "publish -t order {}")
	before := run(cli.ExitGood, "topics").out
	require.Regexp(t, `"usage" has real events.* the meter calls\. .*add --yes`, run(cli.ExitUsage, "sample --days 2").err)
	require.Regexp(t, `"order" has real events.* the consumer mailer\. .*add --yes`, run(cli.ExitUsage, load+" --seed 2").err)
	require.Equal(t, before, run(cli.ExitGood, "topics").out)
	run(cli.ExitGood, sample+" --yes")
	run(cli.ExitGood, load+" --yes")
	run(cli.ExitGood, load+" --topics order")
}

func TestMadeUpEventsNeedNoYesUnlessSomeoneReadsTheTopic(t *testing.T) {
	dir := t.TempDir()
	secret, token := filepath.Join(dir, "secret"), filepath.Join(dir, "token")
	good(t, "", "secret", "new", secret)
	t.Setenv(cli.SecretFileVariable, secret)
	node := startCommand(t, append(serveArgs(filepath.Join(dir, "n1")), "--cluster-secret-file", secret)...)
	t.Setenv(cli.TargetsVariable, node.err.Find(t, `n1 serves (https://[0-9.:]+);`))
	for _, line := range []string{
		"sample --days 1", "publish -t usage {}", "sample --days 1", // The sample's own meter doesn't count.
		"publish -t order {}", "load --events 100",
		"meter create all -t *", "publish -t usage {}", "publish -t order {}",
		"token create shop --can publish --out " + token, // This token can't see the meter.
		"sample --days 1 --token-file " + token, "load --events 100 --token-file " + token,
	} {
		good(t, "", strings.Fields(line)...)
	}
}
