package consumer

import (
	"cmp"
	"slices"

	"github.com/oncelog/oncelog"
)

// The rules for failing events are part of the log's format: all nodes must apply them in the same
// way, whatever version they run. If you change a number, change the format of the entries too.
const (
	// defaultAttempts is the limit of a consumer that was created by an entry without Tracks and
	// without a limit.
	defaultAttempts = 5
	// asideAfter is how many times an event fails before it's set aside.
	asideAfter = 5
	// MaxAside is how many events a consumer can set aside. Further failing events make their lanes
	// wait.
	MaxAside = 1000
	// MaxRedeliveries is how many events a claim of dead letters, or of events that were set aside,
	// can have, see also [Consumer.MostRedeliveries].
	MaxRedeliveries = 16
	// MaxRedeliveryClaims is how many of these claims a consumer can have.
	MaxRedeliveryClaims = 256
)

// goneReason is the reason for a dead letter whose event can't be delivered anymore. Like
// silentReason, it must never change.
const goneReason = "retention has removed the event, or the consumer has other topics now"

// Failing is an event that has failed and will be retried.
//
// Normally, the event's lane waits for it. But if the consumer doesn't depend on the order of
// events, the event is set aside after five attempts: the lane moves on, and workers claim the
// event separately.
type Failing struct {
	ID       uint64
	Lane     uint8
	Aside    bool
	Attempts uint64
	// Wait is the earliest tick at which a worker can get an event that was set aside.
	Wait uint64
	// Suspect means that the event was part of a claim of several events whose lease ended, so it's
	// delivered alone.
	Suspect bool
	// WasDead means that the event is a dead letter that someone has retried. Like a dead letter, it's independent of
	// the consumer's position. It implies Aside.
	WasDead bool
	// WasPostponed means that the event comes from the shelf instead. It implies WasDead.
	WasPostponed bool
}

// IsOnlyDue reports whether the event has never failed, and is only here because its date has come.
func (f *Failing) IsOnlyDue() bool { return f.WasPostponed && f.Attempts == 0 }

// Redelivery is an event that a worker claims separately from its lane: a dead letter, or an event
// that was set aside. Attempts is how often it has failed.
type Redelivery struct{ ID, Attempts uint64 }

// Trouble describes an event that is failing, or has stopped failing.
type Trouble struct {
	Consumer string
	Failing
	Reason string
	// At is the time of the last failure, in nanoseconds since 1970.
	At int64
	// Over means that the event is done, skipped or a dead letter.
	Over bool
}

// SetsAside reports whether failing events leave their lane. They do if the consumer retries
// without a limit and doesn't guarantee any order between events.
func (c *Consumer) SetsAside() bool {
	return c.Settings.MaxAttempts == oncelog.NoLimit && !c.KeepsOrder()
}

// KeepsOrder reports whether the consumer's user has chosen a key, or a single lane.
func (c *Consumer) KeepsOrder() bool { return c.Settings.Key != defaultKey || len(c.Lanes) == 1 }

// MostRedeliveries returns how many events a claim of separate events can have.
func (c *Consumer) MostRedeliveries() int {
	if c.HasShelf() {
		return MaxWoken
	}
	return MaxRedeliveries
}

// retryPause returns the pause after a number of failed attempts, in ticks. It doubles each time,
// up to a minute for a consumer that retries without a limit, and up to 256 s otherwise.
//
// The result is replicated state, so it must be the same in all versions. "oncelog consume" has the
// same pauses for its own retries, but doesn't share this function, so that they can change.
func (c *Consumer) retryPause(attempts uint64) uint64 {
	pause := uint64(1000) << min(attempts-1, 8)
	if c.Settings.MaxAttempts == oncelog.NoLimit {
		pause = min(pause, 60_000)
	}
	return pause
}

// FindFailing returns the failing event at this position, or nil.
func (c *Consumer) FindFailing(id uint64) *Failing {
	if i, ok := c.searchFailing(id); ok {
		return &c.Failing[i]
	}
	return nil
}

func (c *Consumer) searchFailing(id uint64) (int, bool) {
	return slices.BinarySearchFunc(c.Failing, id, func(f Failing, id uint64) int { return cmp.Compare(f.ID, id) })
}

// FirstAside returns the first event that was set aside, or nil if there is none.
func (c *Consumer) FirstAside() *Failing {
	if i := slices.IndexFunc(c.Failing, func(f Failing) bool { return f.Aside }); i >= 0 {
		return &c.Failing[i]
	}
	return nil
}

// Aside returns how many events were set aside.
func (c *Consumer) Aside() (n int) {
	for _, f := range c.Failing {
		if f.Aside {
			n++
		}
	}
	return n
}

// RoomAside returns how many more dead letters and postponed events can be set aside. There is room for all dead letters
// next to the events that were set aside in the usual way.
func (c *Consumer) RoomAside() int { return max(maxDeadLetters+MaxAside-c.Aside(), 0) }

// CountFailing returns how many of the events in Failing aren't merely due.
func (c *Consumer) CountFailing() (n int) {
	for i := range c.Failing {
		if !c.Failing[i].IsOnlyDue() {
			n++
		}
	}
	return n
}

// Unclaimed returns the positions of the set-aside events that a worker can get at a tick, sorted.
func (c *Consumer) Unclaimed(tick uint64) (ids []uint64) {
	if len(c.Failing) == 0 {
		return nil
	}
	claimed := c.Redelivering(false, tick)
	for _, f := range c.Failing {
		if f.Aside && tick >= f.Wait && !claimed[f.ID] {
			ids = append(ids, f.ID)
		}
	}
	return ids
}

// Redelivering returns all events for which [Consumer.IsRedelivering] is true.
func (c *Consumer) Redelivering(dead bool, tick uint64) map[uint64]bool {
	claimed := make(map[uint64]bool)
	for _, k := range c.Claims {
		if k.Dead != dead || tick >= k.Until {
			continue
		}
		for _, p := range k.Redeliveries {
			claimed[p.ID] = true
		}
	}
	return claimed
}

// IsRedelivering reports whether a claim of separate events includes this one. A claim whose lease
// has ended by the tick doesn't count.
func (c *Consumer) IsRedelivering(id uint64, dead bool, tick uint64) bool {
	isEvent := func(p Redelivery) bool { return p.ID == id }
	return slices.ContainsFunc(c.Claims, func(k Claim) bool {
		return k.Dead == dead && tick < k.Until && slices.ContainsFunc(k.Redeliveries, isEvent)
	})
}

// RedeliveryClaims returns how many claims of separate events other workers have. Claims whose
// lease has ended by the tick don't count.
func (c *Consumer) RedeliveryClaims(member string, tick uint64) (n int) {
	for _, k := range c.Claims {
		if len(k.Redeliveries) > 0 && k.Member != member && tick < k.Until {
			n++
		}
	}
	return n
}

// track records that an event has failed.
func (c *Change) track(own *Consumer, f Failing, reason string) {
	if !own.Tracks {
		return
	}
	if i, known := own.searchFailing(f.ID); known {
		own.Failing[i] = f
	} else {
		own.Failing = slices.Insert(own.Failing, i, f)
	}
	c.Troubles = append(c.Troubles, Trouble{Consumer: own.Name, Failing: f, Reason: reason, At: c.now})
}

// forget removes the failing events for which isOver returns true.
func (c *Change) forget(own *Consumer, isOver func(*Failing) bool) {
	own.Failing = slices.DeleteFunc(own.Failing, func(f Failing) bool {
		over := isOver(&f)
		if over {
			c.Troubles = append(c.Troubles, Trouble{Consumer: own.Name, Failing: f, Over: true})
		}
		return over
	})
}

// forgetSettled removes the failing events that their lanes have passed.
func (c *Change) forgetSettled(own *Consumer) {
	if len(own.Failing) > 0 {
		c.forget(own, func(f *Failing) bool {
			lane := &own.Lanes[f.Lane]
			return !f.Aside && (lane.Fails == 0 || f.ID <= lane.Done)
		})
	}
}

// bury makes an event a dead letter. After a seek, the event may already be one.
func (c *Change) bury(own *Consumer, id, attempts uint64, reason string) {
	if i, found := slices.BinarySearch(own.Dead, id); !found {
		own.Dead = slices.Insert(slices.Clone(own.Dead), i, id)
	}
	letter := Letter{Consumer: own.Name, ID: id, Attempts: attempts, Reason: reason, GivenUpAt: c.now}
	c.Letters = append(c.Letters, letter)
}

// failLane counts a failure of a lane's first unsettled event. The event then blocks its lane, is
// set aside, waits on the shelf, or becomes a dead letter.
func (c *Change) failLane(own *Consumer, number int, s Step) {
	lane := &own.Lanes[number]
	if c.IsErased(s.Failed) { // a worker had the event at that time
		lane.pass(max(lane.Done, s.Failed))
		return
	}
	lane.Fails++
	lane.Suspect = max(lane.Suspect, s.Failed)
	pause := own.retryPause(lane.Fails)
	if s.HasPause {
		pause = s.Pause
	}
	f := Failing{ID: s.Failed, Lane: uint8(number), Attempts: lane.Fails}
	switch {
	case !own.IsBlocked() && (s.GiveUp || lane.Fails >= uint64(own.Settings.MaxAttempts)):
		c.bury(own, s.Failed, lane.Fails, s.Reason)
	case own.SetsAside() && s.Until != 0:
		c.shelveFailure(own, &s, lane.Fails)
	case own.SetsAside() && (lane.Fails >= asideAfter || s.Aside) && own.Aside() < MaxAside:
		f.Aside = true
		f.Wait = c.Tick + pause
		c.track(own, f, s.Reason)
	default: // includes events that should become dead letters while there's no room for more
		lane.Wait = c.Tick + pause
		c.track(own, f, s.Reason)
		return
	}
	lane.pass(s.Failed)
}

// failRedelivery counts a failure of an event that was claimed separately.
func (c *Change) failRedelivery(own *Consumer, p Redelivery, isDead bool, s Step) {
	if isDead {
		if _, found := slices.BinarySearch(own.Dead, p.ID); found {
			c.bury(own, p.ID, p.Attempts+1, s.Reason)
		}
		return
	}
	known := own.FindFailing(p.ID)
	if known == nil {
		return // someone skipped the event
	}
	f := *known
	f.Attempts++
	f.Suspect = false
	if !own.IsBlocked() && (s.GiveUp || f.Attempts >= uint64(own.Settings.MaxAttempts)) {
		c.bury(own, f.ID, f.Attempts, s.Reason)
		c.finishRedelivery(own, f.ID, false)
		return
	}
	if s.Until != 0 {
		c.shelveFailure(own, &s, f.Attempts)
		c.finishRedelivery(own, f.ID, false)
		return
	}
	f.Wait = c.Tick + own.retryPause(f.Attempts)
	if s.HasPause {
		f.Wait = c.Tick + s.Pause
	}
	c.track(own, f, s.Reason)
}

// finishRedelivery records that an event that was claimed separately is done.
func (c *Change) finishRedelivery(own *Consumer, id uint64, isDead bool) {
	if !isDead {
		// After "dead retry", thousands of events are failing, so forget would take too long for each one.
		if i, known := own.searchFailing(id); known {
			c.Troubles = append(c.Troubles, Trouble{Consumer: own.Name, Failing: own.Failing[i], Over: true})
			own.Failing = slices.Delete(own.Failing, i, i+1)
		}
		return
	}
	if i, found := slices.BinarySearch(own.Dead, id); found {
		own.Dead = slices.Delete(slices.Clone(own.Dead), i, i+1)
		c.Letters = append(c.Letters, Letter{Consumer: own.Name, ID: id, Removed: true})
	}
}

// redeliver grants a claim of separate events: events that were set aside or, with t.Dead, dead
// letters. The claim will have the given number.
func (c *Change) redeliver(own *Consumer, t *Take, number uint64) (granted []Redelivery) {
	for _, id := range t.Gone {
		if f := own.FindFailing(id); f != nil && f.Aside && !own.IsBlocked() {
			c.bury(own, id, f.Attempts, goneReason)
			c.finishRedelivery(own, id, false)
		}
	}
	claims := 0
	for _, k := range slices.Clone(own.Claims) {
		switch {
		case len(k.Redeliveries) == 0:
		case c.Tick >= k.Until:
			c.expire(own, k)
		default:
			claims++
		}
	}
	if len(t.Redeliveries) == 0 || claims >= MaxRedeliveryClaims || own.IsStopped() && !t.Dead {
		return nil
	}
	claimed := own.Redelivering(t.Dead, c.Tick)
	for i, p := range t.Redeliveries {
		if claimed[p.ID] || !own.awaitsRedelivery(p.ID, t.Dead) {
			continue
		}
		if !t.Dead {
			f := own.FindFailing(p.ID)
			if !f.Aside || c.Tick < f.Wait || f.Suspect && len(t.Redeliveries) > 1 {
				continue
			}
			p.Attempts = f.Attempts
		}
		if len(t.Held) > 0 && !c.hold(own, t.Held[i], number) {
			if t.Dead {
				c.reserve(own, t.Held[i])
				break // Its worker would pass over this letter if it got a later one.
			}
			continue
		}
		granted = append(granted, p)
	}
	own.Tracks = own.Tracks || len(granted) > 0 // otherwise the store would lose the redeliveries
	return granted
}

// awaitsRedelivery reports whether an event is still a dead letter, or still failing.
func (c *Consumer) awaitsRedelivery(id uint64, isDead bool) bool {
	if !isDead {
		return c.FindFailing(id) != nil
	}
	_, found := slices.BinarySearch(c.Dead, id)
	return found
}

// hold gives a lane to a claim of separate events, and reports whether the lane was free.
func (c *Change) hold(own *Consumer, number uint8, claim uint64) bool {
	if int(number) >= len(own.Lanes) {
		return false
	}
	lane := &own.Lanes[number]
	c.expireHolder(own, lane)
	if lane.Claim != 0 {
		return false
	}
	lane.Claim = claim
	if lane.Fails == 0 {
		lane.Wait = 0 // It may have been reserved.
	}
	return true
}

// reserve keeps a busy lane free for a dead letter for some seconds, in case its claim ends.
func (c *Change) reserve(own *Consumer, number uint8) {
	const milliseconds = 5000
	if int(number) < len(own.Lanes) {
		own.Lanes[number].Wait = max(own.Lanes[number].Wait, c.Tick+milliseconds)
	}
}

// HeldLane is the [Step.Seen] of a separate event whose step names the lane that the event holds.
const HeldLane = 1

// freeLaneOf frees the lane of a separate event, so that it needn't wait for the other events of its claim.
func (c *Consumer) freeLaneOf(s Step, claim uint64) {
	if s.Seen == HeldLane && int(s.Lane) < len(c.Lanes) && c.Lanes[s.Lane].Claim == claim {
		c.Lanes[s.Lane].Claim = 0
	}
}

// HoldsLanes reports whether a claim has a lane.
func (c *Consumer) HoldsLanes(claim uint64) bool {
	return slices.ContainsFunc(c.Lanes, func(l Lane) bool { return l.Claim == claim })
}

// ackRedeliveries does the work of [Change.Ack] for a claim of separate events.
func (c *Change) ackRedeliveries(own *Consumer, claim *Claim, a *Ack) {
	for _, p := range a.Postponed {
		isInClaim := slices.ContainsFunc(claim.Redeliveries, func(e Redelivery) bool { return e.ID == p.ID })
		// Someone may have dropped the event while it ran.
		if !isInClaim || !own.awaitsRedelivery(p.ID, claim.Dead) {
			continue
		}
		c.finishRedelivery(own, p.ID, claim.Dead)
		c.postpone(own, p)
	}
	left := slices.DeleteFunc(slices.Clone(claim.Redeliveries), func(p Redelivery) bool {
		for _, s := range a.Steps {
			if s.Failed == p.ID || s.Done == p.ID {
				own.freeLaneOf(s, claim.Number)
			}
			if s.Failed == p.ID {
				c.failRedelivery(own, p, claim.Dead, s)
				return true
			}
			if s.Done == p.ID {
				// A refused postponement has just made the event a dead letter.
				if !slices.ContainsFunc(a.Postponed, func(e Postponement) bool { return e.ID == p.ID }) {
					c.finishRedelivery(own, p.ID, claim.Dead)
				}
				return true
			}
		}
		if a.All {
			c.finishRedelivery(own, p.ID, claim.Dead)
		}
		return a.All
	})
	claim.Redeliveries = left
}

// expireRedeliveries ends a claim of separate events whose lease has ended. If there were several
// events, nobody knows which of them is to blame. So none of them uses up an attempt, and each is
// delivered alone next time.
func (c *Change) expireRedeliveries(own *Consumer, claim *Claim) {
	if claim.Dead {
		return
	}
	if len(claim.Redeliveries) == 1 {
		c.failRedelivery(own, claim.Redeliveries[0], false, Step{Reason: silentReason})
		return
	}
	for _, p := range claim.Redeliveries {
		if f := own.FindFailing(p.ID); f != nil {
			f.Suspect = true
			c.Troubles = append(c.Troubles, Trouble{Consumer: own.Name, Failing: *f, Reason: silentReason, At: c.now})
		}
	}
}

// retriedReason is the reason of an event that [Change.Retry] has returned. It must never change.
const retriedReason = "it was a dead letter, and waits for a worker"

// Retry turns dead letters into events that are set aside, with no attempt used. It returns their number.
func (c *Change) Retry(r *Retry) (retried uint64, _ error) {
	own := c.edit(r.Name)
	if own == nil {
		return 0, ErrUnknown
	}
	most := uint64(own.RoomAside())
	var left []uint64
	named := slices.Sorted(slices.Values(r.IDs))
	for _, id := range own.Dead {
		_, isNamed := slices.BinarySearch(named, id)
		isWanted := len(named) == 0 || isNamed
		// A worker for dead letters may have the event. After a seek, its lane may be retrying it.
		isRunning := own.IsRedelivering(id, true, c.Tick) || own.FindFailing(id) != nil
		if !isWanted || isRunning || retried == most {
			left = append(left, id)
			continue
		}
		own.Tracks = true
		c.track(own, Failing{ID: id, Aside: true, WasDead: true}, retriedReason)
		c.Letters = append(c.Letters, Letter{Consumer: own.Name, ID: id, Removed: true})
		retried++
	}
	own.Dead = left
	return retried, nil
}
