package definitions

import (
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
)

// Apply takes the steps, unless [Plan.Check] objects, and reports long waits on the console. After an error, some of
// the steps may have been taken, including the failed step.
func (p *Plan) Apply(ctx context.Context, c *console.Console, log *client.Client, allowLoss bool) error {
	if err := p.Check(allowLoss); err != nil {
		return err
	}
	early, late := p.phases()
	if err := take(ctx, c, log, early); err != nil {
		return err
	}
	if err := awaitMeters(ctx, c, log, early); err != nil || len(late) == 0 {
		return err
	}
	// Counting can take hours. If someone has lengthened a rule or restored the log since, a harmless step is now a loss.
	now, err := readState(ctx, log)
	if err != nil {
		return err
	}
	rest := compare(p.file, now)
	if err := rest.Check(allowLoss); err != nil {
		return fmt.Errorf("the cluster has changed in the meantime: %w", err)
	}
	_, late = rest.phases()
	return take(ctx, c, log, late)
}

// phases returns the steps before and after the wait for the meters.
func (p *Plan) phases() (early, late []Step) {
	steps := slices.DeleteFunc(slices.Clone(p.Steps), func(s Step) bool { return s.Action == Leave })
	if i := slices.IndexFunc(steps, func(s Step) bool { return s.isLate }); i >= 0 {
		return steps[:i], steps[i:]
	}
	return steps, nil
}

func take(ctx context.Context, c *console.Console, log *client.Client, steps []Step) error {
	report := cli.ReportLongSteps(c)
	for i, s := range steps {
		report("applying changes", uint64(i), uint64(len(steps)))
		if err := s.send(ctx, c, log); err != nil {
			return fmt.Errorf("%s %s: %w", s.Kind, s.Name, err)
		}
	}
	return nil
}

func (s Step) send(ctx context.Context, c *console.Console, log *client.Client) (err error) {
	switch value := s.sets.(type) {
	case oncelog.Schema:
		var pending []string
		pending, err = log.SetSchema(ctx, value)
		cli.SayPending(c, pending, "haven't applied the schema of "+s.Name+" yet")
	case oncelog.Meter:
		_, err = log.CreateMeter(ctx, value)
	case oncelog.ConsumerSettings:
		w := &cli.Warner{Console: c}
		warning := client.OnWarning(ctx, func(warning oncelog.Warning) { w.Warn(warning) })
		_, err = log.Consumer(warning, s.Name, value, client.ChangeTopics()) // The plan has shown it as a loss.
	case oncelog.Thresholds:
		if value.IsZero() {
			return log.RemoveThresholds(ctx, s.Name)
		}
		_, err = log.SetThresholds(ctx, s.Name, value)
	case oncelog.MeterChange:
		_, err = log.ChangeMeter(ctx, s.Name, value)
	case newKeep:
		_, err = log.SetMeterKeep(ctx, s.Name, string(value))
	case oncelog.RetentionRule:
		err = log.SetRetention(ctx, value)
	}
	return err
}

// awaitMeters waits until the meters of some steps have counted the stored events, so that no new rule removes any first.
func awaitMeters(ctx context.Context, c *console.Console, log *client.Client, steps []Step) error {
	report := cli.ReportLongSteps(c)
	var warned string
	for _, s := range steps {
		if s.Kind != kindMeter {
			continue
		}
		_, err := log.AwaitMeter(ctx, s.Name, func(m oncelog.MeterStatus) {
			report("the meter "+m.Name+" is counting stored events", m.Examined-m.CountsAfter, m.Earlier-m.CountsAfter)
			if m.Warning != "" && m.Warning != warned { // It may be waiting for disk space.
				warned = m.Warning
				c.Say("%s", c.Wrap("warning: "+m.Warning))
			}
		})
		if err != nil {
			return fmt.Errorf("waiting for the meter %s: %w", s.Name, err)
		}
	}
	return nil
}
