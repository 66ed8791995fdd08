package acceptance

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A job deletes its file after a 200.
func TestARefusalFailsAnUploadWithASummary(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	good(t, "", "meter", "create", "calls", "--topic", "usage", "--targets", url)
	for i, want := range []struct {
		status int
		counts string
	}{{http.StatusOK, `"refused":0`}, {http.StatusUnprocessableEntity, `"refused":1`}} {
		line := fmt.Sprintf(`{"topic":"usage","event_id":"%d","timestamp":"2026-01-01","source":"s","payload":{},"limits":{"calls":1}}`, i)
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url+"/publish/batch", strings.NewReader(line))
		require.NoError(t, err)
		r.Header = http.Header{"Content-Type": {"application/x-ndjson"}, "Prefer": {"return=summary"}}
		res, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		summary, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Contains(t, string(summary), want.counts)
		require.Equal(t, want.status, res.StatusCode)
	}
}
