//go:build long

package packages

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

func TestReceiptsShowAnErasure(t *testing.T) {
	t.Parallel()
	n := ownNodes(t, cluster.Options{}) // other scenes expect the shared log to have all its events
	follower := rig.Others(n.Cluster, rig.Leader(t, n.Cluster))[0]
	for _, d := range drivers {
		s := newScene(t, d, n)
		s.log = s.driver.call("client", obj{}, with{"targets": follower.URL(), "timeout": patience.Seconds()}).object()
		to := with{"to": s.chargeOnce()}
		idOf := func(o outcome) uint64 { return decode[struct{ ID uint64 }](t, o.ok().Result).ID }
		ids := []uint64{
			idOf(s.log.call("publish", "usage", s.usage(1), s.upTo(9, "gone"))),
			idOf(s.log.call("refund", s.name, "r1", to)),
		}
		require.NotRegexp(t, `"erased": ?true`, string(s.log.call("publish", "usage", s.usage(1), s.upTo(9, "gone")).ok().Result))
		_, err := n.log.Erase(t.Context(), oncelog.Erasure{IDs: ids})
		require.NoError(t, err)

		const erased = `{"status":"duplicate","conflict":false,"erased":true}`
		requireErased := func() {
			s.log.call("publish", "usage", s.usage(2), s.upTo(9, "gone")).returns(erased)
			s.log.call("publish_batch", []obj{{"topic": "usage", "event_id": s.name + "/gone", "payload": obj{}}}).returns("[" + erased + "]")
			s.log.call("hold", "usage", s.usage(2), s.upTo(9, "gone")).fails("AlreadyStored", "erased").has(`{"erased":true}`)
			s.log.call("refund", s.name, "r1", to).returns(`{"status":"duplicate","erased":true}`)
		}
		requireErased()
		// Without another erasure, the nodes would wait a minute before they purge the retries.
		_, err = n.log.Erase(t.Context(), oncelog.Erasure{IDs: ids})
		require.NoError(t, err)
		rig.AwaitPurged(t, n.Cluster)
		requireErased()
	}
}
