package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Each claim costs a round trip, so a lane of quick events needs large claims, even next to slow events.
func TestAFewSlowEventsDoNotShrinkTheClaimsOfQuickOnes(t *testing.T) {
	t.Parallel()
	perLane := func(pattern ...time.Duration) int {
		s := sizer{whole: 1000}
		for i := range 1000 {
			s.noteEvent(pattern[i%len(pattern)])
		}
		return s.nextToOthers(1)
	}
	const quick = 5 * time.Millisecond
	require.Equal(t, 5, perLane(200*time.Millisecond))
	require.Greater(t, perLane(time.Second, quick, quick, quick, quick, quick, quick, quick, quick, quick), perLane(quick)/2)
}
