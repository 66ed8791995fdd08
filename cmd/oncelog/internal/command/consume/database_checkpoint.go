package consume

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/postgres"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/raftfsm/query"
)

const (
	// A checkpoint holds up the events, and counting a consumer's lag can take a second. So the pause
	// after a checkpoint is twenty times as long as the checkpoint took, within these limits.
	leastCheckpointPause, mostCheckpointPause = time.Second, 10 * time.Second
	// checkpointTimeout limits a checkpoint's requests to the cluster, and the worker's last checkpoint.
	checkpointTimeout = 3 * time.Second
)

// keepCheckpoints writes a checkpoint now, then about once a second, and a last one when stop is
// called. An idle worker needs them too, because only they reveal that the database went back.
func (w *worker) keepCheckpoints(ctx context.Context, log *client.Client, consumer *client.Consumer) (stop func()) {
	w.database.sink.Follow(followedConsumer{log, consumer})
	w.checkpoint(ctx)
	ctx, cancel := context.WithCancel(ctx)
	var background sync.WaitGroup
	background.Go(func() {
		for pause := leastCheckpointPause; ; {
			if !sleep.For(ctx, pause) {
				return
			}
			pause = min(max(20*w.checkpoint(ctx), leastCheckpointPause), mostCheckpointPause)
		}
	})
	return func() {
		cancel()
		background.Wait()
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkpointTimeout)
		defer cancel()
		_ = w.database.sink.Checkpoint(last) // The checkpoint before it still holds.
	}
}

// checkpoint writes a checkpoint, and returns how long that took, or 0 if it failed. It stops the
// worker if effects are lost that it can't repeat.
func (w *worker) checkpoint(ctx context.Context) time.Duration {
	d := w.database
	d.mu.Lock()
	defer d.mu.Unlock()
	d.saySkipped()
	begun := time.Now()
	err := d.sink.Checkpoint(ctx)
	lost, isLost := errors.AsType[*postgres.LostError](err)
	switch {
	case isLost:
		seek := []string{"oncelog", "consumers", "seek", d.sink.Consumer, fmt.Sprint(lost.After)}
		seek = append(seek, w.Targets.Arguments()...)
		w.stop(stopError{fmt.Errorf("%w; to repeat the missing effects, run this and start the worker again:\n  %s",
			lost, shellwords.Join(seek))})
	case ctx.Err() != nil, errors.Is(err, errNoPosition): // The worker's claims report problems of the cluster.
	case time.Since(d.failedAt) < 3*awayPause: // While events are being retried, their error matters more.
	default:
		d.report(err)
	}
	if err != nil {
		return 0
	}
	return time.Since(begun)
}

var errNoPosition = errors.New("the consumer's position is unknown")

// followedConsumer implements [postgres.Consumer].
type followedConsumer struct {
	log      *client.Client
	consumer *client.Consumer
}

func (f followedConsumer) Origin() string { return f.consumer.Origin }

func (f followedConsumer) Position(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	state, err := f.log.ConsumerState(ctx, f.consumer.Name)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", errNoPosition, err)
	}
	if state.Blocked == oncelog.BlockedByRetention { // A seek could accept the gap, which only a person may do.
		return 0, errNoPosition
	}
	return state.Done, nil
}

func (f followedConsumer) Handled(ctx context.Context, after, through uint64) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		isDead := make(map[uint64]bool)
		for letter, err := range f.log.DeadLetters(ctx, f.consumer.Name) {
			if err != nil {
				yield(oncelog.Record{}, err)
				return
			}
			isDead[letter.ID] = true
		}
		c := f.consumer
		q := oncelog.Query{Allowed: c.Topics, Source: c.Source, Where: query.Literal(c.Where), After: after, Before: through + 1}
		for hasGap := true; hasGap; q.Whole = oncelog.Newest {
			hasGap = false
			for r, err := range f.log.Events(ctx, q, oncelog.Linearizable) {
				hasGap = errors.Is(err, oncelog.ErrTrimmed)
				if !isDead[r.ID] && !yield(r, err) {
					return
				}
			}
		}
	}
}

func (f followedConsumer) Seek(ctx context.Context, after uint64) error {
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	_, err := f.log.SeekConsumer(ctx, f.consumer.Name, after)
	return err
}
