package loglimit_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/loglimit"
)

func TestLimiter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var l loglimit.Limiter
		for i, want := range []bool{true, false, false, true, false} {
			if i == 3 {
				time.Sleep(time.Minute)
			}
			skipped, ok := l.Allow(time.Minute)
			require.Equal(t, want, ok, i)
			if i == 3 {
				require.Equal(t, 2, skipped)
			}
		}
	})
}
