package backup

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
)

func TestMain(m *testing.M) { clitest.Main(m) }

func TestBackupSaveOutlastsAPurge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeout = 10 * time.Second
		purged := time.Now().Add(5 * timeout)
		purging := clitest.InMemory(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/erasures":
				_, _ = fmt.Fprint(w, `{"erased":1,"pending":["n1"],"recent":[{"count":1}]}`)
			case time.Now().Before(purged):
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusServiceUnavailable)
				_, _ = fmt.Fprint(w, `{"status":503,"code":"unavailable"}`)
			default:
				_, _ = fmt.Fprint(w, "the backup")
			}
		})
		log, err := client.New([]string{"http://n1.test"},
			client.WithHTTPClient(&http.Client{Transport: purging}), client.WithTimeout(timeout))
		require.NoError(t, err)
		defer log.Close()
		var said strings.Builder
		content, _, err := beginBackup(t.Context(), &console.Console{Err: &said}, log, oncelog.Linearizable)
		require.NoError(t, err)
		received, err := io.ReadAll(content)
		require.NoError(t, errors.Join(err, content.Close()))
		require.Equal(t, "the backup", string(received))
		require.Contains(t, said.String(), "delays the backup: n1")
	})
}
