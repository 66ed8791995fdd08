package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// A node still truncates its log if it is restarted often.
func TestTruncationKnowsTheLogAtTheStart(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := testNode(t, "alone")
	c.SnapshotBytes, c.TrailingBytes = 512<<10, 16<<10
	var last uint64
	for round := range 5 { // each round adds about 200 KiB
		n, err := New(c)
		require.NoError(t, err)
		awaitReady(t, n)
		for i := range 40 {
			_, err := n.publish(t.Context(), bulky(1000*round+10*i, 1000*round+10*i+10))
			require.NoError(t, err)
		}
		if round == 4 {
			last, err = n.group.Log.LastIndex()
			require.NoError(t, err)
			require.Eventually(t, func() bool {
				first, err := n.group.Log.FirstIndex()
				return err == nil && first > last/3
			}, time.Minute, 10*time.Millisecond, "it truncates what earlier runs have written")
		}
		require.NoError(t, n.Close())
	}
}
