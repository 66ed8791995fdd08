package consume

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// blockedByDead is the reason why a consumer doesn't hand out events.
const blockedByDead = "dead letters"

// After a background count, the next one must wait restAfterCount times as long as the count took.
// This limits counting to a twentieth of a CPU core.
const restAfterCount = 20

// maxCountTime limits a background count, so that the other consumers get their turn.
const maxCountTime = time.Minute

// measured is the measured lag of a consumer.
type measured struct {
	consumer *consumer.Consumer
	// erased is how many events had been erased before the count began.
	erased uint64
	// reached is the position up to which events have been counted.
	reached uint64
	done    uint64
	lag     uint64
	oldest  time.Time
	// nextDue is the due time of the event after reached, if that has ended the count.
	nextDue time.Time
	// isPartial means that the count ran out of time.
	isPartial bool
	// aside is when the first of the consumer's set-aside events was due.
	aside time.Time
	// waiting maps the position of a failing event to the number of events behind it in its lane.
	waiting map[uint64]uint64
	worst   failure
	// isOvertaken means that retention has removed events that the consumer still needs.
	isOvertaken bool
	// next is the earliest time for another measurement, unless a caller needs an exact lag.
	next time.Time
}

// Consumer returns a consumer with its claims.
func (k *Keeper) Consumer(ctx context.Context, name string) (oncelog.Consumer, error) {
	_, c, err := k.find(ctx, name, true)
	if err != nil {
		return oncelog.Consumer{}, err
	}
	// This may be the response to a request that has changed the consumer, so return it even if
	// counting would take too long.
	m, err := k.measure(context.WithoutCancel(ctx), c, true, k.soon())
	if err != nil {
		return oncelog.Consumer{}, err
	}
	shown, now := k.show(c, m), k.now()
	for _, claim := range c.Claims {
		own := oncelog.ConsumerClaim{
			Claim: claim.Number, Member: claim.Member, Through: claim.Through,
			Left: time.Duration(max(claim.Until, now)-now) * time.Millisecond,
		}
		for i, lane := range c.Lanes {
			if lane.Claim == claim.Number {
				own.Lanes = append(own.Lanes, i)
			}
		}
		shown.Claims = append(shown.Claims, own)
	}
	shown.Failures, err = k.describe(ctx, c, m.waiting)
	return shown, err
}

// Consumers returns all consumers without their claims.
func (k *Keeper) Consumers(ctx context.Context) ([]oncelog.Consumer, error) {
	if err := k.Cluster.CatchUp(ctx); err != nil {
		return nil, err
	}
	state := k.FSM.Consumers()
	all, until := make([]oncelog.Consumer, 0, len(state.All())), k.soon()
	for _, c := range state.All() {
		m, err := k.measure(context.WithoutCancel(ctx), c, false, until)
		if err != nil {
			return nil, err
		}
		all = append(all, k.show(c, m))
	}
	return all, nil
}

// Known returns the consumers that this node knows, without their claims. If counting their lags
// takes longer than ctx, counting continues in the background. Known then returns the last known
// lags, and omits consumers without one.
func (k *Keeper) Known(ctx context.Context) []oncelog.Consumer {
	if len(k.FSM.Consumers().All()) == 0 {
		return nil
	}
	select {
	case <-k.measuring.DoChan("", k.measureAll):
	case <-ctx.Done():
	}
	return k.lastMeasured()
}

// lastMeasured returns the consumers that have been measured, with their last known lags.
func (k *Keeper) lastMeasured() (all []oncelog.Consumer) {
	k.mu.Lock()
	lags := maps.Clone(k.lags)
	k.mu.Unlock()
	for _, c := range k.FSM.Consumers().All() {
		if m := lags[c.Name]; m != nil {
			all = append(all, k.show(c, *m))
		}
	}
	return all
}

// FurthestBehind returns up to n of the consumers that this node knows, most urgent first. It also
// returns the total number of consumers.
func (k *Keeper) FurthestBehind(ctx context.Context, n int) (first []oncelog.Consumer, count int) {
	const patience = 100 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	all := k.Known(ctx)
	sortByNeed(all, k.Clock())
	return all[:min(n, len(all))], len(k.FSM.Consumers().All())
}

// sortByNeed sorts consumers into four groups: blocked consumers, consumers with failing events,
// those with dead letters, and the rest. Within a group, the longest wait comes first. Waits are
// compared in whole minutes, because the order would otherwise keep changing.
func sortByNeed(all []oncelog.Consumer, now time.Time) {
	group := func(c *oncelog.Consumer) int {
		switch {
		case c.Blocked != "":
			return 0
		case c.Failing > 0:
			return 1
		case c.Dead > 0:
			return 2
		}
		return 3
	}
	wait := func(c *oncelog.Consumer) time.Duration {
		if c.Oldest.IsZero() {
			return 0
		}
		return now.Sub(c.Oldest).Truncate(time.Minute)
	}
	slices.SortStableFunc(all, func(a, b oncelog.Consumer) int {
		return cmp.Or(cmp.Compare(group(&a), group(&b)), cmp.Compare(wait(&b), wait(&a)))
	})
}

// measureAll measures all consumers. k.measuring calls it, so that only one measurement is in
// progress.
func (k *Keeper) measureAll() (none any, err error) {
	for _, c := range k.FSM.Consumers().All() {
		if k.life.Err() == nil {
			// Reading the store only fails if the node is stopping.
			_, _ = k.measure(k.life, c, false, time.Now().Add(maxCountTime))
		}
	}
	return none, nil
}

// show returns a consumer without its claims. Events that were set aside are behind their lane's
// position, but aren't done.
func (k *Keeper) show(c *consumer.Consumer, m measured) oncelog.Consumer {
	shown := oncelog.Consumer{
		Name: c.Name, ConsumerSettings: c.Settings, Done: m.done,
		Lag:  min(m.lag+uint64(c.Aside()), oncelog.MaxLag),
		Dead: len(c.Dead), Failing: c.CountFailing(), Asked: k.askedAt(c.Name),
		Selection: selectionText(&c.Settings), Origin: k.origin(),
		NextDue: m.nextDue, PausedAt: timeOf(c.PausedAt), LastDone: timeOf(c.LastDone), LagIsPartial: m.isPartial,
	}
	// If a retried letter moved Done back, a sink would repeat all later events after a failover.
	holdsBack := func(f consumer.Failing) bool { return f.Aside && (!f.WasDead || f.WasPostponed && f.Attempts > 0) }
	if i := slices.IndexFunc(c.Failing, holdsBack); i >= 0 {
		shown.Done = min(shown.Done, c.Failing[i].ID-1)
	}
	shown.Oldest = earlierOf(m.oldest, m.aside)
	k.showShelf(&shown, c)
	// The measurement may be older than c, so it counts only for events that still fail.
	for _, f := range c.Failing {
		shown.Waiting += m.waiting[f.ID]
	}
	if !c.IsPaused() && m.worst.isStuck(k.Clock()) && k.isFailing(c, m.worst.id) {
		shown.Stuck = m.worst.id
	}
	if m.isOvertaken {
		shown.Blocked = oncelog.BlockedByRetention
		// The count passes over removed events, but they aren't done.
		for _, lane := range c.Lanes {
			shown.Done = min(shown.Done, lane.Done)
		}
	}
	if c.IsBlocked() {
		shown.Blocked = blockedByDead
	}
	return shown
}

// timeOf converts nanoseconds since 1970. It returns the zero time for 0.
func timeOf(nanoseconds int64) time.Time {
	if nanoseconds == 0 {
		return time.Time{}
	}
	return time.Unix(0, nanoseconds).UTC()
}

// origin returns the id of the oldest log that this one descends from through backups and
// recoveries, or this log's own id.
func (k *Keeper) origin() string {
	if all := k.FSM.Ancestors(); len(all) > 0 {
		return all[0].Cluster.String()
	}
	return k.FSM.Cluster().String()
}

// measure returns a consumer's lag. Unless exact is true, the result may be from an earlier
// measurement. If the time until is reached first, measure returns what it has counted so far, and
// the next call continues from there.
func (k *Keeper) measure(ctx context.Context, c *consumer.Consumer, exact bool, until time.Time) (measured, error) {
	last := k.Store.LastID()
	erased := k.Store.Erased().Len()
	isOvertaken := k.isOvertaken(ctx, c)
	begin := time.Now()
	k.mu.Lock()
	known := k.lags[c.Name]
	k.mu.Unlock()
	isCurrent := known != nil && known.consumer == c && known.erased == erased && known.isOvertaken == isOvertaken
	if known != nil && (isCurrent && known.reached >= last || !exact && begin.Before(known.next)) {
		return *known, nil
	}
	// Count again if the consumer has changed, or if counted events may have been erased or
	// removed.
	if !isCurrent || k.checkKept(ctx, c, known.done+1) != nil {
		worst, err := k.worstFailure(ctx, c)
		if err != nil {
			return measured{}, err
		}
		known = &measured{consumer: c, erased: erased, reached: last, worst: worst, isOvertaken: isOvertaken}
		if known.aside, err = k.firstAsideSince(ctx, c); err != nil {
			return *known, err
		}
		for _, lane := range c.Lanes {
			known.reached = min(known.reached, lane.Done)
		}
	}
	m, err := k.count(ctx, *known, last, until)
	if err != nil {
		return m, err
	}
	m.next = time.Now().Add(restAfterCount * time.Since(begin))
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lags[c.Name] = &m
	return m, nil
}

// firstAsideSince returns since when the first of a consumer's set-aside events has been due, or the zero time.
func (k *Keeper) firstAsideSince(ctx context.Context, c *consumer.Consumer) (time.Time, error) {
	f := c.FirstAside()
	if f == nil {
		return time.Time{}, nil
	}
	if f.WasPostponed { // It may have been stored months ago.
		trouble, _, err := k.FSM.Failing(c.Name, f.ID)
		return timeOf(trouble.At), err
	}
	r, found, err := k.event(ctx, new(oncelog.ConsumerSettings), f.ID)
	if !found {
		return time.Time{}, err
	}
	return r.ProcessedAt.Add(c.Settings.Delay), nil
}

// count adds the events after those that m has counted.
func (k *Keeper) count(ctx context.Context, m measured, last uint64, until time.Time) (measured, error) {
	if m.lag == oncelog.MaxLag {
		return m, nil
	}
	c, ahead := m.consumer, uint64(0)
	for _, lane := range c.Lanes {
		ahead = max(ahead, lane.Done)
	}
	sorter, held := newSorter(&c.Settings), heldLanes(c)
	waiting := make(map[uint64]uint64, len(held))
	maps.Copy(waiting, m.waiting) // other goroutines read the earlier measurement
	schedule := k.scheduleOf(c)
	var notDue *oncelog.Record
	reached, err := k.read(ctx, until, queryOf(&c.Settings, m.reached), last, func(r oncelog.Record) (more bool) {
		// Finding an event's lane may mean parsing its payload, so do it only where it matters.
		lane := -1
		if r.ID <= ahead || len(held) > 0 {
			lane = sorter.lane(&r)
			if r.ID <= c.Lanes[lane].Done {
				return true
			}
		}
		if !schedule.isDue(&r) {
			notDue = new(r)
			return false
		}
		if failing, ok := held[lane]; ok && r.ID > failing {
			waiting[failing]++
		}
		if m.lag == 0 {
			m.done = r.ID - 1
			m.oldest = schedule.dueAt(&r)
		}
		m.lag++
		return m.lag < oncelog.MaxLag
	})
	m.isPartial = reached < last && notDue == nil && m.lag < oncelog.MaxLag
	m.nextDue = time.Time{}
	if notDue != nil {
		m.nextDue = schedule.dueAt(notDue)
		reached = notDue.ID - 1 // Done must stay before this event, because a sink may seek to it.
	}
	m.reached, m.waiting = reached, waiting
	if m.lag == 0 {
		m.done = reached
	}
	return m, err
}
