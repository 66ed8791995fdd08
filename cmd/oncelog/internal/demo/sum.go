package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"math/big"
	"sync"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

// summedField is a number with two decimals in each payload of the load.
const summedField = "value"

// bookkeeper is a client that keeps its own sum of what it publishes. It counts each key once, as the
// log should.
type bookkeeper struct {
	*client.Client

	// mu guards the fields below.
	mu   sync.Mutex
	seen map[oncelog.Key]bool
	sum  big.Rat
}

// Publish implements [loadgen.Publisher].
func (b *bookkeeper) Publish(ctx context.Context, e oncelog.Event) (oncelog.Receipt, error) {
	if err := b.add(e); err != nil {
		return oncelog.Receipt{}, err
	}
	return b.Client.Publish(ctx, e)
}

// PublishBatch implements [loadgen.Publisher].
func (b *bookkeeper) PublishBatch(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	if err := b.add(events...); err != nil {
		return nil, err
	}
	return b.Client.PublishBatch(ctx, events)
}

func (b *bookkeeper) add(events ...oncelog.Event) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range events {
		if b.seen[e.Key()] {
			continue
		}
		var payload map[string]json.RawMessage
		if err := json.Unmarshal(e.Payload, &payload); err != nil {
			return err
		}
		value, ok := new(big.Rat).SetString(string(payload[summedField]))
		if !ok {
			return fmt.Errorf("the event %s has no number in %s", e.EventID, summedField)
		}
		b.seen[e.Key()] = true
		b.sum.Add(&b.sum, value)
	}
	return nil
}

// checkSums adds a check for each node to the verdict: its sum must be that of the bookkeeper.
func (d *demonstration) checkSums(ctx context.Context, v *loadgen.Verdict) {
	const decimals = 2
	d.report.Sum = d.books.sum.FloatString(decimals)
	a := oncelog.Aggregation{Functions: []oncelog.Function{oncelog.Sum.Of(summedField)}}
	a.Topics = d.Workload.Topics
	for _, n := range d.Nodes() {
		check := loadgen.Check{Name: n.Name() + " sum"}
		if totals, err := n.Client().Aggregate(ctx, a, oncelog.Linearizable); err != nil {
			check.Detail = err.Error()
		} else {
			text := totals.Rows[0].Values[0].Text
			sum, ok := new(big.Rat).SetString(text)
			check.OK = ok && sum.Cmp(&d.books.sum) == 0
			check.Detail = fmt.Sprintf("%s in %d events; the publisher counted %s", text, totals.Count, d.report.Sum)
		}
		v.Checks = append(v.Checks, check)
		if !check.OK {
			v.OK = false
			d.report.WrongSums++
		}
	}
}
