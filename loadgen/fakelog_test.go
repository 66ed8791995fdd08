package loadgen

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// fakeLog is a correct log whose behavior a test can change.
type fakeLog struct {
	// before is called for each request. If it returns an error, the request fails. applied then
	// reports whether the events are stored anyway.
	before func(ctx context.Context, request int64) (applied bool, err error)
	// receipt can change a receipt.
	receipt  func(*oncelog.Receipt)
	requests atomic.Int64
	resent   atomic.Int64
	refused  atomic.Int64

	mu       sync.Mutex // guards the fields below
	records  []oncelog.Record
	ids      map[oncelog.Key]uint64
	received uint64
	applied  uint64
	removed  uint64 // the last event that retention has removed
}

func newFakeLog() *fakeLog { return &fakeLog{ids: make(map[oncelog.Key]uint64)} }

func (f *fakeLog) Publish(ctx context.Context, e oncelog.Event) (oncelog.Receipt, error) {
	receipts, err := f.PublishBatch(ctx, []oncelog.Event{e})
	if receipts == nil {
		return oncelog.Receipt{}, err
	}
	return receipts[0], receipts[0].Err()
}

func (f *fakeLog) PublishBatch(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	var applied bool
	var failure error
	if f.before != nil {
		if applied, failure = f.before(ctx, f.requests.Add(1)); failure != nil && !applied {
			return nil, failure
		}
	}
	receipts := f.apply(events)
	if failure != nil {
		return nil, failure
	}
	if i := slices.IndexFunc(receipts, func(r oncelog.Receipt) bool { return r.Err() != nil }); i >= 0 {
		return receipts, &client.BatchError{Receipts: receipts, Index: i}
	}
	return receipts, nil
}

func (f *fakeLog) apply(events []oncelog.Event) []oncelog.Receipt {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.applied++
	f.received += uint64(len(events))
	var receipts []oncelog.Receipt
	for _, e := range events {
		r := oncelog.Receipt{Key: e.Key(), Status: oncelog.Duplicate, ID: f.ids[e.Key()]}
		if r.ID == 0 {
			r.Status, r.ID = oncelog.Stored, uint64(len(f.records)+1)
			f.records = append(f.records, oncelog.Record{ID: r.ID, Event: e})
			f.ids[e.Key()] = r.ID
		} else {
			r.Conflict = !bytes.Equal(e.Payload, f.records[r.ID-1].Payload)
		}
		if f.receipt != nil {
			f.receipt(&r)
		}
		receipts = append(receipts, r)
	}
	return receipts
}

func (f *fakeLog) Resent() int64 { return f.resent.Load() }

func (f *fakeLog) Refused() int64 { return f.refused.Load() }

// ResentEvents assumes that each request has one event.
func (f *fakeLog) ResentEvents() int64 { return f.resent.Load() }

func (f *fakeLog) Stats(context.Context, oncelog.Consistency) (oncelog.Stats, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	unique := uint64(len(f.records))
	var topics []oncelog.TopicStats
	for _, r := range f.records {
		if !slices.ContainsFunc(topics, func(t oncelog.TopicStats) bool { return t.Topic == r.Topic }) {
			topics = append(topics, oncelog.TopicStats{Topic: r.Topic, FirstID: f.removed + 1})
		}
	}
	return oncelog.Stats{
		Topics:   topics,
		Received: f.received, Unique: unique, Duplicates: f.received - unique, Retained: unique - f.removed, AppliedIndex: f.applied,
		Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(fmt.Append(nil, unique))),
	}, nil
}

func (f *fakeLog) Events(_ context.Context, q oncelog.Query, _ oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	f.mu.Lock()
	records, removed := slices.Clone(f.records[min(f.removed, uint64(len(f.records))):]), f.removed
	f.mu.Unlock()
	return func(yield func(oncelog.Record, error) bool) {
		if q.After > 0 && q.After < removed {
			yield(oncelog.Record{}, &oncelog.TrimmedError{From: q.After + 1, First: removed + 1})
			return
		}
		left := q.Limit
		for _, r := range records {
			if r.ID <= q.After || len(q.Topics) > 0 && !slices.Contains(q.Topics, r.Topic) {
				continue
			}
			if left--; !yield(r, nil) || left == 0 {
				return
			}
		}
	}
}

// faultyNode reads a correct log but changes the results.
type faultyNode struct {
	*fakeLog
	bendStats  func(*oncelog.Stats)
	bendEvents func([]oncelog.Record) []oncelog.Record
	failEvents error
	failStats  error
}

func (n *faultyNode) Stats(ctx context.Context, c oncelog.Consistency) (oncelog.Stats, error) {
	stats, err := n.fakeLog.Stats(ctx, c)
	if n.bendStats != nil {
		n.bendStats(&stats)
	}
	if n.failStats != nil {
		return oncelog.Stats{}, n.failStats
	}
	return stats, err
}

func (n *faultyNode) Events(ctx context.Context, q oncelog.Query, c oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	var records []oncelog.Record
	for r, err := range n.fakeLog.Events(ctx, q, c) {
		if err != nil {
			panic(err) // The underlying log never fails.
		}
		records = append(records, r)
	}
	if n.bendEvents != nil {
		records = n.bendEvents(records)
	}
	return func(yield func(oncelog.Record, error) bool) {
		for _, r := range records {
			if !yield(r, nil) {
				return
			}
		}
		if n.failEvents != nil {
			yield(oncelog.Record{}, n.failEvents)
		}
	}
}
