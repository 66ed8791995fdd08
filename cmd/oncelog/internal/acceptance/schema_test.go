package acceptance

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

func TestSchemaCommands(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	target := "--targets=" + url
	const document = "{\n  \"properties\": {\"tokens\": {\"type\": \"integer\"}}\n}\n"
	good(t, "", "publish", "--topic=usage", "--event-id=1", `{"tokens":1}`, target)
	good(t, "", "publish", "--topic=usage", "--event-id=2", `{"tokens":"lots"}`, target)
	require.Contains(t, good(t, "", "schema", target), "There are no schemas")

	r := do(t, document, "schema", "set", "usage", "-", target)
	require.Equal(t, cli.ExitUsage, r.status)
	require.Regexp(t, `2 +usage +/payload/tokens must be an integer`, r.out)
	require.Contains(t, r.err, "Of the newest 2 events, 1 would be rejected. To confirm, add --yes")
	require.JSONEq(t, `{"dry_run":true,"topic":"us*","checked":2,"mismatches":1,"older_mismatches":0}`,
		good(t, document, "schema", "set", "us*", "-", "--dry-run", "--json", target))
	require.Contains(t, do(t, `{"type":"int"}`, "schema", "set", "usage", "-", target).err, "not a valid schema: /type must")
	require.Equal(t, "[]\n", good(t, "", "schema", "--json", target))

	good(t, document, "schema", "set", "usage", "-", "--yes", target)
	good(t, "false", "schema", "set", "*", "-", target) // the events of usage have a schema of their own
	require.Contains(t, good(t, "", "schema", "show", "usage", target), document, "with its white space")
	require.Regexp(t, `\* +false\nusage +\{"properties"`, good(t, "", "schema", target))
	r = do(t, "", "publish", "--topic=usage", "--event-id=3", `{"tokens":"lots"}`, target)
	require.Equal(t, cli.ExitFailed, r.status)
	require.Contains(t, r.err, "/payload/tokens must be an integer")
	require.Contains(t, good(t, "", "publish", "--topic=usage", "--event-id=2", `{"tokens":"lots"}`, target), "duplicate")

	put := func(document string) (status int, body string) {
		request, err := http.NewRequestWithContext(t.Context(), "PUT", url+"/schemas?topic=usage", strings.NewReader(document))
		require.NoError(t, err)
		request.Header.Set("Content-Type", "application/json")
		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)
		text, err := io.ReadAll(response.Body)
		require.NoError(t, errors.Join(err, response.Body.Close()))
		return response.StatusCode, string(text)
	}
	const misspelled = `{"requried":["tokens"]}`
	working := good(t, "", "schema", "show", "usage", target)
	r = do(t, misspelled, "schema", "set", "usage", "-", target)
	require.Equal(t, cli.ExitFailed, r.status)
	require.Regexp(t, `(?s)/requried isn't a keyword.*"required"`, r.err)
	status, body := put(misspelled)
	require.Equal(t, http.StatusUnprocessableEntity, status)
	require.Contains(t, body, `"pointer":"/requried"`)
	require.Equal(t, working, good(t, "", "schema", "show", "usage", target))

	const generated = `{"nullable":true}`
	r = do(t, generated, "schema", "set", "usage", "-", "--json", target)
	require.Contains(t, r.err, `warning: schema "/nullable": isn't a keyword`)
	require.Contains(t, r.out, `"/nullable"`)
	status, body = put(generated)
	require.Equal(t, http.StatusOK, status)
	require.JSONEq(t, r.out, body)

	good(t, "", "schema", "remove", "usage", target)
	require.Contains(t, do(t, "", "schema", "show", "usage", target).err, `there is no schema for "usage"`)
}

// Version 0.9.0 didn't look at such an event, so a script that worked with it must not get a question.
func TestAnOldMismatchInAQuietTopicOnlyCausesAWarning(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	target := "--targets=" + url
	good(t, "", "publish", "--topic=order.rare", "{}", target)
	good(t, strings.Repeat(`{"n":1}`+"\n", 1000), "publish", "--topic=order.busy", "--lines", "--source=shop", target)
	r := do(t, `{"properties":{"n":false},"required":["n"]}`, "schema", "set", "order.*", "-", target)
	require.Equal(t, cli.ExitUsage, r.status)
	require.JSONEq(t, `{"dry_run":true,"topic":"order.*","checked":1000,"mismatches":0,"older_mismatches":1}`,
		good(t, `{"minProperties":1}`, "schema", "set", "order.*", "-", "--dry-run", "--json", target))
	r = do(t, `{"minProperties":1}`, "schema", "set", "order.*", "-", target)
	require.Zero(t, r.status, r.err)
	require.Contains(t, r.err, "warning: the schema would have rejected 1 older event of quiet topics")
}
