package raftfsm

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/raftfsm/internal/era"
)

// eraChangesAtOnce is about how many changes one plan has. Many deleted ranges in a memtable would slow down its readers.
const eraChangesAtOnce = 256

// EraPlan is the result of [FSM.PlanEras].
type EraPlan struct {
	// Operations has the changes that are due. The leader proposes them.
	Operations []Operation
	// Overdue has a sentence for each topic whose keys outlive its rule.
	Overdue []string
	// Delay is how long the most overdue keys have outlived their rule. A usual delay counts as 0.
	Delay time.Duration
}

// PlanEras finds the eras of keys to end or to drop. tick is the log's own time, and ago returns a time that is at
// least keep in the past. Once per topic, PlanEras may read all keys from before the rule, and reports its progress
// (see [store.OnProgress]).
func (f *FSM) PlanEras(
	ctx context.Context, tick uint64, ago func(keep time.Duration) (time.Time, error),
) (plan EraPlan, err error) {
	m := f.shown.Load()
	if !m.usesEras() {
		return plan, nil
	}
	ruleOf := m.keyRule()
	limits := make(map[time.Duration]time.Time)
	earliestHolds := sync.OnceValues(f.store.EarliestHolds)
	var changes []era.Change
	for _, t := range f.store.Eras() {
		rule := ruleOf(t.Name)
		keep := rule.KeepKeys
		if keep == 0 || rule.Resting {
			continue
		}
		if _, isKnown := limits[keep]; !isKnown {
			if limits[keep], err = ago(keep); err != nil {
				return EraPlan{}, err
			}
		}
		t.Tick = tick
		// Visiting all holds is only worth it before a drop.
		if slices.ContainsFunc(t.Plan(keep, limits[keep]), isDrop) {
			earliestIn, err := earliestHolds()
			if err != nil {
				return EraPlan{}, err
			}
			if timestamp, isOpen := earliestIn(t.Name); isOpen {
				t.EarliestHold = time.Unix(0, timestamp)
			}
		}
		plan.Delay = max(plan.Delay, t.Delay(keep))
		if reason := t.Overdue(keep, limits[keep]); reason != "" {
			plan.Overdue = append(plan.Overdue, fmt.Sprintf("in the topic %q, %s", t.Name, reason))
		}
		if len(changes) < eraChangesAtOnce {
			changes = append(changes, t.Plan(keep, limits[keep])...)
		}
	}
	for _, topic := range m.grantTopics {
		if m.rules.find(topic).KeepKeys > 0 {
			plan.Overdue = append(plan.Overdue, fmt.Sprintf(
				"the topic %q keeps its keys, because it has had a balance's grants; give it a rule without keep-keys", topic))
		}
	}
	plan.Operations, err = f.completeEraChanges(ctx, changes)
	return plan, err
}

func isDrop(c era.Change) bool { return c.Action == era.Drop }

// completeEraChanges does the surveys among the changes, and returns the operations for all of them.
func (f *FSM) completeEraChanges(ctx context.Context, changes []era.Change) (operations []Operation, err error) {
	for _, c := range changes {
		if c.Action == era.Survey {
			if c.Tally, err = f.store.SurveyFirstEra(ctx, c.Topic); err != nil {
				return nil, err
			}
		}
		operations = append(operations, newEraChange(c))
	}
	return operations, nil
}
