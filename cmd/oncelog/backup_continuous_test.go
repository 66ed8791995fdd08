package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheNextBackupIsAtNightOrSoonAfterAFailure(t *testing.T) {
	t.Parallel()
	night := time.Date(2026, 12, 31, 4, 0, 0, 0, time.UTC)
	require.Equal(t, night, nextBackup(night.Add(-time.Second), true))
	require.Equal(t, night.AddDate(0, 0, 1), nextBackup(night, true))
	require.Equal(t, night.Add(15*time.Minute), nextBackup(night, false))
}
