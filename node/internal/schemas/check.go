package schemas

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/schema"
)

// detailedFaults is how many faults a request can have before each further event gets only one.
const detailedFaults = 10_000

// Check returns an [*oncelog.ValidationError] if new events don't match their schemas. Its pointers
// begin with the index of the event. It names every such event, so that a stream can publish the
// others with one more call.
//
// An event whose key is already stored passes, because the log only counts it as a duplicate. If
// there is no majority to confirm that a key is new, or ctx ends, the error is an
// [oncelog.ErrNotApplied].
func (r *Registry) Check(ctx context.Context, events []oncelog.Event) error {
	if r.Incomplete.Load() {
		if err := r.Cluster.CatchUp(ctx); err != nil {
			return fmt.Errorf("%w: this node is new, and hasn't caught up yet: %s", oncelog.ErrNotApplied, err.Error())
		}
		r.Incomplete.Store(false)
	}
	return r.check(ctx, events, false)
}

// check checks events against the current schemas. It catches up at the first mismatch, unless
// caughtUp is set.
func (r *Registry) check(ctx context.Context, events []oncelog.Event, caughtUp bool) error {
	s := r.current.Load()
	if s == nil {
		return nil
	}
	budget := s.budget(events)
	var all []oncelog.FieldError
	for i := range events {
		faults, err := s.check(ctx, &events[i], budget)
		if err != nil {
			return err
		}
		if faults == nil {
			continue
		}
		if !caughtUp {
			if err := r.Cluster.CatchUp(ctx); err != nil {
				return fmt.Errorf("%w: an event doesn't match its schema, "+
					"and only a majority knows whether it's a retry: %s", oncelog.ErrNotApplied, err.Error())
			}
			caughtUp = true
			if r.current.Load() != s {
				return r.check(ctx, events, true) // this node was behind, and the event may match the new schema
			}
		}
		switch _, stored, err := r.Store.ConfirmRetry(&events[i]); {
		case err != nil:
			return err
		case stored:
			continue
		case len(all) >= detailedFaults:
			faults = faults[:1]
		}
		for _, f := range faults {
			all = append(all, oncelog.FieldError{Pointer: fmt.Sprintf("/%d%s", i, f.Pointer), Detail: f.Detail})
		}
	}
	if all == nil {
		return nil
	}
	return &oncelog.ValidationError{Fields: all, Check: oncelog.FailedSchema}
}

// budget returns the budget for those events of a request that have a schema.
func (s *set) budget(events []oncelog.Event) schema.Budget {
	payloads, bytes := 0, 0
	for i := range events {
		if s.table.Find(events[i].Topic) != nil {
			payloads++
			bytes += len(events[i].Payload)
		}
	}
	return schema.NewBudget(payloads, bytes)
}

// check returns the faults of one event.
func (s *set) check(ctx context.Context, e *oncelog.Event, b schema.Budget) ([]oncelog.FieldError, error) {
	found := s.table.Find(e.Topic)
	if found == nil {
		return nil, nil
	}
	compiled, err := found.compiled()
	if err != nil {
		// Another version accepted the schema. The event isn't at fault, so don't wrap the ErrInvalid.
		return nil, fmt.Errorf("%w: this node can't use the schema of the topic %q; set it again: %s",
			oncelog.ErrNotApplied, e.Topic, err.Error())
	}
	faults, err := compiled.Check(ctx, e.Payload, b)
	if err != nil {
		return nil, fmt.Errorf("%w: the events couldn't be checked against their schemas in time: %w",
			oncelog.ErrNotApplied, err)
	}
	return faults, nil
}
