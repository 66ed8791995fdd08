package preview

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
)

// Cluster is what the planners know about a cluster before they look at its events.
type Cluster struct {
	Log    *client.Client
	Stats  oncelog.Stats
	Rules  []oncelog.RetentionRule
	Meters []oncelog.MeterStatus
	// StatsErr and MetersErr are set if those parts are missing.
	StatsErr, MetersErr error
}

// Read returns a cluster's current state. A rule may be urgent, so it only fails if it can't read the rules. Even then,
// the planners can use the result.
func Read(ctx context.Context, log *client.Client) (_ *Cluster, err error) {
	c := &Cluster{Log: log}
	c.Rules, err = log.Retention(ctx)
	if err != nil {
		c.StatsErr, c.MetersErr = err, err
		return c, err
	}
	ctx, cancel := context.WithTimeout(ctx, cli.MaxCounting)
	defer cancel()
	c.Stats, c.StatsErr = log.Stats(ctx, oncelog.Linearizable)
	c.Meters, c.MetersErr = log.Meters(ctx, oncelog.Linearizable)
	return c, nil
}

// Plan is what all planners report.
type Plan struct {
	// Loss means that the change can remove, skip or reject data, now or later.
	Loss     bool
	Warnings []Warning
}

// Warning is a risk of a change. It prevents nothing.
type Warning struct {
	oncelog.Warning
	// Key is the key in a file of definitions that it's about, or "".
	Key string
	// Unprotected names a balance that should be protected against removal, or is "".
	Unprotected string
}

func (p *Plan) warn(key, format string, args ...any) {
	p.Warnings = append(p.Warnings, Warning{Key: key, Warning: oncelog.Warning{Detail: fmt.Sprintf(format, args...)}})
}

func (p *Plan) warnOfEach(key string, sentences []string) {
	for _, sentence := range sentences {
		p.warn(key, "%s", sentence)
	}
}

// SayWarnings prints the warnings for a single command, so they name flags and commands.
func (p Plan) SayWarnings(c *console.Console) {
	for _, w := range p.Warnings {
		c.Say("%s", c.Wrap("warning: "+cli.WarningText(w.Warning)))
		if w.Unprotected != "" {
			c.Say("this protects it against removal:")
			c.Say("  %s", cli.MeterCommand("change", w.Unprotected, "--protect"))
		}
	}
}
