package publish

import (
	"context"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/eventfile"
	"github.com/oncelog/oncelog/httpapi/client"
)

// searchedEvents is how many of a source's newest events are searched for a row. The default source is the machine's
// name, which single events from that machine have too.
const searchedEvents = 100

// checkHeader compares the header of a table without ids with the newest stored row that has the same topic and source
// as first. If it can't read that row, it only warns.
func (p *publication) checkHeader(ctx context.Context, log *client.Client, table *eventfile.Batches, first *oncelog.Event) error {
	// What was read before an interrupt is still published.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.Timeout)
	defer cancel()
	q := oncelog.Query{Topics: []string{first.Topic}, Source: first.Source, Order: oncelog.ByIDDescending, Limit: searchedEvents}
	for record, err := range log.Events(ctx, q, oncelog.Linearizable) {
		if err != nil {
			p.say("warning: the header can't be compared with the stored rows, so if it has changed, they are stored again: %v", err)
			return nil
		}
		if !eventfile.MayBeRow(&record.Event) {
			continue
		}
		warnings, err := table.CompareHeader(&record.Event)
		p.warn(warnings)
		if err != nil {
			return p.refuse(err)
		}
		return nil
	}
	return nil
}
