package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	// maxClaimBytes limits the approximate size of a claim's events, unless the claim has only one
	// event.
	maxClaimBytes = 1 << 20
	// eventOverhead is the approximate size of an event without its names and payload.
	eventOverhead = 64
	// freshEvery is how many claims a worker makes on average before it exchanges its lanes for those
	// that are furthest behind. Otherwise, a free lane might be ignored while all workers
	// are busy.
	freshEvery = 16
	// advanceInterval is how often a waiting worker moves its consumer past events that it doesn't
	// select. Each move costs an entry, but retention may remove the events soon, see mustAdvance.
	advanceInterval = 200 * time.Millisecond
)

// Claim gives events to a worker. If no events are available, the worker waits in line for up to
// r.Wait. These are the steps:
//
//  1. [Keeper.offer] reads the log, and chooses events for the worker. It first considers the lanes
//     that the worker already has.
//  2. [Keeper.attempt] has the state machine apply the ack of the worker's last claim, and then
//     grant the lanes of the offer that haven't changed since.
//  3. [Keeper.granted] returns the events of these lanes.
//  4. If there is nothing to claim, the worker waits in line at this node. The first worker in line
//     starts again at step 1 when [Keeper.wait] notices a change.
func (k *Keeper) Claim(ctx context.Context, name string, r wire.ClaimRequest) (wire.Claimed, error) {
	if err := r.Validate(); err != nil {
		return wire.Claimed{}, err
	}
	limit := cmp.Or(r.Limit, oncelog.DefaultClaimEvents)
	d := demand{name: name, member: r.Member, limit: limit, dead: r.Dead, after: r.After}
	if !r.Dead {
		defer k.noteAsked(name) // while the worker waits, its place in line counts as a request
	}
	// Only the waiting ends after r.Wait. An attempt that has begun runs to its end, because the
	// state machine may already have granted its claim.
	waiting, cancel := context.WithTimeout(ctx, r.Wait)
	defer cancel()
	got, err := k.attempt(ctx, d, r.Ack, true)
	// An empty response would tell the worker that there are no more dead letters.
	for err == nil && got.Claim == 0 && got.Alone == nil && got.seen.isHeldUp {
		if err = k.awaitLane(ctx, got.seen.consumer); err == nil {
			got, err = k.attempt(ctx, d, got.unsent, false)
		}
	}
	if err != nil || got.Claim > 0 {
		return got.Claimed, err
	}
	if r.Wait == 0 || r.Dead {
		// If this node was behind, it tries again. So no matter which node a worker asks, it gets
		// events that were acknowledged, released or moved before its request.
		err := k.Cluster.CatchUp(ctx)
		if err != nil || k.FSM.Consumers().Find(name) == got.seen.consumer && k.Store.LastID() == got.seen.last {
			return got.Claimed, err
		}
		got, err = k.attempt(ctx, d, got.unsent, false)
		return got.Claimed, err
	}
	l := k.join(name, r.Member)
	defer k.leave(name, r.Member, l)
	// Only the first worker in line reads the log, or each new event would cost one read per worker.
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-waiting.Done():
		return got.Claimed, nil
	case <-k.life.Done():
		return got.Claimed, nil
	}
	for advanceAt := time.Now().Add(advanceInterval); ; {
		advance := !time.Now().Before(advanceAt)
		if advance {
			advanceAt = time.Now().Add(advanceInterval)
		}
		got, err = k.attempt(ctx, d, got.unsent, advance)
		// A worker that must first end its other claims would hold up the line.
		if err != nil || got.Claim > 0 || got.Alone != nil {
			return got.Claimed, err
		}
		if more, err := k.wait(waiting, name, l, got.seen, advanceAt); !more {
			return got.Claimed, err
		}
	}
}

// demand is what a worker asks for. It stays the same for all attempts of a request.
type demand struct {
	// name is the consumer's name, and member is the worker's.
	name, member string
	// limit is the maximum number of events.
	limit int
	// dead asks for the dead letters with positions above after, instead of regular events.
	dead  bool
	after uint64
}

// outcome is the result of an attempt.
type outcome struct {
	// Claimed is the response for the worker. Its Claim is 0 if there was nothing to claim.
	wire.Claimed
	seen observation
	// unsent is the ack for the next attempt. It is nil once the ack is in the log.
	unsent *wire.Ack
}

// observation is the state that an offer is based on. Another attempt is only worthwhile after that
// state has changed, or after a lease or a pause has ended.
type observation struct {
	// consumer is the consumer before the ack. The state machine replaces a consumer whenever it
	// changes, so comparing pointers is enough to notice a change.
	consumer *consumer.Consumer
	// last is the position of the newest event, and free means that the worker could have had some
	// of the lanes. Both are zero if the offer didn't consider the lanes.
	last uint64
	free bool
	// next is the consumer's next event if it can't be delivered yet, or else nil.
	next *oncelog.Record
	// isHeldUp means that the next dead letter waits for its lane.
	isHeldUp bool
}

// attempt processes an ack, which may be nil, and claims the events that are available now. It
// writes to the log only if necessary. advance allows an entry that only passes over events.
func (k *Keeper) attempt(ctx context.Context, d demand, ack *wire.Ack, advance bool) (outcome, error) {
	got := outcome{unsent: ack}
	if k.AwaitAdvance != nil {
		if err := k.ackBeforeAdvance(ctx, d.name, ack); err != nil {
			return got, err
		}
		got.unsent = nil
	}
	if !d.dead {
		if err := k.wake(ctx, d.name); err != nil {
			return got, err
		}
	}
	for {
		o, err := k.offer(ctx, d, got.unsent)
		if err != nil {
			return got, err
		}
		if len(o.ack) == 0 {
			// An earlier request has delivered this ack. Don't check it again, because the consumer
			// only remembers recent acks, and may forget it while the worker waits.
			got.unsent = nil
		}
		before := o.seen.consumer
		got.seen = o.seen
		got.Selection = selectionText(&before.Settings)
		switch {
		case o.blocked:
			got.Blocked = blockedByDead
		case before.IsPaused() && !d.dead:
			got.Blocked = blockedByPause
		default:
			got.Blocked = ""
		}
		take, worth := o.take()
		got.Alone = nil
		if mustRunAlone(before, take.Alone, take.Redeliveries) && k.hasOtherClaim(before, d.member) {
			// If the worker got the event and then crashed, that would count against the event, even
			// if it hadn't started.
			got.Alone = new(true)
			take, worth = consumer.Take{Name: d.name, Member: d.member, Selection: take.Selection}, false
			o.events, o.unread = nil, false
		}
		// A worker that asks again is done with its earlier claim, and only an entry can end that.
		endsClaim := len(o.ack) > 0 || claimOf(before, d.member) > 0
		if !worth && !o.unread && !endsClaim && !k.mustAdvance(ctx, before, &take, advance) {
			return got, nil
		}
		number, err := k.propose(ctx, d.name, append(o.ack, raftfsm.NewTakeLanes(take))...)
		// The ack was planned from an older state. Nothing was applied, so the next round sends it again.
		outdated := errors.Is(err, consumer.ErrChanged)
		if err != nil && !outdated {
			return got, err
		}
		if !outdated {
			got.unsent = nil
		}
		// The leader's response can arrive before this node has applied the entry.
		if err := k.awaitChange(ctx, d.name, before, number); err != nil {
			return got, err
		}
		if number > 0 && o.hasErased(k.Store.Erased()) {
			// This node was behind when it read the events. It has now applied every erasure before
			// the claim, and the next claim ends this one.
			continue
		}
		if number > 0 && !d.dead && k.isPaused(d.name) {
			// This node may have been behind, and a paused consumer still grants the lanes that a worker
			// already has. Their jobs must not start either, so the next round ends this claim.
			continue
		}
		if number > 0 {
			got.Claimed, err = k.granted(ctx, d.name, number, &o)
			return got, err
		}
		if !outdated && len(o.events) == 0 && !o.unread {
			if endsClaim {
				k.align(ctx, d.name, 0) // The plan has only moved the lanes that this worker could have had.
			}
			return got, nil
		}
		// Other workers were faster, or there is more to read. The next round continues from the
		// new state.
	}
}

// ackBeforeAdvance waits while a test clock advances, because each step would end the lease of a new claim. The worker's
// last claim ends first, for the same reason. The ack may be nil.
func (k *Keeper) ackBeforeAdvance(ctx context.Context, name string, ack *wire.Ack) error {
	if ack != nil {
		ending := *ack
		ending.Release = true
		if _, err := k.ack(ctx, name, ending); err != nil {
			return err
		}
	}
	k.AwaitAdvance(ctx)
	return nil
}

// awaitLane waits until a lane of a consumer may have become free.
func (k *Keeper) awaitLane(ctx context.Context, c *consumer.Consumer) error {
	leased, cancel := context.WithTimeout(ctx, k.untilFree(c))
	defer cancel()
	_ = k.awaitChange(leased, c.Name, c, 0) // At the end of a lease, another attempt is worthwhile too.
	if ctx.Err() != nil || k.life.Err() != nil {
		return fmt.Errorf("%w: the next dead letter waits for a worker that has other events with its key", oncelog.ErrUnavailable)
	}
	return nil
}

// mustAdvance reports whether idle lanes must move past events that their workers never get. That
// usually isn't worth an entry. But once retention has removed such events, the store can't always tell
// that they weren't for this consumer, and would report a gap.
func (k *Keeper) mustAdvance(ctx context.Context, c *consumer.Consumer, take *consumer.Take, advance bool) bool {
	if len(take.Idle) == 0 {
		return false
	}
	after := slices.MinFunc(take.Idle, func(a, b consumer.SeenLane) int { return cmp.Compare(a.Done, b.Done) }).Done
	if k.Store.Erased().Count(after+1, take.Through) > 0 {
		return true
	}
	// Events of other topics never look like a gap.
	return advance && passesOver(&c.Settings) && k.hasEvent(ctx, &oncelog.ConsumerSettings{Topics: c.Settings.Topics}, after)
}

// passesOver reports whether a consumer leaves out some events of its topics.
func passesOver(s *oncelog.ConsumerSettings) bool { return s.Source != "" || len(s.Where) > 0 }

// offer returns what a worker could get after an ack, which may be nil.
func (k *Keeper) offer(ctx context.Context, d demand, ack *wire.Ack) (offer, error) {
	defer k.renewDuring(ctx, d.name, ack)() // otherwise a slow read could cost the worker its finished claim
	state, before, err := k.findFor(ctx, d.name, ack)
	if err != nil {
		return offer{}, err
	}
	var p progress
	if ack != nil {
		if p, err = k.progress(ctx, before, ack, "/ack"); err != nil {
			return offer{}, err
		}
	}
	after := before
	var operations []raftfsm.Operation
	if p.ack != nil {
		// The ack always ends the old claim. It shares an entry with the new claim, so the offer
		// must be based on the consumer as it will be after the ack.
		ending := *p.ack
		ending.Release = true
		change := state.Advance(k.now()).Change(0)
		if _, err := change.Ack(&ending); err != nil {
			return offer{}, err
		}
		operations = []raftfsm.Operation{raftfsm.NewAckClaim(ending)}
		after = change.Find(d.name)
	}
	o, err := k.choose(ctx, d, before, after, startsWithRedeliveries(before, state.LastClaim))
	o.ack, o.seen.consumer = operations, before
	if ack == nil {
		o.abandoned = before.Claim(claimOf(before, d.member))
	}
	return o, err
}

// choose decides between redeliveries, suspect events, the lanes that the worker already has, and other lanes.
// before and after are the consumer before and after the worker's ack.
func (k *Keeper) choose(
	ctx context.Context, d demand, before, after *consumer.Consumer, redeliverFirst bool,
) (offer, error) {
	var again offer
	// Redeliveries come first in some claims, so that busy lanes can't starve them.
	if d.dead || redeliverFirst {
		var err error
		again, err = k.offerRedeliveries(ctx, after, d)
		if err != nil || d.dead || len(again.events) > 0 {
			return again, err
		}
	}
	o, err := k.offerSuspect(ctx, after, d)
	if err != nil || len(o.events) > 0 || o.unread {
		return o, err
	}
	own := claimOf(before, d.member)
	keeps := own%freshEvery != 0 // also false without a claim
	kept := func(lane int) bool { return keeps && before.Lanes[lane].Claim == own }
	o, err = k.offerLanes(ctx, after, d, kept, math.MaxUint64)
	if err == nil && len(o.events) == 0 && keeps {
		// The worker's own lanes are empty, but others may have events.
		o, err = k.offerLanes(ctx, after, d, noLane, math.MaxUint64)
	}
	if err != nil || len(o.events) > 0 || o.unread {
		return o, err
	}
	if !redeliverFirst {
		again, err = k.offerRedeliveries(ctx, after, d)
	}
	// The lanes have nothing. Events that are gone justify an entry, too: until the state machine
	// learns about them, they remain set aside.
	if err != nil || len(again.events)+len(again.redeliveries.Gone) > 0 {
		again.seen = o.seen
		return again, err
	}
	return o, nil
}

func noLane(int) bool { return false }

// claimOf returns the number of a worker's claim, or 0.
func claimOf(c *consumer.Consumer, member string) uint64 {
	for _, claim := range c.Claims {
		if claim.Member == member {
			return claim.Number
		}
	}
	return 0
}

// awaitChange waits until this node has applied a change of the consumer since before. If claim
// isn't 0, it also waits until that claim has been created.
func (k *Keeper) awaitChange(ctx context.Context, name string, before *consumer.Consumer, claim uint64) error {
	return k.FSM.Wait(ctx, func() bool {
		state := k.FSM.Consumers()
		return state.Find(name) != before && state.LastClaim >= claim
	})
}

// offer is what a worker could get: a plan for its claim, with the events.
type offer struct {
	*consumer.Plan
	// If the claim is for individual events, redeliveries is set instead of Plan.
	redeliveries *consumer.Take
	events       []oncelog.Delivery
	// ack contains the operation for the worker's ack, if there is one. It precedes the claim.
	ack  []raftfsm.Operation
	seen observation
	// abandoned is the worker's last claim if the request ends it without an ack, or nil.
	abandoned *consumer.Claim
	// removed is how many events retention had removed before the log was read. It is only used
	// for lanes.
	removed uint64
	// blocked means that the consumer doesn't hand out events. unread means that the log has more
	// events than were considered.
	blocked, unread bool
}

// hasErased reports whether one of the offer's events is erased.
func (o *offer) hasErased(erased store.ErasedSet) bool {
	return slices.ContainsFunc(o.events, func(e oncelog.Delivery) bool { return erased.Has(e.ID) })
}

// wasAbandoned reports whether an event was part of the abandoned claim. The state machine doesn't
// make such events suspect.
func (o *offer) wasAbandoned(e *oncelog.Delivery) bool {
	return o.abandoned != nil && o.redeliveries == nil && e.ID <= o.abandoned.LanesThrough() &&
		o.seen.consumer.Lanes[e.Lane].Claim == o.abandoned.Number
}

// mayHaveStarted reports whether a consumer's state shows that a worker may already have started an event of an offer.
func (o *offer) mayHaveStarted(c *consumer.Consumer, e *oncelog.Delivery) bool {
	if o.redeliveries == nil {
		return e.ID <= c.Lanes[e.Lane].Suspect
	}
	f := c.FindFailing(e.ID)
	return f == nil || !f.IsOnlyDue() || f.Suspect
}

// take returns what the offer requests, and whether that justifies an entry in the log.
func (o *offer) take() (consumer.Take, bool) {
	if o.redeliveries != nil {
		return *o.redeliveries, o.redeliveries.IsNew()
	}
	return o.Plan.Take()
}

// offerLanes reads the log, starting at the first event that the worker could get, until the claim
// is full, the time is up, or it has passed the position through. kept reports whether the worker keeps a
// lane of its last claim.
func (k *Keeper) offerLanes(
	ctx context.Context, c *consumer.Consumer, d demand, kept func(lane int) bool, through uint64,
) (offer, error) {
	share, most := k.share(c, d.member)
	o := offer{Plan: consumer.NewPlan(c, d.member, k.now(), share, kept), blocked: c.IsBlocked()}
	// Read this before the scan, so that granted notices whatever retention removes from now on.
	o.removed = k.Store.RemovedEvents()
	// A worker with fewer lanes than others gets fewer events at a time, so that all lanes advance
	// at the same pace. Otherwise, the workers would soon need different parts of the log, and this
	// node would read each part several times.
	limit := max(d.limit*share/most, min(d.limit, oncelog.DefaultClaimEvents))
	// Read this before the scan, so that a worker that then waits notices every later event.
	last := k.Store.LastID()
	after, free := o.From()
	o.seen = observation{last: last, free: free}
	if !free {
		return o, nil
	}
	size, full, schedule := 0, false, k.scheduleOf(c)
	reached, err := k.scan(ctx, c, o.removed, after, min(last, through), func(e *oncelog.Delivery) (more bool) {
		if e.ID > through { // Another worker has read this far.
			return false
		}
		if e.ID > c.Lanes[e.Lane].Done && (c.IsPaused() || !schedule.isDue(&e.Record)) {
			// For now, the log ends here. If the later events counted as unread, the worker would never wait. The lanes
			// still move up to here, so retention can remove the events that they pass over.
			through, last = e.ID-1, e.ID-1
			o.seen.next = &oncelog.Record{ID: e.ID, ProcessedAt: e.ProcessedAt}
			return false
		}
		own := sizeOf(&e.Record)
		// The first event always fits, or a large event would block its lane forever.
		full = len(o.events) > 0 && size+own > maxClaimBytes
		if full {
			return false
		}
		if o.Add(e.ID, e.Lane) {
			o.events = append(o.events, *e)
			size += own
		}
		full = o.Ended() || len(o.events) == limit
		return !full
	})
	if !full {
		// The scan has seen all events up to reached, so lanes without any can move there.
		reached = min(reached, through)
		o.End(reached)
		o.unread = reached < last
	}
	return o, err
}

func sizeOf(r *oncelog.Record) int {
	return len(r.Topic) + len(r.EventID) + len(r.Source) + len(r.Payload) + eventOverhead
}

// granted returns those events of an offer that the state machine has granted. If retention has
// removed some of them since they were read, here or on nodes that were ahead, it returns an
// [oncelog.TrimmedError].
func (k *Keeper) granted(ctx context.Context, name string, number uint64, o *offer) (got wire.Claimed, err error) {
	state := k.FSM.Consumers()
	c := state.Find(name)
	if c == nil || c.Claim(number) == nil {
		// The claim has already ended: the worker has created another one, or someone has moved the consumer.
		return got, nil
	}
	// The check reads the log, so skip it unless retention has removed something since the offer.
	if o.redeliveries == nil && o.removed != k.Store.RemovedEvents() {
		if err := k.checkKept(ctx, c, o.events[0].ID); err != nil {
			return got, err
		}
	}
	claim := c.Claim(number)
	got.Claim = number
	got.Lease = c.Settings.Lease
	got.Through = claim.Through
	got.Selection = selectionText(&c.Settings)
	got.Log = k.FSM.Cluster().String()
	if all := k.FSM.Ancestors(); len(all) > 0 {
		got.Last = all[len(all)-1].Events
	}
	begun := make([]bool, len(c.Lanes))
	for _, e := range o.events {
		if o.redeliveries != nil {
			if !slices.ContainsFunc(claim.Redeliveries, func(p consumer.Redelivery) bool { return p.ID == e.ID }) {
				continue
			}
		} else if lane := &c.Lanes[e.Lane]; lane.Claim != number {
			continue // another worker was faster
		} else if !begun[e.Lane] {
			// A lane stops at a failure, so only its first event can have failed before.
			begun[e.Lane] = true
			e.Attempt = int(lane.Fails) + 1
		}
		// After a restore, the log has forgotten which of its predecessor's events were claimed.
		e.Redelivered = o.mayHaveStarted(c, &e) || e.ID <= got.Last || o.wasAbandoned(&e)
		e.Claim = number
		e.Log = got.Log
		e.Last = got.Last
		got.Events = append(got.Events, e)
	}
	if len(got.Events) == 1 {
		got.Alone = new(mustRunAlone(c, claim.Alone, claim.Redeliveries))
	}
	return got, nil
}

// mustRunAlone reports whether a crash during a claim would use up one of an event's limited
// attempts. The arguments are those of the claim.
func mustRunAlone(c *consumer.Consumer, alone bool, redeliveries []consumer.Redelivery) bool {
	return c.Settings.MaxAttempts != oncelog.NoLimit && (alone || len(redeliveries) == 1)
}

// checkKept returns an [oncelog.TrimmedError] if retention has removed an event that a consumer
// needs, at position first or later.
func (k *Keeper) checkKept(ctx context.Context, c *consumer.Consumer, first uint64) error {
	q := queryOf(&c.Settings, first-1)
	q.Before = first // the store looks for a gap even if it has nothing to read
	q.Whole = max(first, c.Whole)
	for _, err := range k.Store.Events(ctx, q) {
		return err
	}
	return nil
}

// selectionText returns a text that changes whenever a consumer's settings select different events.
func selectionText(s *oncelog.ConsumerSettings) string {
	return strconv.FormatUint(consumer.SelectionOf(s), 16)
}
