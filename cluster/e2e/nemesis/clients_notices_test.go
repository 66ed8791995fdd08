package nemesis

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// setThresholds gives thresholds to the meters of the allowances and the wallets, before their first events.
func (w *workload) setThresholds(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	hasNewRules := false
	for name, thresholds := range map[string]oncelog.Thresholds{
		rig.UsageMeter.Name: history.UsageThresholds, history.WalletMeter.Name: history.WalletThresholds,
	} {
		require.NoError(t, c.Await(t.Context(), "the thresholds of "+name, func(ctx context.Context) error {
			m, err := c.Nodes()[0].Client().SetThresholds(ctx, name, thresholds)
			hasNewRules = hasNewRules || m.NewRules
			return err
		}))
	}
	w.notices = history.NewNotices(rig.UsageMeter.Name, hasNewRules)
}

// requireNotices compares the log's notices with a replay of its other events, and then adds them to the history.
func (w *workload) requireNotices(t *testing.T) {
	t.Helper()
	var log []oncelog.Record
	q := oncelog.Query{Topics: append(history.RevisedWallet.AllTopics(), rig.UsageTopic, history.NoticeTopic)}
	for r, err := range w.cluster.Alive()[0].Client().Events(t.Context(), q, oncelog.Linearizable) {
		require.NoError(t, err)
		log = append(log, r)
	}
	require.NoError(t, w.notices.Check(log))
	w.note("%s", w.notices)
	w.traffic.addNotices(w.notices.Causes)
}

// addNotices records each notice as if it was sent with the first attempt at its cause, and got no response. The checks
// of keys and counters then cover it like any other event.
func (tr *traffic) addNotices(causes map[oncelog.Key]oncelog.Key) {
	sent := make(map[oncelog.Key]time.Duration)
	for _, o := range tr.All() {
		if first, exists := sent[o.Key]; o.Request == history.AskPublish && (!exists || o.Call < first) {
			sent[o.Key] = o.Call
		}
	}
	for notice, cause := range causes {
		tr.Add(history.Operation{
			Client: testsOwn, Request: history.AskPublish, Key: notice, Payload: otherPayload,
			Call: sent[cause], Back: tr.Now(), Outcome: history.Unknown,
		})
	}
}
