package bench

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/oncelog/oncelog/loadgen"
)

const (
	// crowd is the number of concurrent batches in the case "overload". That's enough to make
	// them wait, or be rejected.
	crowd = 400
	// sustainedTimes is how many times more events these cases publish than the other cases with
	// batches, so that flushes, compactions and rejected batches affect the result.
	sustainedTimes = 20
)

func overloading(ctx context.Context, t *trial) (measured, error) {
	m, err := sustaining(crowd)(ctx, t)
	if err != nil {
		return m, err
	}
	// A node that lets all requests wait is overloaded too, if there were enough events for each publisher.
	if m.Refused == 0 && m.Count < crowd*batchSize {
		return m, fmt.Errorf("%w: %d concurrent requests caused no overload; raise --events", errIncomplete, crowd)
	}
	return m, nil
}

// pace returns the rate of acknowledgments per second while their number grows from one value to
// another.
func pace(ctx context.Context, m *loadgen.Meter, from, to int64) (float64, error) {
	if err := m.WaitAcked(ctx, from); err != nil {
		return 0, err
	}
	begin := time.Now()
	if err := m.WaitAcked(ctx, to); err != nil {
		return 0, err
	}
	return float64(to-from) / time.Since(begin).Seconds(), nil
}

// sustaining returns a case that publishes for a long time with the given number of concurrent
// requests. It measures from the end of the first fifth of the events to the end of the third. By
// then, an overloaded node's queue has filled up, and all publishers are still active.
func sustaining(concurrency int) func(context.Context, *trial) (measured, error) {
	return func(ctx context.Context, t *trial) (measured, error) {
		acks := new(loadgen.Meter)
		cfg := loadgen.DefaultConfig()
		cfg.Concurrency = concurrency
		cfg.Batch = batchSize
		cfg.Workload = t.workload(1)
		cfg.History = acks.Record
		cfg.Workload.Events *= sustainedTimes

		var perSecond float64
		var paceErr error
		var pacing sync.WaitGroup
		underWay, end := context.WithCancel(ctx)
		pacing.Go(func() {
			fifth := cfg.Workload.Events / 5
			perSecond, paceErr = pace(underWay, acks, fifth, 3*fifth)
		})
		m, err := publish(ctx, cfg, t.client)
		end()
		pacing.Wait()
		m.PerSecond = perSecond
		return m, cmp.Or(err, paceErr)
	}
}
