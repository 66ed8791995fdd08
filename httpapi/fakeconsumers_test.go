package httpapi_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// fakeConsumers are the consumers of a fakeLog. Each has a single lane, and therefore one claim at
// a time.
type fakeConsumers struct {
	all    map[string]*fakeConsumer
	claims uint64
	// err replaces the result of each call. waits gets a value when a claim starts to wait.
	err   error
	waits chan struct{}
}

type fakeConsumer struct {
	oncelog.Consumer
	dead []oncelog.DeadLetter
}

func (l *fakeLog) find(name string) (*fakeConsumer, error) {
	if l.durable.err != nil {
		return nil, l.durable.err
	}
	c := l.durable.all[name]
	if c == nil {
		return nil, fmt.Errorf("%w: there is no consumer %q", oncelog.ErrNotFound, name)
	}
	return c, nil
}

func (l *fakeLog) ConsumerSettings(_ context.Context, name string) (oncelog.ConsumerSettings, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, err := l.find(name)
	if err != nil {
		return oncelog.ConsumerSettings{}, err
	}
	return c.ConsumerSettings, nil
}

func (l *fakeLog) PutConsumer(_ context.Context, name string, s oncelog.ConsumerSettings) (oncelog.Consumer, bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.durable.err != nil {
		return oncelog.Consumer{}, false, l.durable.err
	}
	c, known := l.durable.all[name]
	if !known {
		newest := uint64(len(l.records))
		if s.After != oncelog.Newest && s.After > newest {
			return oncelog.Consumer{}, false, &oncelog.CursorAheadError{Last: newest, Log: "c"}
		}
		c = &fakeConsumer{Consumer: oncelog.Consumer{Name: name, Done: min(s.After, newest), ConsumerSettings: oncelog.ConsumerSettings{
			Key: cmp.Or(s.Key, oncelog.DefaultConsumerKey), Lanes: cmp.Or(s.Lanes, oncelog.DefaultLanes),
			Lease: oncelog.DefaultLease, MaxAttempts: oncelog.DefaultAttempts,
		}}}
		if l.durable.all == nil {
			l.durable.all = make(map[string]*fakeConsumer)
		}
		l.durable.all[name] = c
	}
	if s.Lanes > 0 && s.Lanes != c.Lanes {
		return oncelog.Consumer{}, false, fmt.Errorf("%w: the consumer has %d lanes", oncelog.ErrFixed, c.Lanes)
	}
	if s.Topics != nil {
		c.Topics = s.Topics
	}
	if s.Where != nil {
		c.Where = s.Where
	}
	c.Source, c.Lease, c.MaxAttempts = cmp.Or(s.Source, c.Source), cmp.Or(s.Lease, c.Lease), cmp.Or(s.MaxAttempts, c.MaxAttempts)
	return c.Consumer, !known, nil
}

func (l *fakeLog) DefineConsumer(ctx context.Context, name string, s oncelog.ConsumerSettings) (oncelog.Consumer, bool, error) {
	return l.PutConsumer(ctx, name, s)
}

func (l *fakeLog) Consumers(context.Context) (all []oncelog.Consumer, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(l.durable.all)) {
		all = append(all, l.durable.all[name].Consumer)
	}
	return all, l.durable.err
}

func (l *fakeLog) Consumer(_ context.Context, name string) (oncelog.Consumer, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, err := l.find(name)
	if err != nil {
		return oncelog.Consumer{}, err
	}
	return c.Consumer, nil
}

func (l *fakeLog) RemoveConsumer(_ context.Context, name string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := l.find(name)
	delete(l.durable.all, name)
	return err
}

// Claim gives a worker the events that match, even while another worker has them.
func (l *fakeLog) Claim(ctx context.Context, name string, r wire.ClaimRequest) (wire.Claimed, error) {
	if r.Ack != nil {
		if _, err := l.Ack(ctx, name, *r.Ack); err != nil {
			return wire.Claimed{}, err
		}
	}
	waiting, cancel := context.WithTimeout(ctx, r.Wait)
	defer cancel()
	for {
		seen := l.count()
		got, err := l.take(name, &r)
		if err != nil || got.Claim > 0 || waiting.Err() != nil {
			return got, cmp.Or(err, ctx.Err())
		}
		if l.durable.waits != nil {
			l.durable.waits <- struct{}{}
		}
		if _, err := l.Await(waiting, oncelog.Query{}, seen); err != nil {
			return got, err
		}
	}
}

func (l *fakeLog) count() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return uint64(len(l.records))
}

func (l *fakeLog) take(name string, r *wire.ClaimRequest) (got wire.Claimed, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, err := l.find(name)
	if err != nil {
		return got, err
	}
	if c.Done < l.removed {
		return got, &oncelog.TrimmedError{From: c.Done + 1, First: l.removed + 1}
	}
	for _, record := range l.records[c.Done:] {
		if (c.Topics == nil || c.Topics.Match(record.Topic)) && len(got.Events) < cmp.Or(r.Limit, oncelog.DefaultClaimEvents) {
			got.Events = append(got.Events, oncelog.Delivery{Record: record, Attempt: 1, Claim: l.durable.claims + 1})
			got.Through = record.ID
		}
	}
	if len(got.Events) == 0 {
		return got, nil
	}
	l.durable.claims++
	got.Claim, got.Lease = l.durable.claims, c.Lease
	c.Claims = []oncelog.ConsumerClaim{{Claim: got.Claim, Member: r.Member, Lanes: []int{0}, Through: got.Through, Left: c.Lease}}
	return got, nil
}

func (l *fakeLog) Ack(_ context.Context, name string, a wire.Ack) (wire.Acked, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, err := l.find(name)
	if err != nil {
		return wire.Acked{}, err
	}
	if len(c.Claims) == 0 || c.Claims[0].Claim != a.Claim {
		return wire.Acked{}, oncelog.ErrClaimLost
	}
	c.Done = max(c.Done, a.Through)
	for _, f := range a.Failed {
		if f.GiveUp {
			c.dead = append(c.dead, oncelog.DeadLetter{Record: l.records[f.ID-1], Attempts: 1, Reason: f.Reason, GivenUpAt: time.Unix(1766126176, 0)})
			c.Done, c.Dead = max(c.Done, f.ID), len(c.dead)
		}
	}
	left := int(c.Claims[0].Through - min(c.Done, c.Claims[0].Through))
	if left == 0 || a.Release {
		c.Claims, left = nil, 0
	}
	return wire.Acked{Claim: a.Claim, Left: left, Lease: c.Lease}, nil
}

func (l *fakeLog) SeekConsumer(_ context.Context, name string, after uint64) (oncelog.Consumer, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, err := l.find(name)
	if err != nil {
		return oncelog.Consumer{}, err
	}
	newest := uint64(len(l.records))
	if after != math.MaxUint64 && after > newest {
		return oncelog.Consumer{}, &oncelog.CursorAheadError{Last: newest, Log: "c"}
	}
	c.Done, c.Claims = min(after, newest), nil
	return c.Consumer, nil
}

func (l *fakeLog) DeadLetters(_ context.Context, name string, after uint64, limit int) ([]oncelog.DeadLetter, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, err := l.find(name)
	if err != nil {
		return nil, err
	}
	dead := slices.DeleteFunc(slices.Clone(c.dead), func(d oncelog.DeadLetter) bool { return d.ID <= after })
	return dead[:min(limit, len(dead))], nil
}

func (l *fakeLog) PauseConsumer(_ context.Context, name string, isPaused bool) (oncelog.Consumer, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, err := l.find(name)
	if err != nil {
		return oncelog.Consumer{}, err
	}
	c.PausedAt = time.Time{}
	if isPaused {
		c.PausedAt = time.Unix(1_800_000_000, 0)
	}
	return c.Consumer, nil
}

func (l *fakeLog) RetryDeadLetters(_ context.Context, name string, ids []uint64) (oncelog.Retried, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, err := l.find(name)
	if err != nil {
		return oncelog.Retried{}, err
	}
	left := slices.DeleteFunc(slices.Clone(c.dead), func(d oncelog.DeadLetter) bool { return len(ids) == 0 || slices.Contains(ids, d.ID) })
	retried := len(c.dead) - len(left)
	c.dead, c.Dead = left, len(left)
	return oncelog.Retried{Count: uint64(retried)}, nil
}

func (l *fakeLog) RemoveDeadLetters(ctx context.Context, name string) (uint64, error) {
	all, err := l.RetryDeadLetters(ctx, name, nil)
	return all.Count, err
}

func (l *fakeLog) Job(_ context.Context, name string, id uint64) (oncelog.Job, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := l.find(name)
	return oncelog.Job{ID: id, State: oncelog.JobWaiting}, err
}

func (l *fakeLog) RemoveDeadLetter(_ context.Context, name string, id uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, err := l.find(name)
	if err != nil {
		return err
	}
	left := slices.DeleteFunc(slices.Clone(c.dead), func(d oncelog.DeadLetter) bool { return d.ID == id })
	if len(left) == len(c.dead) {
		return oncelog.ErrNotFound
	}
	c.dead, c.Dead = left, len(left)
	return nil
}
