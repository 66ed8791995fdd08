// Package consume serves the durable consumers of a cluster. It translates workers' requests into
// operations for the state machine.
//
// Nodes keep no consumer state of their own. The node that receives a request plans a claim based
// on its copy of the log, and the state machine grants the part of the plan that is still possible.
// Workers can therefore use any node, and switch nodes at any time.
package consume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/singleflight"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// renewInterval is how often a claim is renewed while its ack is being processed. It is less than a
// third of the shortest lease, which is how long the Go client waits for the response to a renewal.
const renewInterval = 250 * time.Millisecond

// Keeper serves the durable consumers on one node. Its methods may be called from any goroutine.
type Keeper struct {
	// Cluster proposes the operations.
	Cluster part.Cluster
	// FSM is the state machine.
	FSM *raftfsm.FSM
	// Store contains the events.
	Store *store.Store
	// Await waits for an event after a position that the query may select. See [follow.Waiter].
	Await func(ctx context.Context, q oncelog.Query, after uint64) (uint64, error)
	Self  uuid.UUID
	// Earliest returns a time that most clocks have reached, or the zero time. LastAged returns the last event that has
	// reached an age by the log's own time. Only a consumer with a delay or a shelf needs them.
	Earliest func() time.Time
	LastAged func(age time.Duration) uint64
	// Clock measures the age of events. It's optional, and defaults to time.Now.
	Clock func() time.Time
	// TestTick is optional. It returns the log's own time if that follows a test clock.
	TestTick func() uint64
	// AwaitAdvance is optional. It waits while a test clock advances.
	AwaitAdvance func(context.Context)
	// CheckKind returns an error unless all nodes know a kind of command.
	CheckKind func(context.Context, raftfsm.Kind) error

	// readTime is maxReadTime, except in tests.
	readTime time.Duration
	// measuring runs measureAll and measureOvertaken.
	measuring singleflight.Group
	// waking has the name of each consumer whose events a request is waking.
	waking sync.Map
	// background has the goroutines of inBackground.
	background sync.WaitGroup
	// mu guards the fields below.
	mu    sync.Mutex
	lines map[string]*line
	lags  map[string]*measured
	// asked maps a consumer's name to the last time that a worker asked this node for its events.
	asked map[string]time.Time
	// windows contains the events that the workers of a consumer read together.
	windows map[string]*window
	// knownLanes has an element for each consumer that keeps an order, and has had individual events.
	knownLanes map[string]*knownLanes
	// tick is the state machine's last tick, and seen is when this node saw it.
	tick uint64
	seen time.Time
	// life ends when Stop is called.
	life context.Context
	end  context.CancelFunc
}

// Start prepares the keeper for use. All exported fields must be set, except optional ones.
func (k *Keeper) Start() {
	if k.Clock == nil {
		k.Clock = time.Now
	}
	k.readTime = maxReadTime
	k.lines = make(map[string]*line)
	k.lags = make(map[string]*measured)
	k.asked = make(map[string]time.Time)
	k.windows = make(map[string]*window)
	k.knownLanes = make(map[string]*knownLanes)
	k.life, k.end = context.WithCancel(context.Background())
	k.changed(nil)
	k.FSM.OnConsumers(k.changed)
}

// Stop ends all waiting claims, which then return no events.
func (k *Keeper) Stop() {
	k.mu.Lock()
	k.end()
	k.mu.Unlock()
	k.background.Wait()
	// These wait for the measurements in progress.
	_, _, _ = k.measuring.Do("", k.measureAll)
	_, _, _ = k.measuring.Do("overtaken", k.measureOvertaken)
}

// inBackground runs a short task, unless the keeper has stopped. Stop waits for the task.
func (k *Keeper) inBackground(task func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.life.Err() == nil {
		k.background.Go(task)
	}
}

// changed records the log's own time. It also wakes the workers waiting for the named consumers, or
// all workers if names is nil.
func (k *Keeper) changed(names []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	state := k.FSM.Consumers()
	k.tick = state.Tick
	k.seen = time.Now()
	if names == nil {
		names = slices.Collect(maps.Keys(k.lines))
	}
	for _, name := range names {
		if l := k.lines[name]; l != nil {
			select {
			case l.woken <- struct{}{}:
			default:
			}
		}
		if state.Find(name) == nil {
			delete(k.lags, name)
			delete(k.knownLanes, name)
		}
	}
}

// NoteSkip lets waiting workers try again, because a test clock has moved ahead.
func (k *Keeper) NoteSkip() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, l := range k.lines {
		select {
		case l.skipped <- struct{}{}:
		default:
		}
	}
}

// now estimates the log's own time. The estimate is slightly behind the leader's time, so a lease
// that has expired here has also expired there, unless the leader has changed or the log made no
// progress.
func (k *Keeper) now() uint64 {
	if k.TestTick != nil {
		return k.TestTick()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.tick + uint64(time.Since(k.seen)/time.Millisecond)
}

// propose has the cluster apply operations. It returns errors meant for clients, or a
// [consumer.ErrChanged].
func (k *Keeper) propose(ctx context.Context, name string, operations ...raftfsm.Operation) (uint64, error) {
	result, err := k.Cluster.Propose(ctx, operations...)
	return result, explain(name, err)
}

// explain turns a rejection of the state machine into an error for clients. It returns other errors as they are.
func explain(name string, err error) error {
	switch {
	case errors.Is(err, consumer.ErrUnknown):
		return unknown(name)
	case errors.Is(err, consumer.ErrLost):
		return oncelog.ErrClaimLost
	case errors.Is(err, consumer.ErrFixed):
		return fmt.Errorf(`%w: %w; create a consumer with another name. So that it doesn't repeat every old event, `+
			`set its "after" to this consumer's position`, oncelog.ErrFixed, err)
	case errors.Is(err, consumer.ErrTooMany):
		fault := oncelog.FieldError{Detail: err.Error() + ": remove one that nobody needs"}
		return &oncelog.ValidationError{Fields: []oncelog.FieldError{fault}, What: "consumer"}
	}
	return err
}

func unknown(name string) error {
	return fmt.Errorf("%w: there is no consumer %q", oncelog.ErrNotFound, name)
}

// find returns a consumer and the state that contains it. If this node doesn't know the consumer,
// or the state must be current, find first catches up.
func (k *Keeper) find(ctx context.Context, name string, current bool) (consumer.State, *consumer.Consumer, error) {
	state := k.FSM.Consumers()
	if c := state.Find(name); c != nil && !current {
		return state, c, nil
	}
	if err := k.Cluster.CatchUp(ctx); err != nil {
		return state, nil, err
	}
	state = k.FSM.Consumers()
	c := state.Find(name)
	if c == nil {
		return state, nil, unknown(name)
	}
	return state, c, nil
}

// renewDuring keeps renewing the claim of an ack until the caller calls stop. The ack may be nil.
// Before the ack is in the log, this node may have to catch up, and to read the events of this
// claim and the next one. With a hanging disk, that can take longer than a lease.
//
// stop cancels a renewal in progress, and waits for it, so that nothing uses the cluster after the request.
func (k *Keeper) renewDuring(ctx context.Context, name string, a *wire.Ack) (stop func()) {
	if a == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() {
		for sleep.For(ctx, renewInterval) {
			_, _ = k.propose(ctx, name, raftfsm.NewAckClaim(consumer.Ack{Name: name, Claim: a.Claim}))
		}
	})
	return func() {
		cancel()
		renewer.Wait()
	}
}

// ConsumerSettings returns the settings of a consumer.
func (k *Keeper) ConsumerSettings(ctx context.Context, name string) (s oncelog.ConsumerSettings, err error) {
	_, c, err := k.find(ctx, name, false)
	if err != nil {
		return s, err
	}
	return c.Settings, nil
}

// PutConsumer creates or changes a consumer.
func (k *Keeper) PutConsumer(
	ctx context.Context, name string, s oncelog.ConsumerSettings,
) (oncelog.Consumer, bool, error) {
	for {
		put, state, err := k.planPut(ctx, name, s)
		if err != nil {
			return oncelog.Consumer{}, false, err
		}
		existing := state.Find(name)
		created, err := k.propose(ctx, name, append(guardOf(existing), raftfsm.NewPutConsumer(put))...)
		if isOutdated(err) {
			continue
		}
		if err != nil {
			return oncelog.Consumer{}, false, err
		}
		shown, err := k.Consumer(ctx, name)
		return shown, existing == nil && created == 1, err
	}
}

// guardOf returns an operation that fails its batch if an existing consumer was removed, or got another selection.
// Settings that were planned for that consumer have no start, so they would create a consumer at position 0.
func guardOf(existing *consumer.Consumer) []raftfsm.Operation {
	if existing == nil {
		return nil
	}
	// A claim without a worker and without lanes only compares the selection.
	guard := consumer.Take{Name: existing.Name, Selection: consumer.SelectionOf(&existing.Settings)}
	return []raftfsm.Operation{raftfsm.NewTakeLanes(guard)}
}

// isOutdated reports whether a guard has failed, so the change must be planned again.
func isOutdated(err error) bool {
	return errors.Is(err, consumer.ErrChanged) || errors.Is(err, oncelog.ErrNotFound)
}

// planPut checks a consumer's settings, and catches up. It returns the change, and the state that it was tried on.
func (k *Keeper) planPut(
	ctx context.Context, name string, s oncelog.ConsumerSettings,
) (put consumer.Put, state consumer.State, err error) {
	if err := oncelog.CheckConsumerName(name); err != nil {
		return put, state, err
	}
	if err := s.Validate(); err != nil {
		return put, state, err
	}
	if err := checkConditions(s.Where); err != nil {
		return put, state, err
	}
	if err := k.Cluster.CatchUp(ctx); err != nil {
		return put, state, err
	}
	whole := uint64(0)
	state = k.FSM.Consumers()
	c := state.Find(name)
	if len(s.Where) == 0 && (c == nil || c.Settings.Where == nil) {
		s.Where = nil // there are no conditions to remove
	}
	if s.Delay == oncelog.NoDelay && (c == nil || c.Settings.Delay == 0) {
		s.Delay = 0 // there is no delay to remove
	}
	if c != nil {
		s.After = 0 // it only matters for a new consumer
	} else if s.After, whole, err = k.start(ctx, s.After, s.Topics); err != nil {
		return put, state, err
	}
	// An existing consumer only starts to track failing events if it must, so repeating its settings changes nothing.
	tracks := c == nil || s.MaxAttempts == oncelog.NoLimit
	put = consumer.Put{Name: name, Settings: s, Whole: whole, Tracks: tracks}
	// Services repeat this request at each start, so a change that would be rejected stays out of the log.
	tried := state.Change(0)
	_, err = tried.Put(&put)
	if errors.Is(err, consumer.ErrFixed) {
		return put, state, k.addPosition(ctx, name, explain(name, err))
	}
	if err != nil {
		return put, state, explain(name, err)
	}
	return put, state, k.checkDelay(c, tried.Find(name))
}

// addPosition completes an [oncelog.ErrFixed] with the consumer's position, if it's available.
func (k *Keeper) addPosition(ctx context.Context, name string, fixed error) error {
	c, err := k.Consumer(ctx, name)
	if err != nil {
		return fixed
	}
	return fmt.Errorf("%w, which is %d", fixed, c.Done)
}

// checkConditions returns an [*oncelog.ValidationError] unless a consumer can have these conditions.
// With a mistyped one, it would permanently skip the events that were meant.
func checkConditions(where []string) error {
	invalid, ok := errors.AsType[*query.Error](query.CheckStrictly(where))
	if !ok {
		return nil
	}
	fault := oncelog.FieldError{Pointer: "/where", Detail: invalid.Detail}
	if i := slices.Index(where, invalid.Value); i >= 0 {
		fault.Pointer = fmt.Sprintf("/where/%d", i)
	}
	return &oncelog.ValidationError{Fields: []oncelog.FieldError{fault}, What: "consumer"}
}

// start converts the requested start of a consumer into a position. 0 requests the first stored
// event of the topics, and Newest the last one. start also returns whole, the first position from
// which no event may be missing. This node must have caught up.
func (k *Keeper) start(
	ctx context.Context, after uint64, topics oncelog.TopicPatterns,
) (position, whole uint64, err error) {
	last := k.Store.LastID()
	switch {
	case after == oncelog.Newest:
		return last, 0, nil
	case after > last:
		return 0, 0, &oncelog.CursorAheadError{Last: last, Log: k.FSM.Cluster().String()}
	case after > 0:
		return after, 0, nil
	}
	q := queryOf(&oncelog.ConsumerSettings{Topics: topics}, 0)
	q.Whole, q.Limit = 1, 1
	for {
		position = last
		var trimmed *oncelog.TrimmedError
		for r, err := range k.Store.Events(ctx, q) {
			if err != nil && !errors.As(err, &trimmed) {
				return 0, 0, err
			}
			if err == nil {
				position = min(last, r.ID-1)
			}
		}
		if trimmed == nil {
			return position, q.Whole, nil
		}
		q.Whole = trimmed.First // retention had already removed the events before this one
	}
}

// queryOf returns the query for a consumer's events after a position.
func queryOf(s *oncelog.ConsumerSettings, after uint64) oncelog.Query {
	q := oncelog.Query{Source: s.Source, Where: s.Where, After: after}
	for _, topic := range s.Topics {
		if topic[len(topic)-1] == '*' {
			q.Topics, q.Allowed = nil, s.Topics
			break
		}
		q.Topics = append(q.Topics, topic)
	}
	return q
}

// RemoveConsumer removes a consumer with its claims, its dead letters and its postponed events.
func (k *Keeper) RemoveConsumer(ctx context.Context, name string) error {
	// The log doesn't accept names that are invalid for a consumer.
	if _, _, err := k.find(ctx, name, false); err != nil {
		return err
	}
	_, err := k.propose(ctx, name, raftfsm.NewDeleteConsumer(consumer.Delete{Name: name}))
	return err
}
