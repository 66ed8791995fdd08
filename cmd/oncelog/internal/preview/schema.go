package preview

import (
	"context"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/schema"
)

const (
	// triedEvents is how many of the newest events [Schema] checks.
	triedEvents = 1000
	// searchedEvents limits how many events it reads to find them. A prefix also selects topics that
	// have a schema of their own.
	searchedEvents = 100 * triedEvents
)

// Schema checks the newest events that the schema of a topic or a prefix would apply to, next to the other schemas. It
// calls reject for each event that doesn't match.
func Schema(
	ctx context.Context, log *client.Client, topic string, compiled *schema.Schema, others []oncelog.Schema,
	reject func(r *oncelog.Record, problem string),
) (checked int, err error) {
	isNew := map[string]bool{topic: true}
	for _, other := range others {
		isNew[other.Topic] = other.Topic == topic
	}
	applies := schema.NewTable(isNew)
	q := oncelog.Query{Allowed: oncelog.TopicPatterns{topic}, Order: oncelog.ByIDDescending, Limit: searchedEvents}
	for r, err := range log.Events(ctx, q, oncelog.Linearizable) {
		if err != nil {
			return 0, err
		}
		// A schema never rejects a notice.
		if _, isNotice := cli.MeterOfNotice(&r.Event); isNotice || !applies.Find(r.Topic) {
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
		if checked == triedEvents {
			break
		}
	}
	return checked, nil
}
