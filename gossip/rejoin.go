package gossip

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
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
	// bound is the address that this node listens on. lookUp returns the addresses of a host.
	bound  netip.AddrPort
	lookUp func(ctx context.Context, host string) ([]netip.Addr, error)
	// move may replace the instance in list, and reports whether it did.
	move     func(context.Context) bool
	interval time.Duration
	dir      *directory
	log      *slog.Logger
	// silent has the addresses that didn't respond in the last round.
	silent map[string]bool
	// contacted is closed after the first round.
	contacted chan struct{}
	// retry ends the delay before the next round.
	retry chan struct{}

	// mu guards the fields below.
	mu sync.Mutex
	// introduced has the addresses that introduce added for the next round.
	introduced []string
	// silentSeeds has the seeds' addresses that didn't respond in the last round, or all seeds before the first.
	silentSeeds []attempt
}

// errUntried is why a seed is silent before the first round has ended.
var errUntried = errors.New("the first attempt is in progress")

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
		case <-j.retry:
		}
		wait = min(2*wait, j.interval)
		if j.move(ctx) {
			wait = firstRetry
		}
	}
}

// round contacts each target once. It logs which addresses have started or stopped responding.
func (j *joiner) round(ctx context.Context) (allAnswered bool) {
	// A target that hangs takes a whole timeout, and must not delay the others.
	targets := j.targets()
	attempts := make([][]attempt, len(targets))
	var joining sync.WaitGroup
	for i, target := range targets {
		joining.Go(func() { attempts[i] = j.contact(ctx, target) })
	}
	joining.Wait()
	silent := make(map[string]bool)
	var silentSeeds []attempt
	for _, a := range slices.Concat(attempts...) {
		addr := a.place()
		switch {
		case a.err == nil && j.silent[addr]:
			j.log.Info("a gossip address answers again", "addr", addr)
		case a.err != nil && ctx.Err() == nil && !j.silent[addr]:
			j.log.Warn("a gossip address does not answer; retrying", "addr", addr, "error", a.err.Error())
		}
		if a.err != nil {
			silent[addr] = true
		}
		if !a.hasResponded() && slices.Contains(j.seeds, a.target) {
			silentSeeds = append(silentSeeds, a)
		}
	}
	j.silent = silent
	j.mu.Lock()
	defer j.mu.Unlock()
	j.silentSeeds = silentSeeds
	return len(silent) == 0
}

// reasonOf translates an error of memberlist's Join, which is a list whose text has several lines.
func reasonOf(err error) error {
	if err == nil {
		return nil
	}
	return errors.New(keyErrors.Replace(cmp.Or(errors.Unwrap(err), err).Error()))
}

// targets returns the addresses to contact, without duplicates.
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
	return slices.Compact(targets)
}
