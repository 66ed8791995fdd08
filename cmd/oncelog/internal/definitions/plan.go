package definitions

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
)

// Action is what a step does with its object.
type Action string

// Only the first two actions change a cluster.
const (
	Create Action = "create"
	Change Action = "change"
	// Wait is for an existing meter that is still counting.
	Wait Action = "wait"
	// Leave is for an object, or a setting of a meter or a consumer, that the file doesn't list.
	Leave Action = "leave"
)

// Step is one line of a plan.
type Step struct {
	Action Action `json:"action"`
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	Detail string `json:"detail"`
	// Loss means that the step can remove, skip or reject data, now or later.
	Loss bool `json:"loss"`

	// sets is what the step sends, as one of the types in [Step.send], or nil.
	sets any
	// isLate means that the step waits until the meters have counted.
	isLate bool
}

// Plan lists the steps from a cluster's definitions to a file's, in order.
type Plan struct {
	Steps []Step `json:"steps"`
	// Problems prevent all steps, and Warnings prevent none.
	Problems Problems `json:"problems"`
	Warnings Problems `json:"warnings"`
	// CountsDifferently means that a meter keeps conditions or aliases that the file omits.
	CountsDifferently bool `json:"-"`

	file  *File
	state *state
}

// NewPlan compares a file with a cluster, and tries the changes on the stored events. It changes nothing.
func NewPlan(ctx context.Context, log *client.Client, f *File) (*Plan, error) {
	s, err := readState(ctx, log)
	if err != nil {
		return nil, err
	}
	p := compare(f, s)
	cluster := &preview.Cluster{Log: log, Stats: s.stats, Rules: s.rules, Meters: p.plannedMeters()}
	if err := p.trySchemas(ctx, log); err != nil {
		return nil, err
	}
	for _, m := range f.meters {
		if err := p.tryMeter(ctx, cluster, m); err != nil {
			return nil, err
		}
		p.tryKeep(ctx, log, m)
	}
	p.tryRules(ctx, cluster)
	p.Problems.sort()
	return p, nil
}

// compare decides on the steps. It only depends on its arguments.
func compare(f *File, s *state) *Plan {
	p := &Plan{Steps: []Step{}, Problems: Problems{}, Warnings: Problems{}, file: f, state: s}
	for _, schema := range mostSpecificFirst(f.schemas) {
		p.planSchema(schema)
	}
	p.planMeters()
	for _, c := range f.consumers {
		p.planConsumer(c)
	}
	p.planThresholds()
	for _, m := range f.meters {
		p.planChange(m)
		p.planKeep(m)
	}
	for _, r := range mostSpecificFirst(f.rules) {
		p.planRule(r)
	}
	p.planDelays()
	takeStock(p, kindSchema, oncelog.MaxSchemas, f.schemas, s.schemas, func(s oncelog.Schema) string { return s.Topic })
	takeStock(p, kindMeter, oncelog.MaxMeters, f.meters, s.meters, func(m oncelog.MeterStatus) string { return m.Name })
	takeStock(p, kindConsumer, oncelog.MaxConsumers, f.consumers, s.consumers, func(c oncelog.Consumer) string { return c.Name })
	takeStock(p, kindRule, maxRules, f.rules, s.rules, ruleName)
	p.listOmitted()
	p.listOmittedSettings()
	p.Problems.sort()
	return p
}

// mostSpecificFirst sorts schemas or rules by precedence: names, and then prefixes from the longest to
// the shortest. If logs.* were set before logs.audit, it would briefly apply to that topic, and could remove its events.
func mostSpecificFirst[T any](all []listed[T]) []listed[T] {
	rank := func(name string) int {
		if strings.HasSuffix(name, "*") {
			return len(name)
		}
		return math.MaxInt
	}
	return slices.SortedStableFunc(slices.Values(all), func(a, b listed[T]) int {
		return cmp.Compare(rank(b.name), rank(a.name))
	})
}

// takeStock lists the objects of one kind that only the cluster has, and checks that the new ones fit next to them.
func takeStock[T, E any](p *Plan, kind string, limit int, wanted []listed[T], existing []E, nameOf func(E) string) {
	names := cli.NamesOf(existing, nameOf)
	for _, name := range names {
		if !slices.ContainsFunc(wanted, func(l listed[T]) bool { return l.name == name }) {
			p.Steps = append(p.Steps, Step{Action: Leave, Kind: kind, Name: name, Detail: "not in the file"})
		}
	}
	added := slices.DeleteFunc(slices.Clone(wanted), func(l listed[T]) bool { return slices.Contains(names, l.name) })
	if fitting := max(0, limit-len(names)); len(added) > fitting {
		p.refuse(added[fitting].table, "", "a cluster can have %d, and this one would have %d; remove some first",
			limit, len(names)+len(added))
	}
}

func (p *Plan) add(t table, s Step) {
	s.Kind, s.Name = t.kind, t.name
	p.Steps = append(p.Steps, s)
}

func (p *Plan) refuse(t table, key, format string, args ...any) {
	p.Problems = append(p.Problems, t.problem(key, format, args...))
}

func (p *Plan) warn(t table, key, format string, args ...any) {
	p.Warnings = append(p.Warnings, t.problem(key, format, args...))
}

func (p *Plan) addWarnings(t table, warnings []preview.Warning) {
	for _, w := range warnings {
		if w.Unprotected != "" {
			w.Detail += "; prevent its removal with protect = true"
		}
		p.warn(t, KeyOf("/"+w.Key), "%s", w.Warning)
	}
}

// stepOf returns the step that sends a T for an object, or nil.
func stepOf[T any](p *Plan, name string) *Step {
	return find(p.Steps, func(s Step) bool {
		_, ok := s.sets.(T)
		return ok && s.Name == name
	})
}

func (p *Plan) needAdmin(t table, key string) {
	if !p.state.may(access.Admin) {
		p.refuse(t, key, "this change needs the right admin; apply the file once with an admin's token")
	}
}

// needNoPause refuses a rule or a keep after a restore. Setting a paused one would end its pause, and a new rule would
// take topics away from a paused one.
func (p *Plan) needNoPause(t table, key string) {
	if p.state.isPaused() {
		p.refuse(t, key, `a restore has paused retention; check and correct it with "oncelog retention", `+
			`and run "oncelog retention confirm" first`)
	}
}

func (p *Plan) needPosition(t table, after uint64, remedy string) {
	if last := p.state.stats.Unique; after > last {
		p.refuse(t, "after", "after is beyond this log's last position, %d; %s", last, remedy)
	}
}

// asSet returns a list whose order doesn't matter in a form that can be compared.
func asSet(texts []string) []string { return slices.Compact(slices.Sorted(slices.Values(texts))) }

func (p *Plan) count(matches func(Step) bool) (n int) {
	for _, s := range p.Steps {
		if matches(s) {
			n++
		}
	}
	return n
}

// Changes returns how many steps change the cluster.
func (p *Plan) Changes() int { return p.count(func(s Step) bool { return s.sets != nil }) }

// HasUnlisted reports whether the cluster has anything that the file doesn't list.
func (p *Plan) HasUnlisted() bool { return p.count(func(s Step) bool { return s.Action == Leave }) > 0 }

// Differs reports whether the cluster differs from the file, even in a way that no step can change.
func (p *Plan) Differs() bool { return p.Changes() > 0 || len(p.Problems) > 0 }

// Check returns an error if the plan must not be applied.
func (p *Plan) Check(allowLoss bool) error {
	switch losses := p.count(func(s Step) bool { return s.Loss }); {
	case len(p.Problems) > 0:
		return p.Problems
	case allowLoss || losses == 0:
		return nil
	default:
		return fmt.Errorf("--allow-loss is needed for %s", english.Count(losses, "change"))
	}
}
