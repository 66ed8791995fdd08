package admin

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

// showConflicts lists the topics with recent conflicts.
func showConflicts(c *console.Console, nodes []oncelog.Member) {
	topics := conflictsOf(nodes)
	if len(topics) == 0 {
		return
	}
	c.Print("\n%s\n", c.Wrap(fmt.Sprintf("Some events weren't stored, because their event_id was in use with another "+
		`payload. "oncelog get %d" shows an event whose event_id was reused.`, topics[0].Position)))
	t := c.NewTable("topic", "conflicts", "last seen", "stored event")
	for _, topic := range topics {
		t.AppendRow([]any{topic.Topic, console.Number(topic.Count), topic.At.UTC().Format(time.RFC3339), topic.Position})
	}
	t.Render()
}

// conflictsOf adds up the conflicts of all nodes by topic. The topic with the latest conflict comes first.
func conflictsOf(nodes []oncelog.Member) []oncelog.TopicConflicts {
	sums := make(map[string]oncelog.TopicConflicts)
	for _, m := range nodes {
		if m.Conflicts == nil {
			continue
		}
		for _, seen := range m.Conflicts.Topics {
			latest := sums[seen.Topic]
			count := latest.Count + seen.Count
			if seen.At.After(latest.At) {
				latest = seen
			}
			latest.Count = count
			sums[seen.Topic] = latest
		}
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b oncelog.TopicConflicts) int { return b.At.Compare(a.At) })
}
