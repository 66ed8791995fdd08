package client_test

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

func TestABackupMayTakeLongToBegin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const preparing, timeout = 3 * time.Minute, 30 * time.Second
		var isPaused atomic.Bool
		large := func(w http.ResponseWriter, r *http.Request) {
			if isPaused.Load() {
				silent(w, r)
				return
			}
			if r.URL.Path != "/backup" {
				return
			}
			assert.NotEmpty(t, r.Header.Get("Request-Timeout"), "a node without a majority must report that in time")
			select {
			case <-time.After(preparing):
				_, _ = io.WriteString(w, "backup")
			case <-r.Context().Done():
			}
		}
		c := newClient(t, []string{"large"}, servePipes(t, map[string]step{"large": large}), client.WithTimeout(timeout))
		content, size, err := c.Backup(t.Context(), oncelog.Linearizable)
		require.NoError(t, err)
		require.EqualValues(t, len("backup"), size)
		require.NoError(t, content.Close())

		ctx, cancel := context.WithTimeout(t.Context(), preparing/2)
		defer cancel()
		_, _, err = c.Backup(ctx, oncelog.Linearizable)
		require.ErrorIs(t, err, context.DeadlineExceeded, "the caller's deadline applies")

		isPaused.Store(true)
		start := time.Now()
		_, _, err = c.Backup(t.Context(), oncelog.Linearizable)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.InDelta(t, timeout.Seconds(), time.Since(start).Seconds(), 1)
	})
}
