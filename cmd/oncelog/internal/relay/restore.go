package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/outbox"
)

// OtherLogError means that the cluster's log shares no event with the log that the relay knows.
type OtherLogError struct{ Known, Found string }

// Error names the causes and the remedy.
func (e *OtherLogError) Error() string {
	return fmt.Sprintf("the outbox's rows were sent to the log %s, but these nodes have the log %s, which doesn't continue it. "+
		"Either --targets is wrong, or a restore was called off, repeated, or made from an empty log. "+
		"If this is the right log, run the relay once with --new-log, which resends all kept rows", e.Known, e.Found)
}

// logChange describes a log that isn't the one in the state.
type logChange struct {
	log string
	// shared is the last position at which both logs have the same event.
	shared uint64
}

// check compares the cluster's log with the state, and returns nil if the positions of all sent rows still hold.
func (r *Relay) check(ctx context.Context, s outbox.State) (*logChange, error) {
	// A restart, a failover or an upgrade only changes the server. A copy also has another address or another log.
	if s.IsOtherServer && !s.KnowsAddress {
		return nil, r.outbox.CopyError()
	}
	// Totals of no topic read no event, so retention doesn't affect them, and a token for any topic may get them.
	nothing := oncelog.Query{Allowed: oncelog.TopicPatterns{}, Log: s.Log, After: s.Position}
	totals, err := r.checker.Aggregate(ctx, oncelog.Aggregation{Query: nothing}, oncelog.Linearizable)
	ahead, isAhead := errors.AsType[*oncelog.CursorAheadError](err)
	switch {
	case isAhead && ahead.Last > 0:
		return &logChange{ahead.Log, ahead.Last}, nil
	case isAhead && s.IsOtherServer:
		return nil, r.outbox.CopyError()
	case isAhead && r.NewLog && !r.hasLog:
		return &logChange{ahead.Log, 0}, nil
	case isAhead:
		return nil, &OtherLogError{s.Log, ahead.Log}
	case err != nil:
		return nil, clusterError{fmt.Errorf("check the log at %s: %w", r.Targets, err)}
	case totals.Log != s.Log:
		return &logChange{totals.Log, s.Position}, nil // The first log, or a restore that has lost no row.
	}
	if !r.hasLog {
		r.Say("relaying %s to the log %s; press Ctrl-C to stop", r.outbox.Name(), s.Log)
		if r.NewLog && !r.hasAdopted {
			r.Say("--new-log resends nothing, because the relay already knows this log")
		}
	}
	r.hasLog = true
	return nil, nil
}

// adopt takes one step to another log. The next round checks the log again, and takes the next step.
func (r *Relay) adopt(ctx context.Context, s outbox.State, c *logChange) error {
	r.upkeepAt = time.Time{}
	r.busyAt = time.Now()
	step, err := r.outbox.Adopt(ctx, s, c.log, c.shared)
	if !step.IsDone {
		return err
	}
	r.hasAdopted = true
	r.isResending = s.Log != ""
	switch {
	case s.Log == "": // It's the first log.
	case c.shared == 0:
		r.Say("switched to the log %s; resending all kept rows", c.log)
	default:
		r.Say("the log was restored or recovered, and is now %s; resending the rows from after position %d", c.log, c.shared)
	}
	switch {
	case step.ExpiredThrough == 0:
	case c.shared == 0: // The new log may well have these events.
		r.Say("rows that were sent longer than --keep ago have expired, and aren't resent")
	default:
		r.Say("warning: the log has lost events whose rows have already expired, between positions %d and %d; "+
			"publish them from your own tables, and make --keep longer than the age of your backups", c.shared+1, step.ExpiredThrough)
	}
	return nil
}

// upkeepInterval is how soon an idle relay notices a restore.
const upkeepInterval = 3 * time.Second

// upkeep checks the log, and then records the server or deletes expired rows. It doesn't need the lock, which a frozen
// relay may have. No transaction is open during the check, so an outage of the cluster takes no connection from a pooler.
func (r *Relay) upkeep(ctx context.Context) error {
	inspecting, cancel := context.WithTimeout(ctx, transactionTimeout)
	defer cancel()
	checked, err := r.outbox.Inspect(inspecting, r.Keep)
	if err != nil {
		return err
	}
	r.hasConnected = true
	requests, cancel := context.WithTimeout(ctx, requestsTimeout)
	defer cancel()
	change, err := r.check(requests, checked)
	if err != nil {
		return err
	}
	if change != nil || checked.HasLost {
		r.isEmpty = false // A peek doesn't see lost rows.
	}
	isRemembered := checked.KnowsServer && checked.KnowsAddress
	if change == nil && isRemembered && !checked.HasExpired {
		r.upkeepAt = time.Now().Add(upkeepInterval)
		return nil
	}
	return r.transact(ctx, func(ctx context.Context, _ outbox.State) error {
		switch {
		case change != nil:
			return r.adopt(ctx, checked, change)
		case !isRemembered:
			return r.outbox.Remember(ctx, checked)
		}
		more, err := r.outbox.Expire(ctx, checked, r.Keep)
		if err == nil && !more {
			r.upkeepAt = time.Now().Add(upkeepInterval)
		}
		return err
	})
}
