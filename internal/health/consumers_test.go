package health

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// An event that fails holds up only its own lane, but without a worker, the other lanes wait too.
func TestAStuckConsumerNamesAllEventsThatWait(t *testing.T) {
	t.Parallel()
	for lag, want := range map[uint64]string{
		1: "no other event waits for it", 2: "1 other event is waiting for a worker", 3: "2 other events are waiting for a worker",
	} {
		require.Contains(t, adviceForConsumer(&oncelog.Consumer{Name: "mailer", Stuck: 7, Failing: 1, Lag: lag}), want)
	}
}
