package aggregate

import (
	"context"
	"time"
)

const (
	// smallSteps is how many steps a read can make before it counts as large. That's enough to list 100 events from as
	// many full blocks. A limit on its time instead would make every read large just when the machine is busy.
	smallSteps = 8
	// longestSmallTurn is when a small read loses its turn. It's probably waiting for the disk, and the next
	// read can use the core.
	longestSmallTurn = 10 * time.Millisecond
)

// pacer takes the turns of one read. Each read begins as a small one, and keeps its turn from step to step. So in a
// crowd, it only queues once, and holds no memory while it does.
//
// A pacer is only safe for concurrent use after becomeLarge.
type pacer struct {
	cores *cores
	// isList is set if the read is a list of events, a long poll or a live stream.
	isList bool
	// steps counts up to smallSteps.
	steps int
	// expiry ends the small turn. It's nil before begin, and after pause.
	expiry    *time.Timer
	expiresAt time.Time
}

// run is a [store.Pace]. The caller must call pause before it waits for anything else, and in the end.
func (p *pacer) run(ctx context.Context, step func() error) error {
	if p.isLarge() {
		p.pause()
		return p.largeQueue().run(ctx, step)
	}
	if err := p.begin(ctx); err != nil {
		return err
	}
	p.steps++
	return step()
}

func (p *pacer) isLarge() bool { return p.steps == smallSteps }

func (p *pacer) largeQueue() *queue {
	if p.isList {
		return &p.cores.lists
	}
	return &p.cores.large
}

// begin takes a small turn, unless the read still has one.
func (p *pacer) begin(ctx context.Context) error {
	if p.expiry != nil && time.Now().Before(p.expiresAt) {
		return context.Cause(ctx)
	}
	p.pause()
	if err := p.cores.small.awaitTurn(ctx); err != nil {
		return err
	}
	p.expiresAt = time.Now().Add(longestSmallTurn)
	p.expiry = time.AfterFunc(longestSmallTurn, p.cores.small.endTurn)
	return nil
}

// pause ends the small turn, if the read has one.
func (p *pacer) pause() {
	if p.expiry == nil {
		return
	}
	hasExpired := !p.expiry.Stop()
	p.expiry = nil
	if !hasExpired {
		p.cores.small.endTurn()
	}
}

// becomeLarge skips the remaining small steps.
func (p *pacer) becomeLarge() {
	p.pause()
	p.steps = smallSteps
}
