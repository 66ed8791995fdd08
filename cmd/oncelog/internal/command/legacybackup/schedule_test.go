package legacybackup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m) }

func TestTheNextBackupIsAtNightOrSoonAfterAFailure(t *testing.T) {
	t.Parallel()
	night := time.Date(2026, 12, 31, 4, 0, 0, 0, time.UTC)
	require.Equal(t, night, nextBackup(night.Add(-time.Second), true))
	require.Equal(t, night.AddDate(0, 0, 1), nextBackup(night, true))
	require.Equal(t, night.Add(15*time.Minute), nextBackup(night, false))
}

func TestAChangeInEachRoundStartsOneBackupPerHour(t *testing.T) {
	t.Parallel()
	for want, change := range map[int]func(*history){
		24: func(h *history) { h.gaps++ },
		33: func(h *history) { h.erasures += "x" }, // the first ten don't wait
	} {
		now := time.Date(2026, 12, 31, 4, 0, 0, 0, time.UTC)
		s, h, backups := backupSchedule{due: nextBackup(now, true)}, history{}, 0
		for ; now.Before(s.due); now = now.Add(time.Minute) {
			change(&h)
			if s.admits(h, now) {
				s.last = h
				backups++
			}
		}
		require.Equal(t, want, backups)
		h.definitions = "a new meter"
		require.True(t, s.admits(h, now.Add(-time.Second)))
	}
}
