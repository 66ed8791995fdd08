package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
)

// pausedMeters returns the meters whose rows have stopped expiring after a restore.
func pausedMeters(ctx context.Context, log *client.Client) ([]oncelog.MeterStatus, error) {
	// A stale read is enough, because the caller's read has brought the node up to date.
	all, err := log.Meters(ctx, oncelog.Stale)
	return slices.DeleteFunc(all, func(m oncelog.MeterStatus) bool { return !m.Paused }), err
}

// sayPausedMeters names the paused meters, if it can tell.
func sayPausedMeters(ctx context.Context, c *console.Console, log *client.Client) {
	paused, _ := pausedMeters(ctx, log)
	for _, m := range paused {
		c.Say("%s", c.Wrap(fmt.Sprintf(`The meter %s has --keep %s, which is paused until you run "oncelog retention confirm".`,
			m.Name, m.Keep)))
	}
}

// confirmMeters ends the pause of all meters.
func confirmMeters(ctx context.Context, c *console.Console, log *client.Client) error {
	paused, err := pausedMeters(ctx, log)
	failed := []error{err}
	for _, m := range paused {
		if _, err := log.SetMeterKeep(ctx, m.Name, m.Keep); err != nil {
			failed = append(failed, fmt.Errorf("the meter %s is still paused: %w", m.Name, err))
			continue
		}
		c.Say("the rows of the meter %s expire after %s again", m.Name, m.Keep)
	}
	return errors.Join(failed...)
}
