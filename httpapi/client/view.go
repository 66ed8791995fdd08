package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// View keeps a state in memory that is computed from events. It's safe for concurrent use. It only works during
// [View.Read], so it has no goroutine, and needs no Close.
type View[S any] struct {
	client *Client
	query  oncelog.Query
	apply  func(*S, oncelog.Record)
	// consistency is [oncelog.Stale] for a view from [NewStaleView].
	consistency oncelog.Consistency
	// begun counts the catch-ups that have begun.
	begun atomic.Uint64
	// advanced is the time from created to the last event or completed request.
	created  time.Time
	advanced atomic.Int64

	// turn is the lock for the fields below. The wait for a mutex would ignore the context, and stop the time
	// inside synctest.Test.
	turn chan struct{}
	// finished is the number of the last catch-up if it has succeeded, and 0 otherwise.
	finished uint64
	// state is nil if the view must start over.
	state *S
	// rest selects the events that state lacks.
	rest oncelog.Query
	// epoch is the log's epoch from when state began, or "" before the first response.
	epoch string
	// stalled is how much of the next request's time limit its call has spent waiting for its turn.
	stalled time.Duration
	// hasWarned is set once the view has dealt with the warnings about its query.
	hasWarned bool
}

// NewView returns a view of the events that match q, which must have no Order, Limit, After or Before.
//
// The state begins as the zero S, and apply adds each event to it once, in the order of the log. The view starts
// over with a new zero S after an erasure, a restore or a panic in apply, and if retention has removed events that
// it hasn't read yet. So apply must change nothing but the state.
//
// Read fails with an [oncelog.ErrTrimmed] if the state would lack events that retention has removed. With q.Since, only
// the events of that range count. If the state only needs the events that are left, set q.Partial.
//
// The view logs the node's warnings about q once, for example about a misspelled field, unless the context of Read
// has [OnWarning].
//
// A view has these limits:
//   - Any erasure rebuilds every view, whatever its topics are. That takes as long as the first load, including
//     apply. While erasures come faster than that, a Read whose deadline is too short for the whole rebuild never succeeds.
//   - Erased events stay in the view's memory until its next Read.
//   - The state keeps events that retention removes later, so a view that started earlier can show more.
func NewView[S any](c *Client, q oncelog.Query, apply func(state *S, r oncelog.Record)) *View[S] {
	return &View[S]{client: c, query: q, apply: apply, created: time.Now(), turn: make(chan struct{}, 1)}
}

// NewStaleView is like [NewView], but its Read only catches up with what a node has itself, so it needs neither the
// leader nor a majority. That suits a non-voting node in a distant region.
//
// The state can lack any number of recent events, even the caller's own, and keeps erased events until the node has
// applied their erasure. Give the client only one node: while its nodes disagree about erasures, the view keeps starting over.
func NewStaleView[S any](c *Client, q oncelog.Query, apply func(state *S, r oncelog.Record)) *View[S] {
	v := NewView(c, q, apply)
	v.consistency = oncelog.Stale
	return v
}

// Read calls read with a state that has every matching event that any node had acknowledged before the call, and
// no event that was erased before it. If Read can't make sure of that, for example without a majority, it returns an
// error instead. The next call continues where this one has stopped, unless the view must start over. Concurrent
// calls share their requests, and a wait for another call that makes no progress counts toward the client's timeout.
// A view from [NewStaleView] only promises what the node that responds has applied.
//
// Unless ctx has a deadline, Read takes as long as it keeps loading events. A proxy must pass on the headers Prefer
// and Oncelog-Epoch. Otherwise, the error is an [errors.ErrUnsupported].
// A panic in apply or read reaches the caller.
//
// Only one read or apply runs at a time, so read should copy what it needs, and return. It must not change or keep
// the state, or call Read. With a nil read, Read only catches up.
func (v *View[S]) Read(ctx context.Context, read func(state *S)) error {
	if q := &v.query; q.Order != oncelog.ByID || q.Limit != 0 || q.After != 0 || q.Before != 0 {
		return fmt.Errorf("%w: a view's query must have no Order, Limit, After or Before", oncelog.ErrInvalidQuery)
	}
	earlier := v.begun.Load() // These catch-ups may lack the caller's own event.
	called := time.Now()
	if err := v.takeTurn(ctx, called); err != nil {
		return err
	}
	defer func() { <-v.turn }()
	if v.finished <= earlier {
		number := v.begun.Add(1)
		v.stalled = v.stalledSince(called)
		v.finished = 0 // A catch-up that starts over and then fails leaves half a state.
		if err := v.catchUp(ctx); err != nil {
			return err
		}
		v.finished = number
	}
	if read != nil {
		read(v.state)
	}
	return nil
}

// takeTurn locks the view. The client's time limit starts again while another call keeps loading events.
func (v *View[S]) takeTurn(ctx context.Context, called time.Time) error {
	for {
		progress := v.lastProgress(called)
		waiting, cancel := v.client.limit(ctx, request{}, progress)
		select {
		case v.turn <- struct{}{}:
			cancel()
			return nil
		case <-waiting.Done():
			cancel()
		}
		if ctx.Err() != nil || v.lastProgress(called).Equal(progress) {
			return &noAnswerError{fmt.Errorf("the view is catching up: %w", ended(waiting)), oncelog.ErrUnavailable}
		}
	}
}

// stalledSince returns how much of a call's wait for its turn counts toward its time limit.
func (v *View[S]) stalledSince(called time.Time) time.Duration {
	if v.finished > 0 { // The call has only waited for successful ones, or for their read functions.
		return 0
	}
	// The outage may have just ended. A request without any time would make a healthy node seem silent.
	most := cmp.Or(v.client.timeout, callTimeout) / 10 * 9
	return min(time.Since(v.lastProgress(called)), most)
}

func (v *View[S]) noteProgress() { v.advanced.Store(int64(time.Since(v.created))) }

// lastProgress returns when the view last advanced, or called if that is later.
func (v *View[S]) lastProgress(called time.Time) time.Time {
	if advanced := v.created.Add(time.Duration(v.advanced.Load())); advanced.After(called) {
		return advanced
	}
	return called
}

// goal is the log as of a catch-up's first response. Later events and erasures don't change it, so they can't keep
// a catch-up from ending. The next one notices them.
type goal struct {
	// epoch is "" before the first response.
	epoch  string
	newest uint64
}

// mixedEpochs differs from every node's epoch, so it makes the next catch-up start over.
const mixedEpochs = "mixed"

// errNewEpoch means that the state may have events that the log no longer has.
var errNewEpoch = errors.New("the log has a new epoch")

// catchUp brings the state up to date.
func (v *View[S]) catchUp(ctx context.Context) (err error) {
	// Retention can also overtake a new state. The limit is for a gap that stays.
	const attempts = 3
	for range attempts {
		if v.state == nil {
			v.startOver()
		}
		err = v.load(ctx)
		isOutdated := errors.Is(err, errNewEpoch) || errors.Is(err, oncelog.ErrCursorAhead) || errors.Is(err, oncelog.ErrTrimmed)
		if !isOutdated {
			return err
		}
		v.state = nil
	}
	return err
}

// startOver begins a new state. Nodes report each gap to the view, which then decides whether it matters.
func (v *View[S]) startOver() {
	v.state, v.rest, v.epoch = new(S), v.query, ""
	v.rest.Partial = false
	v.rest.Whole = max(v.query.Whole, 1)
}

// load applies the events that the state lacks.
func (v *View[S]) load(ctx context.Context) error {
	var g goal
	for stride := uint64(minStride); ; {
		begun := time.Now()
		err := v.loadStride(ctx, &g, stride)
		if trimmed, ok := errors.AsType[*oncelog.TrimmedError](err); ok {
			if err := v.checkGap(ctx, trimmed, err); err != nil {
				return err
			}
			v.rest.Whole = trimmed.First
			continue
		}
		if err != nil {
			return err
		}
		v.noteProgress()
		if v.rest.After >= g.newest {
			return nil
		}
		if time.Since(begun) < quickStride {
			stride *= 2
		} else {
			stride = minStride
		}
	}
}

// checkGap returns nil if the view may continue after a gap. err is the error that has reported the gap.
func (v *View[S]) checkGap(ctx context.Context, gap *oncelog.TrimmedError, err error) error {
	switch {
	case gap.First <= v.rest.Whole: // The same request would fail again.
		return err
	case v.query.Partial && v.isBeforeItsStart():
		return nil
	case v.query.Partial || v.query.Whole > 0 || v.query.Since.IsZero():
		return err
	}
	return v.client.CheckRemoved(ctx, v.query, v.consistency)
}

// isBeforeItsStart reports whether the view has read nothing yet, or is still reading the old events of some topics, and
// hasn't reached those that retention had left of another. If retention then removes more, that topic just starts later.
// Starting over could repeat forever, because retention runs every few seconds.
func (v *View[S]) isBeforeItsStart() bool { return v.rest.After == 0 || v.rest.After+1 < v.rest.Whole }

const (
	// A request only covers a stride of positions. Otherwise, calls with short deadlines would never get past a long
	// run of events that don't match. After a quick request, the stride doubles, so removed events cost few requests.
	minStride   = 1 << 16
	quickStride = 25 * time.Millisecond

	// "Prefer: epoch" adds these headers to a response.
	epochHeader  = "Oncelog-Epoch"
	newestHeader = "Oncelog-Newest"
)

// loadStride applies the events of the next positions.
func (v *View[S]) loadStride(ctx context.Context, g *goal, stride uint64) error {
	continues := v.rest.After > 0
	r := &eventReader{client: v.client, query: v.rest, consistency: v.consistency, yield: v.add, responded: continues, waited: v.stalled}
	v.stalled = 0
	last := r.query.After + stride
	r.query.Before = last + 1
	get := request{accept: "application/json", searches: r.query.IsFiltered() || isRangeByID(&r.query), asksForEpoch: true}
	err := r.read(ctx, get, func(ctx context.Context, res *http.Response, stream *lines) error {
		newest, err := strconv.ParseUint(res.Header.Get(newestHeader), 10, 64)
		if err != nil {
			return fmt.Errorf("client: %w: its %s: %w", wire.ErrAnswer, newestHeader, err)
		}
		// In an empty log, every topic is unknown. The view's next request gets warnings again.
		if newest > 0 && !v.hasWarned {
			v.hasWarned = true
			v.client.logViewWarnings(ctx, res.Header)
		}
		if err := v.aim(g, res.Header.Get(epochHeader), newest); err != nil {
			return err
		}
		if err := r.takeArray(ctx, res, stream); err != nil {
			return err
		}
		// The view also passes the events that don't match, so that no node examines them again.
		// A stale read can reach a node that is behind the view.
		r.query.After = max(r.query.After, min(last, newest))
		return nil
	})
	v.rest = r.query
	return err
}

// aim sets the goal, unless an earlier response has. It returns errNewEpoch if the state is from another epoch.
func (v *View[S]) aim(g *goal, epoch string, newest uint64) error {
	if g.epoch != "" {
		g.newest = min(g.newest, newest) // A restore may have shortened the log since.
		if v.consistency == oncelog.Stale && epoch != g.epoch {
			v.epoch = mixedEpochs // This node may be behind, and return events that the first one had erased.
		}
		return nil
	}
	if v.epoch != "" && v.epoch != epoch {
		return errNewEpoch
	}
	*g = goal{epoch, newest}
	v.epoch = epoch
	return nil
}

// add applies an event.
func (v *View[S]) add(r oncelog.Record, _ error) (more bool) {
	state := v.state
	v.state = nil // If apply panics, and a caller such as net/http recovers, the state may have half of the event.
	v.apply(state, r)
	v.state = state
	v.noteProgress()
	return true
}
