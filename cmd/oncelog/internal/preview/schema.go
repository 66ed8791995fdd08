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
	// triedEvents is how many of the newest events are checked.
	triedEvents = 1000
	// triedTopics and triedInAll limit the further work for a prefix. Its topics share triedInAll equally.
	triedTopics = 1000
	triedInAll  = 20 * triedEvents
	// searchFactor limits how many more events are read. Notices don't count, and a prefix also selects topics that have
	// a schema of their own.
	searchFactor = 100
)

// Mismatch is a stored event that a schema would reject.
type Mismatch struct {
	*oncelog.Record
	Problem string
	// IsOlder means that the event is among the newest of its own topic, but not of all that a prefix selects.
	IsOlder bool
}

// Schema checks the newest events that the schema of a topic or a prefix would apply to, next to the other schemas. For a
// prefix, it then checks those of each quiet topic. It calls reject for each event that doesn't match. It returns how many
// events it has checked in each of the two steps.
func Schema(
	ctx context.Context, log *client.Client, name string, compiled *schema.Schema, others []oncelog.Schema, reject func(Mismatch),
) (newest, older int, err error) {
	isNew := map[string]bool{name: true}
	for _, other := range others {
		isNew[other.Topic] = other.Topic == name
	}
	t := trial{log: log, compiled: compiled, applies: schema.NewTable(isNew).Find, reject: reject, byTopic: make(map[string]int)}
	if err := t.check(ctx, oncelog.Query{Allowed: oncelog.TopicPatterns{name}}, triedEvents); err != nil {
		return 0, 0, err
	}
	newest = t.checked
	if strings.HasSuffix(name, "*") {
		err = t.checkEachTopic(ctx)
	}
	return newest, t.checked - newest, err
}

// trial checks stored events against a schema.
type trial struct {
	log      *client.Client
	compiled *schema.Schema
	applies  func(topic string) bool
	reject   func(Mismatch)
	// checked counts all checked events, and byTopic those of each topic. last is the position of the last one.
	checked int
	byTopic map[string]int
	last    uint64
}

// checkEachTopic continues with earlier events, until each topic has had its share.
func (t *trial) checkEachTopic(ctx context.Context) error {
	stats, err := t.log.Stats(ctx, oncelog.Linearizable)
	if err != nil {
		return err
	}
	topics := slices.DeleteFunc(stats.Topics, func(s oncelog.TopicStats) bool { return s.Retained == 0 || !t.applies(s.Topic) })
	slices.SortFunc(topics, func(a, b oncelog.TopicStats) int { return cmp.Compare(b.LastID, a.LastID) })
	topics = topics[:min(len(topics), triedTopics)]
	before := t.last
	for _, s := range topics {
		missing := min(triedEvents, triedInAll/len(topics), int(s.Retained)) - t.byTopic[s.Topic]
		if missing <= 0 {
			continue
		}
		if err := t.check(ctx, oncelog.Query{Topics: []string{s.Topic}, Before: before}, missing); err != nil {
			return err
		}
	}
	return nil
}

// check checks up to most of a query's newest events.
func (t *trial) check(ctx context.Context, q oncelog.Query, most int) error {
	q.Order, q.Limit = oncelog.ByIDDescending, searchFactor*most
	end := t.checked + most
	for r, err := range t.log.Events(ctx, q, oncelog.Linearizable) {
		if err != nil {
			return err
		}
		// A schema never rejects a notice.
		if _, isNotice := cli.MeterOfNotice(&r.Event); isNotice || !t.applies(r.Topic) {
			continue
		}
		faults, err := t.compiled.Check(ctx, r.Payload, schema.NewBudget(1, len(r.Payload)))
		if err != nil {
			return err
		}
		if len(faults) > 0 {
			t.reject(Mismatch{Record: &r, Problem: faults[0].Pointer + " " + faults[0].Detail, IsOlder: len(q.Topics) > 0})
		}
		t.checked++
		t.byTopic[r.Topic]++
		t.last = r.ID
		if t.checked == end {
			break
		}
	}
	return nil
}
