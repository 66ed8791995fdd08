package gossip

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
)

// firstRetry is the delay before the second round. It doubles after each round, up to
// rejoinInterval.
const (
	firstRetry     = 250 * time.Millisecond
	rejoinInterval = 10 * time.Second
)

// joiner keeps contacting the seeds and the failed members. A node that lost its data only knows
// the seeds. And after a partition, neither side would contact the other without a joiner.
type joiner struct {
	list  *atomic.Pointer[instance]
	seeds []string
	// move may replace the instance in list, and reports whether it did.
	move     func(context.Context) bool
	interval time.Duration
	dir      *directory
	log      *slog.Logger
	// silent has the addresses that didn't respond in the last round.
	silent map[string]bool
	// contacted is closed after the first round.
	contacted chan struct{}

	// mu guards introduced, which has the addresses that introduce added for the next round.
	mu         sync.Mutex
	introduced []string
}

// introduce adds an address to the next round. After its node has responded, the node is a member
// like any other.
func (j *joiner) introduce(addr string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !slices.Contains(j.introduced, addr) {
		j.introduced = append(j.introduced, addr)
	}
}

// run contacts all targets in rounds until ctx ends. The delay between rounds grows, and starts
// small again when an address stops responding. This helps a node that has moved to another
// address: the other nodes accept it only after they have detected that its old address is dead.
func (j *joiner) run(ctx context.Context) {
	wait, answered := firstRetry, true
	for first := true; ; first = false {
		before := answered
		answered = j.round(ctx)
		if first {
			close(j.contacted)
		}
		if before && !answered {
			wait = firstRetry
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(wait, j.interval)):
		}
		wait = min(2*wait, j.interval)
		if j.move(ctx) {
			wait = firstRetry
		}
	}
}

// round contacts each target once. It logs which targets have started or stopped responding.
func (j *joiner) round(ctx context.Context) (allAnswered bool) {
	// A target that hangs takes a whole timeout, and must not delay the others.
	targets := j.targets()
	errs := make([]error, len(targets))
	var joining sync.WaitGroup
	for i, addr := range targets {
		joining.Go(func() { _, errs[i] = j.list.Load().Join([]string{addr}) })
	}
	joining.Wait()
	silent := make(map[string]bool)
	for i, addr := range targets {
		err := errs[i]
		switch {
		case err == nil && j.silent[addr]:
			j.log.Info("a gossip address answers again", "addr", addr)
		case err != nil && ctx.Err() == nil && !j.silent[addr]:
			reason := cmp.Or(errors.Unwrap(err), err) // memberlist returns a list, whose text has several lines
			j.log.Warn("a gossip address does not answer; retrying",
				"addr", addr, "error", keyErrors.Replace(reason.Error()))
		}
		if err != nil {
			silent[addr] = true
		}
	}
	j.silent = silent
	return len(silent) == 0
}

// targets returns the addresses to contact, without duplicates and without this node's own.
func (j *joiner) targets() []string {
	j.mu.Lock()
	targets := slices.Concat(j.seeds, j.introduced)
	j.introduced = nil
	j.mu.Unlock()
	for _, m := range j.dir.list() {
		if m.Status == oncelog.Failed {
			targets = append(targets, m.GossipAddr)
		}
	}
	slices.Sort(targets)
	targets = slices.Compact(targets)
	return slices.DeleteFunc(targets, func(addr string) bool { return addr == j.list.Load().addr })
}
