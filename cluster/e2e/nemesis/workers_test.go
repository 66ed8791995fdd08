package nemesis

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestWithoutFaultsNoTaskRunsTwice(t *testing.T) {
	t.Parallel()
	testenv.Bubble(t, func(t *testing.T) {
		s := newSimulation(t, plainPlan(t, "workers"))
		s.team.isFaultless = true
		s.found()
		s.run(t, func(context.Context) {
			testenv.Eventually(t, func() bool { return s.team.givenBack.Load() >= 3 }, 10*time.Minute, time.Second)
			s.team.guard.Lock()
			defer s.team.guard.Unlock()
			require.Zero(t, s.team.repeated) // The end of the run kills the workers.
		})
		s.requireWhole(t)
	})
}
