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

func TestDeadLettersNeedCare(t *testing.T) {
	t.Parallel()
	good := oncelog.Health{Tone: oncelog.Good, Text: "1 node."}
	idle, mailer := oncelog.Consumer{Name: "idle"}, oncelog.Consumer{Name: "mailer", Dead: 1}
	blocked := oncelog.Consumer{Name: "crm", Dead: oncelog.MaxDeadLetters, Blocked: "dead letters"}
	for want, consumers := range map[string][]oncelog.Consumer{
		"1 node. The consumer mailer has 1 dead letter.":                            {idle, mailer},
		"1 node. The consumer mailer and 1 other have dead letters.":                {mailer, {Name: "sms", Dead: 2}},
		"1 node. The consumer crm is stuck.":                                        {blocked},
		"1 node. The consumer mailer has 1 dead letter. The consumer crm is stuck.": {blocked, mailer},
	} {
		h := withConsumers(withDeadLetters(good, consumers), consumers)
		require.Equal(t, oncelog.Care, h.Tone)
		require.Equal(t, want, h.Text)
	}
	require.Equal(t, good, withDeadLetters(good, []oncelog.Consumer{idle}))
	bad := oncelog.Health{Tone: oncelog.Bad}
	require.Equal(t, bad, withDeadLetters(bad, []oncelog.Consumer{mailer}))
}
