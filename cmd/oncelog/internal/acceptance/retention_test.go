package acceptance

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestRetentionCommands(t *testing.T) {
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	require.Equal(t, "There are no rules: all events are kept.\n", good(t, "", "retention", target))
	require.Equal(t, "topic         max age  max events  max bytes\n(all others)  30d      any         any\n",
		good(t, "", "retention", "set", "--max-age", "30d", target))
	good(t, "", "retention", "set", "a/b", "--max-events", "1000000", "--max-bytes", "10GiB", target)
	require.Equal(t, "topic         max age  max events  max bytes\n"+
		"(all others)  30d      any         any\n"+
		"a/b           any      1,000,000   10,737,418,240\n", good(t, "", "retention", target))
	require.JSONEq(t, `[{"max_age_seconds":2592000},{"topic":"a/b","max_events":1000000,"max_bytes":10737418240}]`,
		good(t, "", "retention", target, "--output", "json"))
	require.Equal(t, "the rule of a/b is removed\n", good(t, "", "retention", "remove", "a/b", target))
	f := do(t, "", "retention", "remove", "a/b", target)
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, `not found: there is no rule for the topic "a/b"`)

	good(t, "", "retention", "set", "usage.*", "--max-age", "1y2w", target)
	good(t, "", "retention", "set", "usage.paid", "--forever", target)
	require.Equal(t, "topic         max age  max events  max bytes\n"+
		"(all others)  30d      any         any\n"+
		"usage.*       379d     any         any\n"+
		"usage.paid    forever  any         any\n", good(t, "", "retention", target))
	for _, topic := range []string{"usage.free", "usage.paid", "other"} {
		good(t, "{\"n\": 1}\n{\"n\": 2}\n{\"n\": 3}\n", "publish", "--topic", topic, "--event-id-from", "n", target)
	}
	for rule, reached := range map[string]string{"usage.*": "usage.free", "o*": "other", "usage.paid": "usage.paid"} {
		require.JSONEq(t, `{"dry_run":true,"topics":[{"topic":"`+reached+`","retained":3,"would_remove":2}]}`,
			good(t, "", "retention", "set", rule, "--max-events", "1", "--dry-run", "--output", "json", target))
	}

	for want, args := range map[string][]string{
		"give a limit: --max-age, --max-events or --max-bytes": {"set", "a"},
		"the topic is empty; leave it out":                     {"set", "", "--max-events", "1"},
		"the topic is empty":                                   {"remove", ""},
		"leave it out for the default rule":                    {"set", "*", "--max-events", "1"},
		"can only have a * at its end":                         {"set", "*.audit", "--forever"},
		"give a limit or --forever, not both":                  {"set", "a", "--forever", "--max-age", "1y"},
		"must be at least 1s":                                  {"set", "--max-age", "1ms"},
		"such as 500MB or 10GiB":                               {"set", "--max-bytes", "10 apples"},
		`unknown command "sett"; did you mean set?`:            {"sett"},
	} {
		f := do(t, "", append(append([]string{"retention"}, args...), target)...)
		require.Equal(t, cli.ExitUsage, f.status, want)
		require.Contains(t, f.err, want)
	}
	require.Equal(t, cli.ExitGood, node.end())
}

func TestARuleCanOnlyHaveAStarAtItsEnd(t *testing.T) {
	t.Parallel()
	address, log := startNode(t)
	const remedy = "name each topic, or a prefix"
	require.ErrorContains(t, log.SetRetention(t.Context(), oncelog.RetentionRule{Topic: "*.invoice", MaxEvents: 1}), remedy)
	for _, args := range [][]string{
		{"retention", "set", "*.invoice", "--max-age=7y"},
		{"apply", "--allow-loss", saveDefinitions(t, "[retention.'eu.*.invoice']\nmax-age = '7y'")},
	} {
		r := do(t, "", append(args, "--targets", address)...)
		require.Equal(t, cli.ExitUsage, r.status, args)
		require.Contains(t, r.err, remedy)
	}
	require.Contains(t, good(t, "", "retention", "--targets", address), "no rules")
	good(t, "", "retention", "set", "invoice.*", "--max-age=7y", "--targets", address)
}

// If retention has overtaken a reader, the error shows how to continue, and that works.
func TestReadersGoOnAfterAGap(t *testing.T) {
	t.Parallel()
	trimmed := wire.ProblemOf(&oncelog.TrimmedError{From: 6, First: 40061})
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/events" && r.URL.Query().Get("whole") != "40061" {
			w.WriteHeader(trimmed.Status)
			_, _ = w.Write(wire.AppendProblem(nil, &trimmed))
			return
		}
		_, _ = w.Write([]byte("[]"))
	}))
	defer node.Close()
	for command, advice := range map[string]string{"events": "add --partial\n", "tail": "add --whole 40061\n"} {
		args := []string{command, "--after", "5", "--topics", "order.*", "--targets", node.URL}
		f := do(t, "", args...)
		require.Equal(t, cli.ExitFailed, f.status)
		require.Contains(t, f.err, advice)
	}
	good(t, "", "events", "--after", "5", "--whole", "40061", "--targets", node.URL)
}
