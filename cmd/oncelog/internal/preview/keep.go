package preview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// KeepPlan is what a meter's new keep would do. It's a loss if it's shorter, even if it removes nothing yet.
type KeepPlan struct {
	Plan
	// Duration is the new keep, or 0 for forever.
	Duration time.Duration
	// Windows would be removed now, with the totals of Events, unless counting has failed with Err.
	Windows, Events uint64
	Err             error
}

// Keep plans a meter's new keep. It only returns an error if that is invalid.
func Keep(ctx context.Context, log *client.Client, m *oncelog.MeterStatus, keep string) (p KeepPlan, err error) {
	compiled, err := Compile(&m.Meter)
	if err != nil {
		return p, err
	}
	p.Duration, err = compiled.ParseKeep(keep)
	if err != nil || p.Duration == 0 {
		return p, err
	}
	current, _ := query.ParseDuration(m.Keep) // "" gives 0
	// While a restore has paused the meter, it keeps all rows.
	p.Loss = m.Paused || IsTighter(current, p.Duration)
	p.Err = p.countExpiring(ctx, log, m, compiled)
	return p, nil
}

// Compile returns how a meter reads events and divides time, or a [*query.Error].
func Compile(m *oncelog.Meter) (*query.MeterPlan, error) {
	zone, err := query.LoadZone(m.Zone)
	if err != nil {
		return nil, err
	}
	return query.NewMeterPlan(m, zone)
}

// countExpiring goes by this machine's clock. After a shutdown, the cluster removes the same windows later.
func (p *KeepPlan) countExpiring(ctx context.Context, log *client.Client, m *oncelog.MeterStatus, compiled *query.MeterPlan) error {
	if !m.Ready {
		return errors.New(cmp.Or(m.Failure, "the meter "+m.Name+" is still counting earlier events; try again later"))
	}
	ctx, cancel := context.WithTimeout(ctx, cli.MaxCounting)
	defer cancel()
	totals, err := log.MeterTotals(ctx, m.Name, oncelog.MeterQuery{Ungrouped: true, Partial: true}, oncelog.Linearizable)
	horizon := time.Now().Add(-p.Duration)
	for _, row := range totals.Rows {
		if !compiled.WindowEnd(row.Window).After(horizon) {
			p.Windows++
			p.Events += row.Count
		}
	}
	return err
}

// Effect describes what happens to the meter's rows, as in "removes no windows now".
func (p KeepPlan) Effect() string {
	switch {
	case p.Err != nil:
		return fmt.Sprintf("may remove windows now, but counting them has failed (%v)", p.Err)
	case p.Windows == 0:
		return "removes no windows now"
	}
	return fmt.Sprintf("would permanently remove up to %s with the totals of %s",
		english.Count(p.Windows, "window"), english.Count(p.Events, "event"))
}
