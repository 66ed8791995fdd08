package acceptance

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const (
	trailRecords = `{"eventID":"e1","eventTime":"2026-12-01T10:00:00Z"},{"eventID":"e2","eventTime":"2026-12-01T10:00:01Z"}`
	trail        = `{"Records":[` + trailRecords + "]}\n"
)

func TestPublishStopsAtAWrapper(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	url, _ := startNode(t)
	publish := func(input, flags string) result {
		file := filepath.Join(t.TempDir(), "trail.json")
		saveFinished(t, file, input)
		return do(t, "", append(strings.Fields(flags), "--targets", url, file)...)
	}
	above := func(size int) string {
		record := `{"eventID":"e0","note":"` + strings.Repeat("x", 100_000) + `"},`
		return `{"Records":[` + strings.Repeat(record, size/len(record)+2) + trailRecords + "]}\n"
	}
	const (
		byID     = "publish -t trail --event-id-from eventID"
		lines    = "publish -t trail --lines --source aws"
		indented = "{\n  \"Records\": [\n    " + trailRecords + "\n  ]\n}\n"
	)
	for _, c := range []struct{ name, input, flags string }{
		{"complete events", trail, "publish"},
		{"payloads", trail, byID},
		{"skipped", trail, byID + " --keep-going"},
		{"indented", "\ufeff" + indented, byID},
		{"too large for a payload", above(oncelog.MaxPayloadBytes), byID},
		{"too large for a request", above(oncelog.MaxBodyBytes + 16<<20), byID},
		{"lines", trail + trail, lines},
		{"indented lines", "\ufeff\n" + indented, lines},
		{"lines with ids", trail, lines + " --event-id-from eventID"},
		{"a line that is too large", above(oncelog.MaxPayloadBytes), lines},
	} {
		got := publish(c.input, c.flags)
		assert.Equal(t, cli.ExitFailed, got.status, c.name)
		assert.Equal(t, 1, strings.Count(got.err, "pipe the JSON through: jq -c '.[][]'\n"), "%s: %s", c.name, got.err)
		assert.NotContains(t, got.err, "--keep-going", c.name)
	}
	assert.Empty(t, good(t, "", "events", "--json", "--targets", url))

	for _, input := range []string{
		`{"items":[{"sku":"a"}],"order":"o1"}`, `{"Records":[]}`, `{"Records":[1]}`, `{"eventID":"e9"}` + "\n" + trail,
		`{"eventID":null,"items":[{"eventID":"sku1"}]}`,
	} {
		assert.Regexp(t, "add --keep-going\n$", publish(input, byID).err, input)
		assert.Equal(t, cli.ExitGood, publish(input, lines).status, input)
	}
	assert.Contains(t, publish(`{"next":null,"Records":[`+trailRecords+`]}`, byID).err, "the fields are Records, next")
	assert.Contains(t, publish(`{"errors":[{"code":1}]}`+"\n"+`{"eventID":"o2"}`, byID+" --keep-going --as-is").err, "stored 1,")
	for _, flags := range []string{lines, "publish -t whole"} {
		assert.Equal(t, cli.ExitGood, publish(trail, flags+" --event-id-from /Records/0/eventID").status, flags)
	}
}

func TestLookingForAWrapperDecidesNoOrderOfDates(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	orders := `{"items":[{"id":"i1","at":"13/02/2026"}],"total":3}` + "\n" + `{"id":"o2","at":"02/13/2026"}` + "\n"
	got := do(t, orders, "publish", "--targets", url, "-t", "order", "--event-id-from", "id", "--timestamp-from", "at", "--keep-going")
	require.Contains(t, got.err, "stored 1,")
}

// throughShell runs a command that needs jq, and returns its output.
func throughShell(t *testing.T, dir, command, input string) string {
	t.Helper()
	if _, err := exec.LookPath("jq"); err != nil {
		t.Skip("no jq here")
	}
	shell := exec.CommandContext(t.Context(), "sh", "-c", command)
	shell.Dir = dir
	shell.Stdin = strings.NewReader(input)
	output, err := shell.CombinedOutput()
	require.NoError(t, err, "%s: %s", command, output)
	return string(output)
}

func TestTheSuggestedCommandUnwrapsAnArrayWithAnyName(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	for _, name := range []string{"Records", "end", "", "2026", "a.b c", `it's "$HOME" \(1) %d`, "é😀\n\x1b\u202e\U000e0001"} {
		encoded, err := json.Marshal(name)
		require.NoError(t, err)
		input := "{" + string(encoded) + `:[{"id":1},{"id":2}]}`
		_, command, found := strings.Cut(do(t, input, "publish", "--targets", url).err, "pipe the JSON through: ")
		require.True(t, found, name)
		require.Equal(t, "{\"id\":1}\n{\"id\":2}\n", throughShell(t, "", command, input), command)
	}
}

func TestTheGuideUnwrapsAFileFromCloudTrail(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	guide, err := os.ReadFile("../../../../docs/files.md")
	require.NoError(t, err)
	recipe := regexp.MustCompile(`(gunzip .*) \| oncelog (publish .*)`).FindStringSubmatch(string(guide))
	require.NotNil(t, recipe)

	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err = w.Write([]byte(trail))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "trail.json.gz"), compressed.Bytes(), 0o600))
	got := do(t, throughShell(t, dir, recipe[1], ""), append(strings.Fields(recipe[2]), "--targets", url)...)
	require.Contains(t, got.err, "stored 2,")
}
