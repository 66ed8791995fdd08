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
	if existing := s.findRepeated(ctx, &m); existing != nil {
		s.awaitIfReplacing(ctx)
		return s.status(ctx, existing), false, nil
	}
	planned, _, err := s.planCreation(ctx, m)
	if err != nil {
		return oncelog.MeterStatus{}, false, err
	}
	result, err := s.Cluster.Propose(ctx, raftfsm.NewCreateMeter(planned.Definition))
	if err != nil {
		return oncelog.MeterStatus{}, false, s.explainRejection(ctx, &planned.Meter, err)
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
	if m.IsBalance() && created { // a node only checks grants once it knows their meter
		s.awaitAllNodes(ctx)
	} else {
		s.awaitIfReplacing(ctx)
	}
	return status, created, nil
}

// checkFits returns an error if this node can tell that a meter would be rejected or couldn't be built. Even a rejected
// entry stays in the Raft log and the backups.
func (s *Service) checkFits(m *meter.Meter) error {
	// The meters are read last. If another request has just created this meter, its grants must not cause a rejection.
	hadGrants := s.Store.HasTopic(m.Grants)
	_, lastRemoved := s.Store.RemovedFrom(m.AllTopics())
	meters := s.Store.MeterSet()
	// This comes first, because the remedies for the other errors wouldn't help.
	if meters.Named(m.Name) == nil && !s.Store.KeyHorizon(m.Grants).IsZero() {
		return raftfsm.ErrGrantsExpired
	}
	if err := raftfsm.CheckNewMeter(m, meters, hadGrants); err != nil {
		return err
	}
	if meters.Named(m.Name) == nil && m.After != nil && lastRemoved > *m.After {
		return fmt.Errorf("%w: %s", oncelog.ErrRefused, m.WhyNotBuilt(*m.After))
	}
	return nil
}

// awaitIfReplacing waits for all nodes if a meter may replace one whose removal hasn't returned, or never will. See
// maxStaleness.
func (s *Service) awaitIfReplacing(ctx context.Context) {
	if set := s.Store.MeterSet(); int(set.Last) > len(set.All) {
		s.awaitAllNodes(ctx)
	}
}

// planCreation catches up with the log, makes all checks of a definition, and returns the meter to propose.
func (s *Service) planCreation(ctx context.Context, written oncelog.Meter) (_ *meter.Meter, warnings []oncelog.Warning, _ error) {
	m := query.Unquoted(written)
	definition, err := meter.Define(&m)
	if err != nil {
		return nil, nil, err
	}
	if err := checkNewDoubts(nil, &written); err != nil {
		return nil, nil, err
	}
	if err := s.Cluster.CatchUp(ctx); err != nil {
		return nil, nil, fmt.Errorf("%w: a meter can only be created with a majority: %s", oncelog.ErrNotApplied, err.Error())
	}
	planned, err := s.complete(ctx, m, definition)
	if err != nil {
		return nil, nil, err
	}
	if err := s.checkFits(planned); err != nil {
		return nil, nil, s.explainRejection(ctx, &m, err)
	}
	// A service repeats its definition at each start, whatever has happened to the events.
	if find(s.Store.Meters(), m.Name) != nil {
		return planned, nil, nil
	}
	if mistake, ok := errors.AsType[*query.Error](query.CheckWindow(&m)); ok {
		return nil, nil, meter.Invalid(mistake.Parameter, mistake.Value, mistake.Detail)
	}
	warnings, err = s.checkNewFields(ctx, nil, &written)
	if err != nil {
		return nil, nil, err
	}
	aboutRefunds, err := s.checkRefunds(ctx, planned)
	return planned, append(warnings, aboutRefunds...), err
}

// complete adds what the node decides to a valid definition.
func (s *Service) complete(ctx context.Context, m oncelog.Meter, definition []byte) (_ *meter.Meter, err error) {
	if m.IsBalance() {
		definition, err = s.defineBalance(m)
	} else {
		definition, err = s.definePlain(ctx, m, definition)
	}
	if err != nil {
		return nil, err
	}
	return meter.Decode(0, definition)
}

// checkNewDoubts rejects the first doubt that a meter gains. What an earlier version has accepted must not block a change of
// something else. from is nil for a new meter.
func checkNewDoubts(from, to *oncelog.Meter) error {
	doubts := query.MeterDoubts(to)
	if from != nil {
		doubts = without(doubts, query.MeterDoubts(from))
	}
	if len(doubts) > 0 {
		return meter.Invalid(doubts[0].Parameter, doubts[0].Value, doubts[0].Detail)
	}
	return nil
}

// checkNewFields rejects a field that is probably misspelled, because a meter would be wrong for its whole life. from is nil
// for a new meter.
func (s *Service) checkNewFields(ctx context.Context, from, to *oncelog.Meter) ([]oncelog.Warning, error) {
	warnings, err := s.Runner.Review(ctx, query.NewFieldsOf(from, to), nil, query.ForTotal)
	if mistake, ok := errors.AsType[*query.Error](err); ok {
		return nil, meter.Invalid(query.ParameterOf(to, mistake), mistake.Value, mistake.Detail)
	}
	return warnings, err
}

func hasKeep(m *oncelog.Meter) bool { return m.Keep != "" && m.Keep != oncelog.KeepForever }

// findRepeated returns the existing meter if a definition with a keep only repeats it. A service sends that at each
// start. It changes nothing, so it needs neither an entry nor the clocks of the other nodes.
func (s *Service) findRepeated(ctx context.Context, m *oncelog.Meter) *meter.State {
	if !hasKeep(m) {
		return nil
	}
	// After an error, the attempt to create the meter reports it.
	definition, err := meter.Define(new(query.Unquoted(*m)))
	if err != nil {
		return nil
	}
	wanted, _ := meter.Decode(0, definition) // Define has checked it
	existing, err := s.meter(ctx, m.Name, oncelog.Linearizable)
	if err != nil || !existing.CountsLike(wanted) {
		return nil
	}
	return existing
}

// definePlain adds the times to the valid definition of a meter without grants.
func (s *Service) definePlain(ctx context.Context, m oncelog.Meter, definition []byte) (_ []byte, err error) {
	if hasKeep(&m) {
		definition, err = s.defineWithHorizon(ctx, m, definition)
		if err != nil {
			return nil, err
		}
	}
	return meter.WithCreation(definition, s.AgreedTime())
}

// defineWithHorizon encodes a valid definition again, so that the meter doesn't count what it would remove.
func (s *Service) defineWithHorizon(ctx context.Context, m oncelog.Meter, definition []byte) ([]byte, error) {
	defined, err := meter.Decode(0, definition)
	if err != nil {
		return nil, err
	}
	horizon, _, err := s.horizonFor(ctx, defined.FirstRetention.Keep)
	if err != nil {
		return nil, err
	}
	return meter.DefineWithHorizon(&m, horizon)
}

// defineBalance encodes a valid balance, with statements unless it already exists without them.
func (s *Service) defineBalance(m oncelog.Meter) ([]byte, error) {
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
	// Repeating the definition of a balance without statements must not change its rules.
	if existing != nil && !existing.Statements {
		return meter.Define(&m)
	}
	return meter.DefineWithStatements(&m)
}

// explainRejection adds the remedy if the state machine has rejected a definition.
func (s *Service) explainRejection(ctx context.Context, m *oncelog.Meter, err error) error {
	const rebuild = `or set "after" (--after) to build the balance from the stored events after that position`
	switch {
	case errors.Is(err, raftfsm.ErrMeterFixed):
		return s.explainFixed(ctx, m)
	case errors.Is(err, raftfsm.ErrGrantsTaken):
		return fmt.Errorf("%w: another meter gets its grants from the topic %q; choose a new topic, %s",
			oncelog.ErrRefused, m.Grants, rebuild)
	case errors.Is(err, raftfsm.ErrGrantsStored):
		return fmt.Errorf("%w: the topic %q has already had events, which a new balance wouldn't count; "+
			"choose a new topic for its grants, %s", oncelog.ErrRefused, m.Grants, rebuild)
	case errors.Is(err, raftfsm.ErrNoticesAsGrants):
		return fmt.Errorf("%w: a meter stores its notices in the topic %q; choose a new topic for the grants",
			oncelog.ErrRefused, m.Grants)
	case errors.Is(err, raftfsm.ErrGrantsExpired):
		return fmt.Errorf("%w: keys of the topic %q have expired, so a repeated grant could count twice; "+
			"choose a new topic for the grants", oncelog.ErrRefused, m.Grants)
	case errors.Is(err, raftfsm.ErrTooManyMeters):
		fault := oncelog.FieldError{Detail: "is one too many, because " + err.Error() + "; remove one first"}
		return &oncelog.ValidationError{Fields: []oncelog.FieldError{fault}, What: "meter"}
	}
	return err
}
