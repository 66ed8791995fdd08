package publish

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// nodeWithHorizon returns the URL of a node whose keys from before 2026 have expired, and which rejects the customer "bad".
func nodeWithHorizon(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/publish/batch" {
			http.NotFound(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body)
		events, err := new(wire.Decoder).Batch(nil, body)
		assert.NoError(t, err)
		var faults, receipts []string
		for i, e := range events {
			receipts = append(receipts, fmt.Sprintf(`{"status":"stored","id":1,"topic":"usage","event_id":%q}`, e.EventID))
			if strings.Contains(string(e.Payload), "bad") {
				faults = append(faults, fmt.Sprintf(`{"pointer":"/%d/payload","detail":"is bad"}`, i))
			}
			if e.Timestamp.Before(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)) {
				faults = append(faults, fmt.Sprintf(`{"pointer":"/%d/timestamp","code":"too_old","detail":"has other words"}`, i))
			}
		}
		if faults == nil {
			w.Header().Set("Content-Type", "application/json")
			_, _ = fmt.Fprintf(w, `{"received":%[1]d,"stored":%[1]d,"results":[%s]}`, len(events), strings.Join(receipts, ","))
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusUnprocessableEntity)
		_, _ = fmt.Fprintf(w, `{"status":422,"code":"invalid_event","errors":[%s]}`, strings.Join(faults[:min(len(faults), wire.MaxFaults)], ","))
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestAGrowingTableLoadsAfterItsFirstKeysExpire(t *testing.T) {
	t.Parallel()
	node := nodeWithHorizon(t)
	publish := func(flags, rows string) string {
		var said clitest.Buffer
		table := "customer,at\n" + strings.Repeat("acme,2025-01-01T00:00:00Z\n", 250) + rows
		cmd := NewCommand(console.New(strings.NewReader(table), io.Discard, &said))
		cmd.SilenceUsage = true
		cmd.SetErr(&said)
		cmd.SetArgs(strings.Fields("- -t usage --timestamp-from at --targets " + node + " " + flags))
		require.Error(t, cmd.ExecuteContext(t.Context()))
		return said.String()
	}
	const fresh = "acme,2026-02-01T00:00:00Z\n"
	assert.Contains(t, publish("--rows", fresh), "add --keep-going")
	for _, flags := range []string{"--rows --keep-going", "--rows --any-order --keep-going"} {
		said := publish(flags, fresh)
		assert.Contains(t, said, "stored 1, duplicates 0, conflicts 0, skipped 250\n", flags)
		assert.Contains(t, said, "skipped 250 events from line 2 to 251 that are too old", flags)
		assert.Equal(t, 1, strings.Count(said, "too old"), flags)
	}
	assert.Regexp(t, "line 252: .*can't skip this row", publish("--rows --keep-going", "bad,2026-02-01T00:00:00Z\n"+fresh))
}
