//go:build long

package node

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSixNodesLeaveTogetherNextToAHangingMember(t *testing.T) {
	inFleet(t, 9, fixedVoters, func(t *testing.T, f *fleet) {
		others := without(f.all, f.leader())
		f.isolate(others[0])
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		var leaving sync.WaitGroup
		for _, n := range others[2:] {
			leaving.Go(func() {
				_, err := others[1].Leave(ctx, n.c.Name, false)
				assert.NoError(t, err)
			})
		}
		leaving.Wait()
		require.Len(t, f.voterNames(), 3)
		f.network.Heal()
	})
}
