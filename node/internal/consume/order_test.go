package consume

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// order.created keeps failing, and order.paid has the same event_id. The default key lets the
// payment overtake. Both settings that docs/consuming.md recommends prevent that.
func TestOnlyAChosenKeyKeepsTheOrder(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		settings  oncelog.ConsumerSettings
		overtakes bool
	}{
		"the default key":      {overtakes: true},
		"a key in the payload": {settings: oncelog.ConsumerSettings{Key: "/payload/order_id"}},
		"one lane":             {settings: oncelog.ConsumerSettings{Lanes: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			k := newKeeper(t)
			require.NoError(t, k.commit(func(b raftfsm.Batch) []byte {
				for _, topic := range []string{"order.created", "order.paid"} {
					e := oncelog.Event{Topic: topic, EventID: "4711", Source: "shop", Timestamp: time.Unix(0, 0), Payload: []byte(`{"order_id":4711}`)}
					b.Events, b.Records = b.Events+1, store.AppendRecord(b.Records, &e)
				}
				return raftfsm.EncodePublish(b, b.Records)
			}).Err)
			test.settings.Topics = []string{"order.*"}
			k.put(test.settings)
			overtaken := false
			for range 10 {
				for number, ids := k.claim(wire.ClaimRequest{Limit: 1}); number > 0; number, ids = k.claim(wire.ClaimRequest{Limit: 1}) {
					overtaken = overtaken || ids[0] == 2
					k.fail(number, ids)
				}
				k.later()
			}
			require.GreaterOrEqual(t, k.state().Failures[0].Attempts, 5)
			require.Equal(t, test.overtakes, overtaken)
		})
	}
}
