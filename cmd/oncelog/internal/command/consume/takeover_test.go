package consume

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// Another service that accidentally uses the same name must not take the events of a running
// worker. A worker may always add topics, as during a rolling deploy.
func TestNobodyTakesOverAConsumerByAccident(t *testing.T) {
	t.Parallel()
	topics := func(list string) oncelog.TopicPatterns {
		if list == "" {
			return nil
		}
		return strings.Split(list, " ")
	}
	for _, c := range []struct{ has, source, wants, wantsSource, lost string }{
		{has: "order", wants: "order payment"},
		{has: "order", wants: "*"},
		{has: "order.new order.*", wants: "ord*"},
		{has: "order"},
		{has: "order", source: "shop", wantsSource: "shop"},
		{has: "", wants: "*"},
		{has: "", wants: "order", lost: "all topics"},
		{has: "*", wants: "order", lost: "all topics"},
		{has: "order", wants: "payment", lost: "the topic order"},
		{has: "order.*", wants: "order.new order", lost: "the topic order.*"},
		{has: "order payment invoice", wants: "payment", lost: "the topics order, invoice"},
		{has: "order", wantsSource: "shop", lost: "all sources"},
		{has: "order", source: "shop", wants: "payment", wantsSource: "web", lost: "the topic order and the source shop"},
	} {
		state := oncelog.Consumer{Name: "mailer", ConsumerSettings: oncelog.ConsumerSettings{Topics: topics(c.has), Source: c.source}}
		settings := oncelog.ConsumerSettings{Topics: topics(c.wants), Source: c.wantsSource}
		if err := checkTakeover(&state, &settings); c.lost == "" {
			require.NoError(t, err, "%+v", c)
		} else {
			require.ErrorContains(t, err, "the consumer mailer would no longer get the events of "+c.lost+". ")
		}
		state.Lag = 1200
		if err := checkTakeover(&state, &settings); c.lost == "" {
			require.NoError(t, err, "%+v", c)
		} else {
			require.ErrorContains(t, err, "the consumer mailer still has 1,200 events to do, and would skip those of "+c.lost+". ")
		}
		state.Asked = time.Now().Add(-12*time.Second - time.Millisecond)
		err := checkTakeover(&state, &settings)
		if c.lost == "" {
			require.NoError(t, err, "%+v", c)
			continue
		}
		require.ErrorContains(t, err, "another worker uses the consumer mailer: it asked for events 12s ago, and would no longer get those of "+c.lost+". ")
		require.ErrorContains(t, err, "choose another name")
		require.ErrorContains(t, err, "--change-topics")
		require.Equal(t, topics(c.has), state.Topics)
	}
}

func TestNobodyChangesConditionsByAccident(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		has, wants []string
		lost       string
	}{
		{has: []string{"a=1"}},
		{has: []string{"a=1"}, wants: []string{}},
		{has: []string{"a=1", "b=2"}, wants: []string{"b == 2", "a=1"}},
		{wants: []string{"a=1"}, lost: "its topics that don't meet the new conditions"},
		{has: []string{"a=1", "a=2"}, wants: []string{"a=1"}, lost: "its current conditions (a=1, a=2) that don't meet the new ones"},
	} {
		state := oncelog.Consumer{ConsumerSettings: oncelog.ConsumerSettings{Where: c.has}}
		state.LagIsPartial = true
		if err := checkTakeover(&state, &oncelog.ConsumerSettings{Where: c.wants}); c.lost == "" {
			require.NoError(t, err, "%+v", c)
		} else {
			require.ErrorContains(t, err, "would skip those of "+c.lost+". ")
		}
	}
}

func TestTheCommandToLookAtEvents(t *testing.T) {
	t.Parallel()
	existing := oncelog.Consumer{Done: 54000, ConsumerSettings: oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{"order.*", "payment"}, Source: "shop"}}
	all := oncelog.Consumer{ConsumerSettings: oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{"*"}}}
	for want, c := range map[string]struct {
		state oncelog.Consumer
		o     consumeOptions
	}{
		"oncelog events --limit 20": {all, consumeOptions{}},
		"oncelog events --limit 20 --after 54000 --source shop --topic 'order.*,payment'": {existing, consumeOptions{}},
		"oncelog events --limit 20 --topic order --targets http://h:1 --token-file 'a token'": {all, consumeOptions{
			settings:      oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{"order"}},
			ClientOptions: cli.ClientOptions{Targets: cli.Targets{List: []string{"http://h:1"}, Identity: cli.Identity{TokenFile: "a token"}}},
		}},
		"oncelog events --limit 20 --where 'ms>5'": {all, consumeOptions{settings: oncelog.ConsumerSettings{Where: []string{"ms>5"}}}},
		"oncelog tail": {oncelog.Consumer{Done: oncelog.Newest}, consumeOptions{}},
	} {
		require.Equal(t, want, c.o.lookCommand(&c.state))
	}
}
