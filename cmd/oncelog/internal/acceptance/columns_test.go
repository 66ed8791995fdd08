package acceptance

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pelletier/go-toml/v2"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/sample"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func columnsIn(t *testing.T, config []byte) []string {
	t.Helper()
	var settings struct{ Columns []string }
	require.NoError(t, toml.Unmarshal(config, &settings))
	return settings.Columns
}

func TestStatusShowsHowFarTheColumnsAre(t *testing.T) {
	t.Parallel()
	view := clitest.WoundedCluster()
	for i := range view.Nodes {
		view.Nodes[i].StoreBytes, view.Nodes[i].DiskFree = 2<<30, 30<<30
	}
	view.Nodes[0].Index = &oncelog.IndexStatus{Fields: []string{"customer"}, From: 1, Behind: 1000}
	view.Nodes[0].Columns = &oncelog.ColumnStatus{Fields: []string{"usr", "tokens", "mdl"}, Covered: 420, Uncovered: 580, Since: 581, Absent: []string{"usr", "mdl"}}
	view.Nodes[2].Columns = &oncelog.ColumnStatus{Fields: sample.Fields(), Since: 1, Absent: sample.Fields()}
	out := good(t, "", "status", "--targets", fakeNode(t, view))
	require.Contains(t, out, "53,926  42%\n", "the index is built with the columns")
	require.Contains(t, out, `
disk of  store    free      columns
n1       2.0 GiB  30.0 GiB  42%
n3       2.0 GiB  30.0 GiB  100%
n4       2.0 GiB  30.0 GiB

No recent event has the field "mdl" or "usr". Check the setting "columns".
`)
}

func TestASlowTotalNamesTheColumnsToAdd(t *testing.T) {
	t.Parallel()
	missing := []string{"tokens", `"a=b"`, "a,b", "größe\a"}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		totals := oncelog.Totals{Count: 2_000_000, MissingColumns: missing}
		_ = wire.WriteTotals(w, new(oncelog.Aggregation), &totals, slices.Values([]oncelog.Row{{Count: totals.Count}}))
	}))
	t.Cleanup(node.Close)
	for _, output := range []string{"table", "csv", "json"} {
		r := do(t, "", "aggregate", "--output", output, "--targets", node.URL)
		require.Equal(t, cli.ExitGood, r.status, r.err)
		require.Equal(t, output == "json", strings.Contains(r.out, "columns"), r.out)
		advice, setting, _ := strings.Cut(r.err, "\n")
		require.Equal(t, "this total was slow; to speed it up, add these fields to each node's setting:", advice)
		require.Equal(t, missing, flagtype.Split(strings.Join(columnsIn(t, []byte(setting)), ",")))

		config := filepath.Join(t.TempDir(), "oncelog.toml")
		require.NoError(t, os.WriteFile(config, []byte(setting), 0o600))
		require.Regexp(t, `(?m)^columns +tokens,`, good(t, "", "config", "print", "--config", config))
	}
}

func TestALocalClusterHasColumnsForTheSample(t *testing.T) {
	t.Parallel()
	config, err := os.ReadFile(repository + "/cluster/deploy/local.toml")
	require.NoError(t, err)
	require.Equal(t, sample.Fields(), columnsIn(t, config))

	payloads := make(map[string]any)
	day := time.Date(2026, time.March, 2, 0, 0, 0, 0, time.UTC)
	for batch := range sample.Batches(day, day.AddDate(0, 0, 1), 1000) {
		for _, e := range batch {
			require.NoError(t, json.Unmarshal(e.Payload, &payloads))
		}
	}
	require.ElementsMatch(t, slices.Collect(maps.Keys(payloads)), sample.Fields())
}
