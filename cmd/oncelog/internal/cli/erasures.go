package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// AwaitPurge waits until no node is pending. It outlasts restarts and elections.
func AwaitPurge(ctx context.Context, c *console.Console, log *client.Client, pending []string) error {
	const pause, patience = 250 * time.Millisecond, 30 * time.Second
	unusual := time.NewTimer(patience)
	defer unusual.Stop()
	latest := oncelog.Erasures{Pending: pending}
	var told oncelog.Erasures
	var toldAt time.Time
	for len(latest.Pending) > 0 {
		hasAdvanced := !maps.Equal(latest.Purging, told.Purging)
		hasChanged := !slices.Equal(latest.Pending, told.Pending) || !slices.Equal(latest.Absent, told.Absent)
		if hasChanged || hasAdvanced && time.Since(toldAt) >= ProgressInterval {
			c.Say("waiting for these nodes to purge their files: %s", PendingText(latest))
			if len(latest.Absent) > 0 {
				c.Say("%s", AbsentText(latest))
			}
			told = latest
			toldAt = time.Now()
			unusual.Reset(patience)
		}
		select {
		case <-time.After(pause):
		case <-unusual.C:
			c.Say("still waiting; check for a node that is down, a running backup, " +
				"or a publisher that keeps retrying erased events")
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		all, err := log.Erasures(ctx)
		if problem, ok := errors.AsType[*wire.Problem](err); ok && problem.Status < http.StatusInternalServerError {
			return err
		}
		if err == nil {
			latest = all
		}
	}
	return nil
}

// AbsentText explains why the absent nodes are pending. There must be at least one.
func AbsentText(all oncelog.Erasures) string {
	if len(all.Absent) == 1 {
		return all.Absent[0] + ` has no vote, and doesn't respond. It stays pending until it returns, until it's forgotten ` +
			`(see the setting forget-after), or until you run "oncelog leave ` + all.Absent[0] + ` --force".`
	}
	return fmt.Sprintf(`%d of these nodes have no vote, and don't respond. They stay pending until they return, until they are `+
		`forgotten (see the setting forget-after), or until you run "oncelog leave NODE --force" for each.`, len(all.Absent))
}

// PendingText names the pending nodes, with the positions that their purges have reached.
func PendingText(all oncelog.Erasures) string {
	var nodes []string
	for _, node := range all.Pending {
		if position := all.Purging[node]; position > 0 {
			node += " at position " + console.Number(position).String()
		}
		nodes = append(nodes, node)
	}
	return strings.Join(nodes, ", ")
}
