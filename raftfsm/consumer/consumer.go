// Package consumer is the part of the state machine that decides which worker gets which events.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// A durable consumer divides its events into lanes by a key. A worker claims free lanes and reports
// its progress. If it's silent for too long, other workers may take over its lanes.
//
// The state of a lane is a few numbers, so applying an entry never reads an event. Instead, the
// node that receives a worker's request reads the log and makes a [Plan]. The state machine then
// grants the parts of the plan that are still valid.
//
// If a worker dies while it has several events, nobody knows which of them is to blame. All of them
// become suspect, and each is delivered alone. If the next worker dies too, its single event uses
// up an attempt. So no event becomes a dead letter because of another one.
package consumer

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog"
)

// Operations return these errors, and then change nothing.
var (
	// ErrTooMany means that there are already [maxConsumers] consumers.
	ErrTooMany = errors.New("there are 1,000 consumers already")
	// ErrUnknown means that there's no consumer with this name.
	ErrUnknown = errors.New("there is no such consumer")
	// ErrFixed means that the consumer has another key or another number of lanes.
	ErrFixed = errors.New("the key and the number of lanes of a consumer cannot change")
	// ErrLost means that the claim has ended.
	ErrLost = errors.New("the claim has ended")
	// ErrChanged means that the node has to plan the operation again, because the lanes have moved
	// or have other events.
	ErrChanged = errors.New("the lanes have changed since")
)

// endedClaims is how many successfully ended claims a consumer remembers, so that a worker can
// repeat its last ack. For older claims, a repeated ack fails with [ErrLost], even though the first
// one counted.
const endedClaims = 64

// silentReason is the reason for a failure that no worker reported. All nodes store it, so it must
// never change.
const silentReason = "its worker was silent for longer than the lease"

// State contains all consumers. It's never modified: a [Change] makes a new State.
type State struct {
	// Tick is the log's own time in milliseconds. The leader writes it into the entries.
	Tick uint64
	// LastClaim is the number of the last claim of any consumer. It never decreases, so a later
	// claim always has a higher number.
	LastClaim uint64
	// all is sorted by name.
	all []*Consumer
}

// Consumer is a durable consumer.
type Consumer struct {
	Name string
	// Settings contains all settings except After, which only matters when the consumer is created.
	Settings oncelog.ConsumerSettings
	// Whole is the [oncelog.Query.Whole] for reading the consumer's events. Events that retention
	// had removed before the consumer started aren't missed.
	Whole uint64
	Lanes []Lane
	// Claims contains the current claims, sorted by number.
	Claims []Claim
	// Ended contains the last claims that ended successfully. Dead contains the positions of the
	// dead letters, sorted.
	Ended []Ended
	Dead  []uint64
	// Tracks means that the consumer keeps Failing. Consumers that earlier versions created start
	// doing so when they retry without a limit, or when a worker claims dead letters.
	Tracks bool
	// Failing contains the events that have failed and will be retried, sorted by position.
	Failing []Failing
	// PausedAt is the time of the entry that has paused the consumer, in nanoseconds since 1970, or 0.
	PausedAt int64
	// Shelf describes the postponed events, which are in the store.
	Shelf Shelf
	// LastDone is the time of the last entry that reported an event as done, in nanoseconds since
	// 1970, or 0. It isn't encoded, so it differs between nodes, and no result may depend on it.
	LastDone int64
}

// Lane is one of the queues into which a consumer divides its events.
type Lane struct {
	// Done is the position up to which all events of the lane are settled.
	Done uint64
	// Claim is the number of the claim that has the lane, or 0.
	Claim uint64
	// Suspect is the position up to which events were part of a claim whose lease ended, or have
	// failed.
	Suspect uint64
	// Fails is how often the first unsettled event has failed through its own fault.
	Fails uint64
	// Wait is the earliest tick at which a worker can get the lane.
	Wait uint64
}

// Claim describes what one worker is processing: the unsettled events of its lanes up to Through.
type Claim struct {
	Number uint64
	Member string
	// Until is the tick at which the lease ends. From then on, other workers may take the lanes.
	Until   uint64
	Through uint64
	// Alone means that the claim was made for a single event.
	Alone bool
	// Selection is the consumer's [SelectionOf] when the claim was made.
	Selection uint64
	// Redeliveries contains the events of a claim of separate events. Dead means that they are dead
	// letters. Such a claim only has lanes to keep other workers out of them, see [Take.Held].
	Redeliveries []Redelivery
	Dead         bool
}

// Ended is a claim that ended successfully, with a hash of the ack that ended it.
type Ended struct{ Claim, Sum uint64 }

// Letter describes a dead letter, or one that was removed.
type Letter struct {
	Consumer string
	ID       uint64
	Attempts uint64
	Reason   string
	// GivenUpAt is the time of the entry that made the event a dead letter, in nanoseconds since
	// 1970.
	GivenUpAt int64
	Removed   bool
}

// IsZero reports whether nobody has ever created a consumer.
func (s State) IsZero() bool { return s.Tick == 0 && s.LastClaim == 0 && len(s.all) == 0 }

// All returns the consumers sorted by name. The caller must not modify them.
func (s State) All() []*Consumer { return s.all }

// Find returns the consumer with this name, or nil. The caller must not modify it.
func (s State) Find(name string) *Consumer {
	if i, ok := s.search(name); ok {
		return s.all[i]
	}
	return nil
}

func (s State) search(name string) (int, bool) {
	return slices.BinarySearchFunc(s.all, name, func(c *Consumer, name string) int {
		return strings.Compare(c.Name, name)
	})
}

// Advance returns the state at a later tick.
func (s State) Advance(tick uint64) State {
	s.Tick = tick
	return s
}

// SkipClaims returns the state of a log that continues from an earlier state, such as a backup. A
// worker may still hold a claim that was granted after that state, so the next claim gets a higher
// number than any of those. If two logs continue from the same state, the time makes their numbers
// differ. All numbers are small enough for JavaScript to represent exactly.
func (s State) SkipClaims(now time.Time) State {
	const farAhead, perMillisecond = 1 << 32, 1 << 8
	s.LastClaim = max(s.LastClaim+farAhead, uint64(max(now.UnixMilli(), 0))*perMillisecond)
	return s
}

// Claim returns the claim with this number, or nil if it has ended.
func (c *Consumer) Claim(number uint64) *Claim {
	i, ok := slices.BinarySearchFunc(c.Claims, number, func(k Claim, number uint64) int {
		return cmp.Compare(k.Number, number)
	})
	if !ok {
		return nil
	}
	return &c.Claims[i]
}

// EndedWell reports whether an ack with this hash ended the claim.
func (c *Consumer) EndedWell(claim, sum uint64) bool {
	return slices.Contains(c.Ended, Ended{claim, sum})
}

// IsBlocked reports whether the consumer delivers no events because there's no room for more dead
// letters.
func (c *Consumer) IsBlocked() bool { return len(c.Dead) >= maxDeadLetters }

// IsPaused reports whether someone has paused the consumer.
func (c *Consumer) IsPaused() bool { return c.PausedAt != 0 }

// IsStopped reports whether the consumer is blocked or paused.
func (c *Consumer) IsStopped() bool { return c.IsBlocked() || c.IsPaused() }

// Change applies operations to a copy of a state.
type Change struct {
	State
	// Letters contains the dead letters that were added and removed, in this order.
	Letters []Letter
	// Troubles contains the events that failed and will be retried, and those that no longer do, in
	// this order.
	Troubles []Trouble
	// Moves contains the changes to the shelves, in this order.
	Moves []Move
	// Changed and Removed contain the names of consumers.
	Changed, Removed []string
	// IsErased reports whether an event is erased.
	IsErased func(id uint64) bool
	// now is the time of the entry, in nanoseconds since 1970.
	now int64
}

// Change starts a change by an entry. now is the entry's time, in nanoseconds since 1970.
func (s State) Change(now int64) *Change {
	s.all = slices.Clone(s.all)
	return &Change{State: s, now: now, IsErased: func(uint64) bool { return false }}
}

// edit returns a copy of a consumer that the change may modify, or nil if there's no consumer with
// this name.
func (c *Change) edit(name string) *Consumer {
	i, ok := c.search(name)
	if !ok {
		return nil
	}
	if !slices.Contains(c.Changed, name) {
		own := *c.all[i]
		own.Lanes = slices.Clone(own.Lanes)
		own.Claims = slices.Clone(own.Claims)
		own.Ended = slices.Clone(own.Ended)
		own.Failing = slices.Clone(own.Failing)
		c.all[i] = &own
		c.Changed = append(c.Changed, name)
	}
	return c.all[i]
}

// Skip applies [State.SkipClaims] with the time of the entry.
func (c *Change) Skip() (uint64, error) {
	c.State = c.SkipClaims(time.Unix(0, c.now))
	return 0, nil
}

// Put creates a consumer or changes its settings. It returns 1 if the consumer is new.
func (c *Change) Put(p *Put) (uint64, error) {
	old := c.edit(p.Name)
	if old != nil {
		old.Tracks = old.Tracks || p.IsNew()
		err := old.set(p.Settings)
		c.forgetSettled(old)
		return 0, err
	}
	if len(c.all) >= maxConsumers {
		return 0, ErrTooMany
	}
	made := &Consumer{Name: p.Name, Whole: p.Whole, Tracks: p.IsNew()}
	made.Settings = oncelog.ConsumerSettings{
		Key: cmp.Or(p.Settings.Key, defaultKey), Lanes: cmp.Or(p.Settings.Lanes, defaultLanes),
		Lease: defaultLease, MaxAttempts: defaultAttempts,
	}
	if made.Tracks {
		made.Settings.MaxAttempts = oncelog.NoLimit
	}
	_ = made.set(p.Settings) // the settings that can't change are the same
	made.Lanes = make([]Lane, made.Settings.Lanes)
	for i := range made.Lanes {
		made.Lanes[i].Done = p.Settings.After
	}
	i, _ := c.search(p.Name)
	c.all = slices.Insert(c.all, i, made)
	c.Changed = append(c.Changed, p.Name)
	c.Removed = slices.DeleteFunc(c.Removed, func(name string) bool { return name == p.Name })
	return 1, nil
}

// set changes the settings that are not zero.
func (c *Consumer) set(s oncelog.ConsumerSettings) error {
	if s.Key != "" && s.Key != c.Settings.Key || s.Lanes != 0 && s.Lanes != c.Settings.Lanes {
		return ErrFixed
	}
	before := SelectionOf(&c.Settings)
	if s.Topics != nil {
		c.Settings.Topics = s.Topics
	}
	if s.Where != nil {
		c.Settings.Where = slices.Concat(s.Where) // nil if it's empty, as after decoding
	}
	c.Settings.Source = cmp.Or(s.Source, c.Settings.Source)
	c.Settings.Lease = cmp.Or(s.Lease, c.Settings.Lease)
	c.Settings.Delay = max(cmp.Or(s.Delay, c.Settings.Delay), 0) // NoDelay is negative
	c.Settings.MaxAttempts = cmp.Or(s.MaxAttempts, c.Settings.MaxAttempts)
	if SelectionOf(&c.Settings) != before {
		for i := range c.Lanes {
			c.Lanes[i].Fails = 0 // the first unsettled event may be another one now
		}
	}
	return nil
}

// Delete removes a consumer, or one of its dead letters. If the event is still failing, Delete
// skips it. It returns 0 if the event is neither, even if it has dropped the event from the shelf.
func (c *Change) Delete(d *Delete) (uint64, error) {
	own := c.edit(d.Name)
	if own == nil {
		return 0, ErrUnknown
	}
	if d.Letter != 0 {
		c.unshelve(own, d.Letter)
		if _, ok := slices.BinarySearch(own.Dead, d.Letter); ok {
			c.finishRedelivery(own, d.Letter, true)
			return 1, nil
		}
		f := own.FindFailing(d.Letter)
		if f == nil {
			return 0, nil
		}
		c.skip(own, *f)
		return 1, nil
	}
	c.forget(own, func(*Failing) bool { return true })
	if own.HasShelf() {
		c.Moves = append(c.Moves, Move{Consumer: d.Name, RemoveAll: true})
	}
	for _, id := range own.Dead {
		c.Letters = append(c.Letters, Letter{Consumer: d.Name, ID: id, Removed: true})
	}
	i, _ := c.search(d.Name)
	c.all = slices.Delete(c.all, i, i+1)
	c.Changed = slices.DeleteFunc(c.Changed, func(name string) bool { return name == d.Name })
	c.Removed = append(c.Removed, d.Name)
	return 1, nil
}

// Seek moves all lanes and ends all claims. Events that were set aside are delivered again with the
// others if the consumer moves to a position before them. Otherwise, they are skipped, unless they were dead letters
// or postponed. The shelf only keeps the events that haven't failed.
func (c *Change) Seek(s *Seek) (uint64, error) {
	own := c.edit(s.Name)
	if own == nil {
		return 0, ErrUnknown
	}
	for i := range own.Lanes {
		own.Lanes[i] = Lane{Done: s.After}
	}
	own.Claims = nil
	own.Whole = s.Whole
	c.forget(own, func(f *Failing) bool { return !f.WasDead || f.ID > s.After })
	if own.HasShelf() {
		own.Shelf.Version++
		c.Moves = append(c.Moves, Move{Consumer: s.Name, RemoveFailures: true})
	}
	return 0, nil
}

// Pause pauses or resumes a consumer.
func (c *Change) Pause(p *Pause) (uint64, error) {
	own := c.edit(p.Name)
	if own == nil {
		return 0, ErrUnknown
	}
	if p.Resume {
		own.PausedAt = 0
		return 0, nil
	}
	own.PausedAt = cmp.Or(own.PausedAt, max(c.now, 1))
	own.Tracks = true // The encoding of a paused consumer implies that.
	return 0, nil
}

// Take grants the parts of a plan that are still valid. It returns the number of the new claim, or
// 0 if it granted nothing. The worker's previous claim ends, because the worker has started over.
func (c *Change) Take(p *Take) (uint64, error) {
	own := c.edit(p.Name)
	if own == nil {
		return 0, ErrUnknown
	}
	if p.Selection != SelectionOf(&own.Settings) {
		return 0, ErrChanged
	}
	wanted := p.Lanes
	if own.IsPaused() { // A worker can still shrink its claim, or its running jobs would be lost.
		wanted = slices.DeleteFunc(slices.Clone(wanted), func(l SeenLane) bool { return !own.holds(p, l.Lane) })
	}
	var isKept [maxLanes]bool // even if a dead letter has reserved the lane
	for _, l := range wanted {
		isKept[l.Lane] = int(l.Lane) < len(own.Lanes) && c.Tick < own.Lanes[l.Lane].Wait && own.holds(p, l.Lane)
	}
	for _, claim := range slices.Clone(own.Claims) {
		if claim.Member == p.Member {
			c.suspectWoken(own, &claim)
			own.end(claim.Number)
		}
	}
	number := c.LastClaim + 1
	granted := false
	for _, l := range wanted {
		if int(l.Lane) >= len(own.Lanes) || own.IsBlocked() || granted && p.Alone {
			break
		}
		lane := &own.Lanes[l.Lane]
		c.expireHolder(own, lane)
		suspect := lane.Done < lane.Suspect
		if lane.Done == l.Done && lane.Claim == 0 && (c.Tick >= lane.Wait || isKept[l.Lane]) && (!suspect || p.Alone) {
			lane.Claim = number
			granted = true
		}
	}
	for _, l := range p.Idle {
		if int(l.Lane) < len(own.Lanes) && own.Lanes[l.Lane].Done == l.Done {
			own.Lanes[l.Lane].Done = max(l.Done, p.Through)
		}
	}
	c.forgetSettled(own)
	claim := Claim{
		Number: number, Member: p.Member, Until: c.Tick + leaseOf(own),
		Through: p.Through, Alone: p.Alone, Selection: p.Selection, Dead: p.Dead,
	}
	if len(p.Redeliveries)+len(p.Gone) > 0 {
		claim.Redeliveries = c.redeliver(own, p, number)
		granted = len(claim.Redeliveries) > 0
	}
	if !granted {
		return 0, nil
	}
	c.LastClaim = number
	own.Claims = append(own.Claims, claim)
	return number, nil
}

// holds reports whether a worker already has all of a lane's events that it asks for.
func (c *Consumer) holds(p *Take, lane uint8) bool {
	if int(lane) >= len(c.Lanes) {
		return false
	}
	claim := c.Claim(c.Lanes[lane].Claim)
	return claim != nil && claim.Member == p.Member && p.Through <= claim.LanesThrough()
}

// LanesThrough returns the position up to which a claim has the events of its lanes. It's 0 for a claim of separate events.
func (k *Claim) LanesThrough() uint64 {
	if len(k.Redeliveries) > 0 {
		return 0
	}
	return k.Through
}

// IsClaimed reports whether a worker has an event of a lane at a tick.
func (c *Consumer) IsClaimed(id uint64, lane int, tick uint64) bool {
	claim := c.Claim(c.Lanes[lane].Claim)
	return claim != nil && tick < claim.Until && id <= claim.LanesThrough()
}

// SelectionOf returns a hash of the settings that determine the consumer's events and their lanes.
func SelectionOf(s *oncelog.ConsumerSettings) uint64 {
	selection := oncelog.ConsumerSettings{Topics: s.Topics, Source: s.Source, Key: s.Key, Lanes: s.Lanes}
	return xxhash.Sum64(appendConditions(appendSettings(nil, &selection), s))
}

func leaseOf(c *Consumer) uint64 { return uint64(c.Settings.Lease / time.Millisecond) }

// end ends a claim and frees its lanes.
func (c *Consumer) end(number uint64) {
	for i := range c.Lanes {
		if c.Lanes[i].Claim == number {
			c.Lanes[i].Claim = 0
		}
	}
	c.Claims = slices.DeleteFunc(c.Claims, func(k Claim) bool { return k.Number == number })
}

// expireHolder ends the claim that has a lane, if its lease has ended.
func (c *Change) expireHolder(own *Consumer, lane *Lane) {
	if holder := own.Claim(lane.Claim); holder != nil && c.Tick >= holder.Until {
		c.expire(own, *holder)
	}
}

// expire ends a claim whose lease has ended. If the claim was for a single event, that event has
// failed. Otherwise, all its events become suspect.
func (c *Change) expire(own *Consumer, claim Claim) {
	c.expireRedeliveries(own, &claim)
	for i := range own.Lanes {
		lane := &own.Lanes[i]
		if lane.Claim != claim.Number || len(claim.Redeliveries) > 0 {
			continue
		}
		if own.Tracks && lane.Done >= claim.Through {
			continue // someone skipped the event, which consumers of earlier versions don't allow
		}
		if claim.Alone {
			c.failLane(own, i, Step{Failed: claim.Through, Reason: silentReason})
		} else {
			lane.Suspect = max(lane.Suspect, claim.Through)
		}
	}
	own.end(claim.Number)
}

// Ack records a worker's progress and renews its lease. It returns 1 if the claim has ended.
func (c *Change) Ack(a *Ack) (uint64, error) {
	own := c.edit(a.Name)
	if own == nil {
		return 0, ErrUnknown
	}
	claim := own.Claim(a.Claim)
	if claim == nil {
		if own.EndedWell(a.Claim, a.Sum) {
			return 1, nil
		}
		return 0, ErrLost
	}
	claim.Until = c.Tick + leaseOf(own)
	if a.All || slices.ContainsFunc(a.Steps, func(s Step) bool { return s.Done > s.Seen }) {
		own.LastDone = c.now
	}
	if len(claim.Redeliveries) > 0 {
		c.ackRedeliveries(own, claim, a)
		return c.endIfDone(own, a, len(claim.Redeliveries) > 0), nil
	}
	for _, s := range a.Steps {
		if int(s.Lane) >= len(own.Lanes) || own.Lanes[s.Lane].Claim != a.Claim || own.Lanes[s.Lane].Done != s.Seen {
			return 0, ErrChanged
		}
	}
	for _, p := range a.Postponed {
		c.postpone(own, p)
	}
	for _, s := range a.Steps {
		lane := &own.Lanes[s.Lane]
		if s.Done > lane.Done {
			lane.Done = s.Done
			lane.Fails = 0
		}
		if s.Failed > 0 {
			lane.Claim = 0
			c.failLane(own, int(s.Lane), s)
		}
	}
	open := false
	for i := range own.Lanes {
		lane := &own.Lanes[i]
		if lane.Claim != a.Claim {
			continue
		}
		if a.All && lane.Done < claim.Through {
			lane.Done = claim.Through
			lane.Fails = 0
		}
		if lane.Done >= claim.Through {
			lane.Claim = 0
			continue
		}
		open = true
	}
	c.forgetSettled(own)
	return c.endIfDone(own, a, open), nil
}

// endIfDone ends a claim after an ack, unless some of its events are still open. It returns 1 if
// the claim has ended.
func (c *Change) endIfDone(own *Consumer, a *Ack, open bool) uint64 {
	if open && !a.Release {
		return 0
	}
	own.end(a.Claim)
	own.Ended = append(own.Ended, Ended{a.Claim, a.Sum})
	own.Ended = own.Ended[max(0, len(own.Ended)-endedClaims):]
	return 1
}
