package ruleset

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestWhichRulesUndercutADelay(t *testing.T) {
	t.Parallel()
	rules := []oncelog.RetentionRule{
		{MaxAge: time.Hour},
		{Topic: "mail.*", MaxAge: 48 * time.Hour},
		{Topic: "mail.test", MaxAge: 24 * time.Hour},
		{Topic: "order", Forever: true},
		{Topic: "log*", MaxEvents: 5},
	}
	const none = "none"
	for topic, want := range map[string]string{
		"*": "", "other": "", "order": none, "order*": "", "logs*": none,
		"mail.sent": none, "mail.s*": none, "mail.*": "mail.test", "mail.test": "mail.test",
	} {
		rule, found := Undercutting(rules, &oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{topic}, Delay: 24 * time.Hour})
		if !found {
			rule.Topic = none
		}
		require.Equal(t, want, rule.Topic, topic)
	}
}
