package consume

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestFunctionFieldsStandInForTheCluster(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.Cluster = nil
	k.Ask, k.CatchUp, k.Knows, k.Answers = k.fake.Propose, k.fake.CatchUp, k.fake.Knows, k.fake.Answers
	k.put(oncelog.ConsumerSettings{})
	k.publish("a")
	_, ids := k.claim(oncelog.ClaimRequest{})
	require.Equal(t, []uint64{1}, ids)
}
