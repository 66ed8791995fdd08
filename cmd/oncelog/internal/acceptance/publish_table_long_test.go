//go:build long

package acceptance

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// eventLogs has more rows than psql fetches at a time. The updates move their rows to the end of the table's file.
const eventLogs = `CREATE TABLE event_logs (id serial PRIMARY KEY, topic text, event_id text, timestamp timestamp, source text, payload jsonb);
INSERT INTO event_logs (topic, event_id, timestamp, source, payload)
	SELECT 'order', n, '2025-12-19 06:36:16.388', 'shop', jsonb_build_object('n', n) FROM generate_series(1, 2501) n;
UPDATE event_logs SET payload = '{"text": "a|b\n\"c\" \\", "big": 12345678901234567890}' WHERE id = 1;
UPDATE event_logs SET topic = '' WHERE id = 1500`

func TestAPipeFromPsqlImportsATable(t *testing.T) {
	t.Parallel()
	server, dir := postgrestest.New(t), t.TempDir()
	server.Query(eventLogs)
	address, log := startNode(t)
	program, err := os.Executable()
	require.NoError(t, err)
	for name, file := range map[string]string{"oncelog": program, "psql": postgrestest.Psql(t)} {
		require.NoError(t, os.Symlink(file, filepath.Join(dir, name)))
	}
	importPipe := regexp.MustCompile("(?ms)^psql .*?^```").FindString(pageOfManual(t, "publish.md"))
	pipe := func() string {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", strings.TrimSuffix(importPipe, "```"))
		cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "URL="+server.URL("postgres"), "ONCELOG_TARGETS="+address)
		printed, _ := cmd.CombinedOutput()
		require.Equal(t, cli.ExitFailed, cmd.ProcessState.ExitCode(), "one row is invalid: %s", printed)
		return string(printed)
	}

	require.Regexp(t, `line 1,?500: .*topic`, pipe())
	var stored []oncelog.Record
	for r, err := range log.Events(t.Context(), oncelog.Query{}, oncelog.Linearizable) {
		require.NoError(t, err)
		stored = append(stored, r)
	}
	require.Len(t, stored, 2500)
	for i, r := range stored {
		row := i + 1
		if row >= 1500 {
			row++
		}
		require.Equal(t, strconv.Itoa(row), r.EventID)
	}
	require.Equal(t, `{"big":12345678901234567890,"text":"a|b\n\"c\" \\"}`, string(stored[0].Payload)) //nolint:testifylint // each digit counts
	require.Equal(t, "2025-12-19T06:36:16.388Z", stored[0].Timestamp.Format(time.RFC3339Nano), "without a zone, it's UTC")

	pipe()
	stats, err := log.Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	require.EqualValues(t, 2500, stats.Unique)
	require.EqualValues(t, 2500, stats.Duplicates)
}
