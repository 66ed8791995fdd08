package node

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The alerts compare the times of the last success and the last failure.
func TestTheLastBackupReportOutlivesARestartAndAClockThatIsSetBack(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	var ahead atomic.Int64
	c.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	n := start(t, c)
	awaitReady(t, n)
	times := func() (saved, failed float64) {
		return metric(t, n, "oncelog_backup_last_success_timestamp_seconds", ""),
			metric(t, n, "oncelog_backup_last_failure_timestamp_seconds", "")
	}
	ahead.Store(int64(time.Hour))
	require.NoError(t, n.recordBackup(true))
	ahead.Store(0)
	require.NoError(t, n.recordBackup(false))
	saved, failed := times()
	require.Positive(t, saved)
	require.Greater(t, failed, saved)

	require.NoError(t, n.Close())
	n = start(t, c)
	savedLater, failedLater := times()
	require.Equal(t, []float64{saved, failed}, []float64{savedLater, failedLater})
}
