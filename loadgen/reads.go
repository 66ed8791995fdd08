package loadgen

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
)

// ReadConfig configures [Read].
type ReadConfig struct {
	// Requests is the number of requests, at least 1.
	Requests int64
	// Concurrency is the number of concurrent requests, 1 to 10,000.
	Concurrency int
}

// Question makes one read and checks the response. The reads are numbered 0, 1, 2 and so on.
type Question func(ctx context.Context, number int64) error

// TopicQuestion reads the first event of one topic after another. Every topic must have an event.
func TopicQuestion(r Reader, topics []string, c oncelog.Consistency) Question {
	return func(ctx context.Context, number int64) error {
		topic := topics[number%int64(len(topics))]
		events := 0
		for record, err := range r.Events(ctx, oncelog.Query{Topics: []string{topic}, Limit: 1}, c) {
			if err != nil {
				return err
			}
			if record.Topic != topic {
				return fmt.Errorf("%w: an event of topic %q, not %q", errAnswer, record.Topic, topic)
			}
			events++
		}
		if events != 1 {
			return fmt.Errorf("%w: %d events of topic %q, not 1", errAnswer, events, topic)
		}
		return nil
	}
}

// StatsQuestion reads the log's statistics, which must count the given number of unique events.
func StatsQuestion(r Reader, unique uint64, c oncelog.Consistency) Question {
	return func(ctx context.Context, _ int64) error {
		stats, err := r.Stats(ctx, c)
		if err != nil {
			return err
		}
		if stats.Unique != unique {
			return fmt.Errorf("%w: %d unique events, not %d", errAnswer, stats.Unique, unique)
		}
		return nil
	}
}

// ReadReport is the result of [Read].
type ReadReport struct {
	Requests          int64   `json:"requests"`
	ElapsedSeconds    float64 `json:"elapsed_seconds"`
	RequestsPerSecond float64 `json:"requests_per_second"`
	Latency           Latency `json:"latency_ms"`
}

// Read calls ask from several goroutines until all requests are made. It stops at the first error.
func Read(ctx context.Context, cfg ReadConfig, ask Question) (ReadReport, error) {
	switch {
	case cfg.Requests < 1:
		return ReadReport{}, fmt.Errorf("requests %d: must be 1 or more", cfg.Requests)
	case cfg.Concurrency < 1 || cfg.Concurrency > maxConcurrency:
		return ReadReport{}, fmt.Errorf("concurrency %d: must be 1 to %d", cfg.Concurrency, maxConcurrency)
	}
	var started atomic.Int64
	latency := newLatencies()
	start := time.Now()
	workers, ctx := errgroup.WithContext(ctx)
	for range cfg.Concurrency {
		workers.Go(func() error {
			for {
				number := started.Add(1) - 1
				if number >= cfg.Requests {
					return ctx.Err()
				}
				begin := time.Now()
				inTime, cancel := context.WithTimeout(ctx, time.Minute)
				err := ask(inTime, number)
				cancel()
				if err != nil {
					return fmt.Errorf("read %d: %w", number, err)
				}
				latency.record(time.Since(begin))
			}
		})
	}
	if err := workers.Wait(); err != nil {
		return ReadReport{}, err
	}
	elapsed := time.Since(start).Seconds()
	return ReadReport{
		Requests: cfg.Requests, ElapsedSeconds: elapsed,
		RequestsPerSecond: float64(cfg.Requests) / elapsed, Latency: latency.summary(),
	}, nil
}
