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

// SchemaPlan is what a schema would do. It's a loss if it rejects any checked event, because its publisher would start to fail.
type SchemaPlan struct {
	Plan
	// Newest is the trial on the newest events that the schema would apply to. For a prefix, Older is the trial on the
	// earlier events of each quiet topic.
	Newest, Older Trial
}

// Trial is the result of checking some stored events against a schema.
type Trial struct {
	Checked    int
	Mismatches []Mismatch
}

// Mismatch is a stored event that a schema would reject.
type Mismatch struct {
	ID             uint64
	Topic, Problem string
}

// Schema plans the schema of a topic or a prefix, next to the other schemas.
func Schema(ctx context.Context, log *client.Client, s oncelog.Schema, others []oncelog.Schema) (p SchemaPlan, err error) {
	compiled, err := schema.Compile(s.Document)
	if err != nil {
		return p, err
	}
	p.warnOfEach("", cli.NamesOf(schema.Warnings(s.Document), oncelog.Warning.String))
	isNew := map[string]bool{s.Topic: true}
	for _, other := range others {
		isNew[other.Topic] = other.Topic == s.Topic
	}
	t := checker{log: log, compiled: compiled, applies: schema.NewTable(isNew).Find, byTopic: make(map[string]int)}
	err = t.check(ctx, oncelog.Query{Allowed: oncelog.TopicPatterns{s.Topic}}, triedEvents, &p.Newest)
	if err == nil && strings.HasSuffix(s.Topic, "*") {
		err = t.checkEachTopic(ctx, &p.Older)
	}
	p.Loss = len(p.Mismatches()) > 0
	return p, err
}

// Mismatches returns those of both trials.
func (p SchemaPlan) Mismatches() []Mismatch {
	return slices.Concat(p.Newest.Mismatches, p.Older.Mismatches)
}

// checker checks stored events against a schema.
type checker struct {
	log      *client.Client
	compiled *schema.Schema
	applies  func(topic string) bool
	// byTopic counts the checked events of each topic. last is the position of the last one.
	byTopic map[string]int
	last    uint64
}

// checkEachTopic continues with earlier events, until each topic has had its share.
func (t *checker) checkEachTopic(ctx context.Context, result *Trial) error {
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
		if err := t.check(ctx, oncelog.Query{Topics: []string{s.Topic}, Before: before}, missing, result); err != nil {
			return err
		}
	}
	return nil
}

// check checks up to most of a query's newest events, and adds them to result.
func (t *checker) check(ctx context.Context, q oncelog.Query, most int, result *Trial) error {
	q.Order, q.Limit = oncelog.ByIDDescending, searchFactor*most
	end := result.Checked + most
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
			result.Mismatches = append(result.Mismatches, Mismatch{r.ID, r.Topic, faults[0].Pointer + " " + faults[0].Detail})
		}
		result.Checked++
		t.byTopic[r.Topic]++
		t.last = r.ID
		if result.Checked == end {
			break
		}
	}
	return nil
}
