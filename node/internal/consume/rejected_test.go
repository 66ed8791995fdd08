package consume

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// Earlier versions stop at an entry of a kind that they don't know, even if the entry is refused.
func TestARejectedChangeStaysOutOfTheLog(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	var all []raftfsm.Operation
	for i := range oncelog.MaxConsumers {
		all = append(all, raftfsm.NewPutConsumer(consumer.Put{Name: "c" + strconv.Itoa(i)}))
	}
	_, err := k.operate(t.Context(), all...)
	require.NoError(t, err)
	before, where := k.index, []string{"total>1"}
	for _, test := range []struct {
		name     string
		settings oncelog.ConsumerSettings
		want     error
	}{
		{"c0", oncelog.ConsumerSettings{Where: where, Lanes: 3}, oncelog.ErrFixed},
		{"c0", oncelog.ConsumerSettings{MaxAttempts: oncelog.NoLimit, Key: "topic"}, oncelog.ErrFixed},
		{"one-too-many", oncelog.ConsumerSettings{Where: where}, oncelog.ErrInvalid},
	} {
		_, _, err := k.PutConsumer(t.Context(), test.name, test.settings)
		require.ErrorIs(t, err, test.want)
		require.Equal(t, before, k.index, "%+v", test)
	}
}
