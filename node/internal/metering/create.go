package metering

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// CreateMeter creates a meter, unless the same one exists. It doesn't wait until the meter is ready.
func (s *Service) CreateMeter(ctx context.Context, m oncelog.Meter) (_ oncelog.MeterStatus, created bool, err error) {
	operation, err := s.planCreation(ctx, m)
	if err != nil {
		return oncelog.MeterStatus{}, false, err
	}
	result, err := s.Cluster.Propose(ctx, operation)
	if err != nil {
		return oncelog.MeterStatus{}, false, explainRejection(&m, err)
	}
	created = result == 1
	status, err := s.Meter(ctx, m.Name, oncelog.Linearizable)
	switch {
	case errors.Is(err, oncelog.ErrNotFound):
		return status, created, err
	case err != nil: // the error of the read would claim that nothing has changed
		return status, created, fmt.Errorf("%w: the meter exists, but it can't be read: %s", oncelog.ErrOutcomeUnknown, err.Error())
	case status.Failure != "": // clients wait for a meter by repeating its definition
		return status, created, fmt.Errorf("%w: %s", oncelog.ErrRefused, status.Failure)
	}
	// The meter may replace one whose removal hasn't returned, or never will. See maxStaleness. And a node
	// only checks grants once it knows their meter.
	if set := s.Store.MeterSet(); int(set.Last) > len(set.All) || m.IsBalance() && created {
		s.Cluster.AwaitMembers(ctx)
	}
	return status, created, nil
}

// planCreation checks a definition, and returns an operation for it that all members know.
func (s *Service) planCreation(ctx context.Context, m oncelog.Meter) (raftfsm.Operation, error) {
	definition, err := meter.Define(&m)
	if err != nil {
		return raftfsm.Operation{}, err
	}
	// A query with a doubtful condition only gets a warning. A meter would be wrong for its whole life.
	if doubts := query.Doubts(m.Aggregation()); len(doubts) > 0 {
		return raftfsm.Operation{}, meter.Invalid(doubts[0].Parameter, doubts[0].Value, doubts[0].Detail)
	}
	operation := raftfsm.NewCreateMeter(definition)
	if err := s.Cluster.Knows(ctx, operation.Kind()); err != nil {
		return raftfsm.Operation{}, err
	}
	if !m.IsBalance() {
		return operation, nil
	}
	definition, err = s.defineBalance(ctx, m)
	if err != nil {
		return raftfsm.Operation{}, err
	}
	return raftfsm.NewCreateMeter(definition), nil
}

// defineBalance encodes a valid balance, with statements if the cluster allows that.
func (s *Service) defineBalance(ctx context.Context, m oncelog.Meter) ([]byte, error) {
	if err := s.Cluster.CatchUp(ctx); err != nil {
		return nil, fmt.Errorf("%w: a balance can only be created with a majority: %s", oncelog.ErrNotApplied, err.Error())
	}
	existing := find(s.Store.Meters(), m.Name)
	if m.After != nil {
		if last := s.Store.LastID(); *m.After > last {
			return nil, meter.Invalid("after", strconv.FormatUint(*m.After, 10), fmt.Sprintf("the log ends at position %d", last))
		}
		// The state machine only compares definitions, and the existing one may have begun there without saying so.
		if existing != nil && existing.Statements && existing.CountsAfter() == *m.After {
			m.After = existing.After
		}
		return meter.DefineWithStatements(&m)
	}
	// A service that only repeats its definition must not add an entry that prevents a downgrade.
	if existing != nil && !existing.Statements {
		return meter.Define(&m)
	}
	switch err := s.Cluster.Knows(ctx, raftfsm.KindStatements); {
	case errors.Is(err, oncelog.ErrNotReady):
		return meter.Define(&m)
	case err != nil:
		return nil, err
	}
	return meter.DefineWithStatements(&m)
}

// explainRejection adds the remedy if the state machine has rejected a definition.
func explainRejection(m *oncelog.Meter, err error) error {
	const rebuild = `or set "after" (--after) to build the balance from the stored events after that position`
	switch {
	case errors.Is(err, raftfsm.ErrMeterFixed):
		return fmt.Errorf("%w: the meter %s has another definition; choose a new name, or remove the meter first",
			oncelog.ErrFixed, m.Name)
	case errors.Is(err, raftfsm.ErrGrantsTaken):
		return fmt.Errorf("%w: another meter gets its grants from the topic %q; choose a new topic, %s",
			oncelog.ErrRefused, m.Grants, rebuild)
	case errors.Is(err, raftfsm.ErrGrantsStored):
		return fmt.Errorf("%w: the topic %q has already had events, which a new balance wouldn't count; "+
			"choose a new topic for its grants, %s", oncelog.ErrRefused, m.Grants, rebuild)
	case errors.Is(err, raftfsm.ErrTooManyMeters):
		fault := oncelog.FieldError{Detail: err.Error() + "; remove one first"}
		return &oncelog.ValidationError{Fields: []oncelog.FieldError{fault}, What: "meter"}
	}
	return err
}
