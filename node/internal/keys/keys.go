// Package keys is a node's part of keys that expire. It lets the leader end and drop eras, and checks the timestamps of
// the events that this node receives.
//
// It decides nothing about a duplicate: the state machine does that, with the rules of package era.
package keys

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/internal/leaderclock"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// interval is how often the leader looks for eras to end or to drop, and reports the progress of a survey.
const interval = 5 * time.Second

// Service lets the keys of a cluster expire. Its methods may be called from any goroutine.
type Service struct {
	Cluster part.Cluster
	FSM     *raftfsm.FSM
	Store   *store.Store
	Logger  *slog.Logger
	// Clock knows the nodes' times, and CompareClocks updates it.
	Clock         *leaderclock.Clock
	CompareClocks func(context.Context)
	// Tick returns the log's own time in milliseconds, if the node leads.
	Tick func() (tick uint64, leads bool)
	// Ago returns a time that is at least keep in the past, even if a clock has just jumped.
	Ago func(ctx context.Context, keep time.Duration) (time.Time, error)

	// plan is the last plan while this node leads, or nil.
	plan atomic.Pointer[raftfsm.EraPlan]
}

// Run calls Work regularly, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for sleep.For(ctx, interval) {
		if err := s.Work(ctx); err != nil && ctx.Err() == nil {
			s.Logger.Warn("old keys could not be dropped; retrying", "error", err)
		}
	}
}

// Work proposes the changes of eras that are due, if this node leads.
func (s *Service) Work(ctx context.Context) error {
	tick, leads := s.Tick()
	if !leads {
		s.plan.Store(nil)
		return nil
	}
	ago := func(keep time.Duration) (time.Time, error) { return s.Ago(ctx, keep) }
	plan, err := s.FSM.PlanEras(s.withProgress(ctx), tick, ago)
	if err != nil {
		return err
	}
	s.plan.Store(&plan)
	if len(plan.Operations) == 0 {
		return nil
	}
	_, err = s.Cluster.Propose(ctx, plan.Operations...)
	return err
}

// withProgress returns a context that logs the progress of a long survey.
func (s *Service) withProgress(ctx context.Context) context.Context {
	reported := time.Now()
	return store.OnProgress(ctx, func(step string, done, total uint64) {
		if time.Since(reported) >= interval {
			reported = time.Now()
			s.Logger.Info("preparing a topic's earlier keys to expire", "step", step, "done", done, "of", total)
		}
	})
}

// Warning returns [oncelog.Vitals.KeyWarning].
func (s *Service) Warning() string {
	plan := s.plan.Load()
	if plan == nil || len(plan.Overdue) == 0 {
		return ""
	}
	first, others := plan.Overdue[0], len(plan.Overdue)-1
	if others == 0 {
		return first
	}
	return fmt.Sprintf("%s (keys are also overdue in %s)", first, english.Count(others, "other topic"))
}

// Delay returns [raftfsm.EraPlan.Delay] if this node leads, or else 0.
func (s *Service) Delay() time.Duration {
	if plan := s.plan.Load(); plan != nil {
		return plan.Delay
	}
	return 0
}
