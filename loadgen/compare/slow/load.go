//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
)

const topic = "events"

// newEvent returns an event of about 440 bytes. Every 20th has 2 kB instead, so that it fills a packet.
func newEvent(i int) oncelog.Event {
	size := 300
	if i%20 == 0 {
		size = 1900
	}
	var text strings.Builder
	for text.Len() < size {
		text.WriteString(rand.Text())
	}
	return oncelog.Event{
		Topic: topic, EventID: rand.Text(), Timestamp: time.Now(), Source: "slow",
		Payload: fmt.Appendf(nil, `{"text":%q}`, text.String()),
	}
}

// atFixedTimes calls send once per interval until ctx ends, however long the earlier calls take. It then waits for
// all calls.
func atFixedTimes(ctx context.Context, interval time.Duration, send func(i int, due time.Time)) {
	var calls sync.WaitGroup
	defer calls.Wait()
	start := time.Now()
	for i := 0; ; i++ {
		due := start.Add(time.Duration(i) * interval)
		if !sleep.For(ctx, time.Until(due)) {
			return
		}
		calls.Go(func() { send(i, due) })
	}
}

// latency returns the latency of a request that has just ended.
func latency(due time.Time, err error) time.Duration {
	if err != nil {
		return failed
	}
	return time.Since(due)
}
