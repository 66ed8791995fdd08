package preview

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/schema"
)

const (
	// triedEvents is how many of a topic's newest events are checked.
	triedEvents = 1000
	// triedTopics and triedInAll limit the work for a prefix. Its topics share triedInAll equally.
	triedTopics = 1000
	triedInAll  = 20 * triedEvents
	// searchFactor limits how many more events are read, because notices don't count.
	searchFactor = 100
)

// Schema checks the newest events of each topic that the schema of a topic or a prefix would apply to, next to the other
// schemas. It calls reject for each event that doesn't match.
func Schema(
	ctx context.Context, log *client.Client, name string, compiled *schema.Schema, others []oncelog.Schema,
	reject func(r *oncelog.Record, problem string),
) (checked int, err error) {
	topics, err := topicsOfSchema(ctx, log, name, others)
	if err != nil {
		return 0, err
	}
	for _, topic := range topics {
		n, err := tryTopic(ctx, log, topic, min(triedEvents, triedInAll/len(topics)), compiled, reject)
		if err != nil {
			return 0, err
		}
		checked += n
	}
	return checked, nil
}

// topicsOfSchema returns up to triedTopics that a schema would apply to, the most recently used first.
func topicsOfSchema(ctx context.Context, log *client.Client, name string, others []oncelog.Schema) ([]string, error) {
	if !strings.HasSuffix(name, "*") {
		return []string{name}, nil
	}
	isNew := map[string]bool{name: true}
	for _, other := range others {
		isNew[other.Topic] = other.Topic == name
	}
	applies := schema.NewTable(isNew)
	stats, err := log.Stats(ctx, oncelog.Linearizable)
	if err != nil {
		return nil, err
	}
	all := slices.DeleteFunc(stats.Topics, func(t oncelog.TopicStats) bool { return t.Retained == 0 || !applies.Find(t.Topic) })
	slices.SortFunc(all, func(a, b oncelog.TopicStats) int { return cmp.Compare(b.LastID, a.LastID) })
	var topics []string
	for _, t := range all[:min(len(all), triedTopics)] {
		topics = append(topics, t.Topic)
	}
	return topics, nil
}

func tryTopic(
	ctx context.Context, log *client.Client, topic string, most int, compiled *schema.Schema, reject func(*oncelog.Record, string),
) (checked int, err error) {
	q := oncelog.Query{Topics: []string{topic}, Order: oncelog.ByIDDescending, Limit: searchFactor * most}
	for r, err := range log.Events(ctx, q, oncelog.Linearizable) {
		if err != nil {
			return 0, err
		}
		// A schema never rejects a notice.
		if _, isNotice := cli.MeterOfNotice(&r.Event); isNotice {
			continue
		}
		faults, err := compiled.Check(ctx, r.Payload, schema.NewBudget(1, len(r.Payload)))
		if err != nil {
			return 0, err
		}
		if len(faults) > 0 {
			reject(&r, faults[0].Pointer+" "+faults[0].Detail)
		}
		checked++
		if checked == most {
			break
		}
	}
	return checked, nil
}
