package nemesis

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	// secretTimeout limits each request of the secrets.
	secretTimeout = 4 * time.Second
	// columnsPatience is a little more than a node's pause between two updates of its columns.
	columnsPatience = 1500 * time.Millisecond
	// erasureGrace is how long a long poll can catch up without confirming again.
	erasureGrace = time.Second
)

var allSecrets = oncelog.Query{Topics: []string{rig.SecretTopic}}

// secrets is a client that publishes one event after another, retries it and erases it, despite
// all faults. So the faults hit the nodes at all steps of their purges. It checks both
// promises of an erasure as it goes: after the response, no read or stream returns the event, and
// while no node is pending, no file contains it.
type secrets struct {
	*asker
	// sent counts the events, erased those whose erasure was acknowledged, and searches how often the
	// files were searched.
	sent, erased, searches int
	// inColumns counts the erased events whose password was in a file of columns just before.
	inColumns int
	// attempted is the position of the last event whose erasure was requested.
	attempted uint64
	// gone is the position of the last erased event. All earlier ones of the topic are erased too.
	gone atomic.Uint64
	// streamed counts the events that the streams have delivered in time.
	streamed atomic.Int64
	// late has an unseen for each event that a node applied only after the response to its erasure.
	late sync.Map
}

// unseen is an event that one run of a node must never send.
type unseen struct {
	node *cluster.Node
	run  int
	id   uint64
	// afterGrace means that the node still lacked the event when erasureGrace had passed.
	afterGrace bool
}

func (s *secrets) run(ctx context.Context) {
	var following sync.WaitGroup
	defer following.Wait()
	for i, n := range s.nodes {
		following.Go(func() { s.follow(ctx, n, rand.New(rand.NewPCG(s.seed, uint64(i)))) })
	}
	for sleep.For(ctx, rig.Between(s.random, 0, time.Second+s.size.extraErasePause)) {
		s.sent++
		patience := oneOf(s.random, 0, 0, columnsPatience)
		for !s.eraseNext(context.WithoutCancel(ctx), s.random.IntN(4) == 0, patience) {
			if !sleep.For(ctx, 200*time.Millisecond) {
				return
			}
		}
		for end := time.Now().Add(4 * time.Second); !s.checkFiles(ctx) && time.Now().Before(end); {
			sleep.For(ctx, 100*time.Millisecond)
		}
		// The history counts both payloads as the same one, so its checks reject a conflict.
		s.publishSecret(context.WithoutCancel(ctx), s.node(), 1+s.random.IntN(s.sent), "a guess: "+rig.SecretMark)
		s.checkFiles(ctx)
	}
}

// eraseNext publishes the last event and erases it, at random nodes. It reports whether that worked.
// If racing is set, a publisher retries the event during the erasure. Before the erasure, it waits up to
// patience for the password to reach a column.
func (s *secrets) eraseNext(ctx context.Context, racing bool, patience time.Duration) bool {
	first, ok := s.publishSecret(ctx, s.node(), s.sent, rig.SecretMark)
	if !ok {
		return false
	}
	wasInColumns := s.awaitColumns(ctx, patience)
	var retrying sync.WaitGroup
	defer retrying.Wait()
	if n := s.node(); racing {
		retrying.Go(func() { s.publishSecret(ctx, n, s.sent, rig.SecretMark) })
	}
	request, cancel := context.WithTimeout(ctx, secretTimeout)
	defer cancel()
	isFirstAttempt := s.attempted != first.ID
	s.attempted = first.ID
	erased, err := s.node().Client().Erase(request, oncelog.Erasure{IDs: []uint64{first.ID}})
	if err != nil {
		if errors.Is(err, oncelog.ErrCursorAhead) || errors.Is(err, oncelog.ErrInvalid) {
			s.fault(fmt.Errorf("the erasure of event %d: %w", first.ID, err))
		}
		return false
	}
	if isFirstAttempt && erased.Count != 1 {
		s.fault(fmt.Errorf("the first erasure of event %d reports %d events", first.ID, erased.Count))
	}
	s.erased++
	if wasInColumns {
		s.inColumns++
	}
	s.gone.Store(first.ID)
	s.checkReads(ctx, first.ID)
	return true
}

// awaitColumns reports whether a node has a password in its columns in time.
func (s *secrets) awaitColumns(ctx context.Context, patience time.Duration) bool {
	hasPassword := func(n *cluster.Node) bool { return hasColumns(n) && rig.HasInColumns(n, rig.SecretMark) }
	end := time.Now().Add(patience)
	for !slices.ContainsFunc(s.nodes, hasPassword) {
		if !time.Now().Before(end) || !sleep.For(ctx, 200*time.Millisecond) {
			return false
		}
	}
	return true
}

// publishSecret publishes the event with a number, and records that in the history.
func (s *secrets) publishSecret(ctx context.Context, n *cluster.Node, number int, password string) (oncelog.Receipt, bool) {
	ctx, cancel := context.WithTimeout(ctx, secretTimeout)
	defer cancel()
	e, o := rig.Event(rig.SecretTopic, fmt.Sprint(number)), s.begin(n, history.AskPublish)
	o.Key, e.Payload = e.Key(), fmt.Appendf(nil, `{"password":%q}`, password)
	r, err := publishOne(ctx, n, e)
	o.Back, o.Outcome = s.Now(), s.outcome(err)
	if err == nil {
		o.ID, o.Conflict, o.Outcome = r.ID, r.Conflict, outcomeOf[r.Status]
	}
	s.Add(o)
	return r, err == nil
}

// checkReads reads at all nodes right after the erasure of an event. It also notes the nodes that
// haven't even applied the event, for follow.
func (s *secrets) checkReads(ctx context.Context, id uint64) {
	graceEnd := time.Now().Add(erasureGrace)
	request, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var reading sync.WaitGroup
	defer reading.Wait()
	for _, n := range s.nodes {
		if !rig.Running(n) {
			continue
		}
		reading.Go(func() {
			isLate := s.noteIfLate(ctx, unseen{node: n, run: n.Runs(), id: id})
			for r, err := range n.Client().Events(request, allSecrets, oncelog.Linearizable) {
				if err == nil {
					s.fault(fmt.Errorf("%s returns the erased event %d", n, r.ID))
				}
			}
			if isLate && sleep.For(ctx, time.Until(graceEnd)) {
				s.noteIfLate(ctx, unseen{node: n, run: n.Runs(), id: id, afterGrace: true})
			}
		})
	}
}

// noteIfLate adds an event to s.late if its node hasn't applied it, and reports whether it did.
func (s *secrets) noteIfLate(ctx context.Context, u unseen) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	stats, err := u.node.Client().Stats(ctx, oncelog.Stale)
	if err != nil || stats.Unique >= u.id || u.node.Runs() != u.run {
		return false
	}
	s.late.Store(u, true)
	return true
}

// follow keeps a live stream or long polls open at a node, and starts over now and then. An event that arrives after
// the response to its erasure may have been on its way. So it's only a fault if the stream began
// after that response, or if the node didn't have the event by then. If a long poll gets the event by catching up
// at its start, the node has erasureGrace longer.
func (s *secrets) follow(ctx context.Context, n *cluster.Node, random *rand.Rand) {
	for sleep.For(ctx, 100*time.Millisecond) {
		if !rig.Running(n) {
			continue
		}
		gone, run := s.gone.Load(), n.Runs()
		stream, cancel := context.WithTimeout(ctx, rig.Between(random, time.Second, 20*time.Second))
		var caughtUpTo uint64
		for r, err := range oneOf(random, n.Client().Follow(stream, allSecrets), s.poll(stream, n, gone, &caughtUpTo)) {
			if err != nil {
				break
			}
			if _, late := s.late.Load(unseen{n, run, r.ID, r.ID <= caughtUpTo}); late || r.ID <= gone {
				s.fault(fmt.Errorf("a stream of %s sends the erased event %d; it began after the erasure of %d",
					n, r.ID, gone))
			}
			s.streamed.Add(1)
		}
		cancel()
	}
}

// poll yields the secrets after a position, with one long poll after another. Only their positions are set.
// It sets caughtUpTo to the node's newest position at the start of each poll.
func (s *secrets) poll(ctx context.Context, n *cluster.Node, after uint64, caughtUpTo *uint64) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		for sleep.For(ctx, 10*time.Millisecond) {
			page, newest, err := s.awaitPage(ctx, fmt.Sprintf("%s/events?topic=%s&wait=5&after=%d", n.URL(), rig.SecretTopic, after))
			if err != nil {
				yield(oncelog.Record{}, err)
				return
			}
			*caughtUpTo = newest
			for _, e := range page {
				if !yield(oncelog.Record{ID: e.ID}, nil) {
					return
				}
				after = e.ID
			}
		}
	}
}

func (s *secrets) awaitPage(ctx context.Context, url string) (page []struct{ ID uint64 }, newest uint64, _ error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, 0, err
	}
	request.Header.Set("Prefer", "epoch")
	response, err := s.lines.Do(request)
	if err != nil {
		return nil, 0, err
	}
	defer func() { _ = response.Body.Close() }()
	newest, _ = strconv.ParseUint(response.Header.Get("Oncelog-Newest"), 10, 64) // Without it, no event gets the grace.
	err = json.NewDecoder(response.Body).Decode(&page)                           // A problem isn't an array, so it fails too.
	return page, newest, err
}

// checkFiles searches the files of the running nodes if no node is pending, and reports whether it
// did. All events must be erased.
func (s *secrets) checkFiles(ctx context.Context) bool {
	if !isPurged(ctx, s.node()) {
		return ctx.Err() != nil
	}
	s.searches++
	for _, n := range s.nodes {
		if !rig.Running(n) {
			continue
		}
		// A retry without a response may just have reached the file, and the node only knows that once
		// it has applied or dropped the entry. So a find must outlast two more linearizable reads there.
		for round := 0; round == 0 || sleep.For(ctx, time.Second) && isPurged(ctx, n); round++ {
			found, err := rig.Grep(n.Dir(), rig.SecretMark)
			if err == nil && len(found) == 0 {
				break
			}
			if round == 2 {
				s.fault(errors.Join(err, fmt.Errorf("no node is pending, but %s has an erased event in %v", n, found)))
				break
			}
		}
	}
	return true
}

// isPurged reports whether a node says that no node is pending.
func isPurged(ctx context.Context, n *cluster.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, secretTimeout)
	defer cancel()
	e, err := n.Client().Erasures(ctx)
	return err == nil && len(e.Pending) == 0
}

// requireGone completes the last erasure, which also starts the purge of the last retries without the
// usual pause. Then no node's files may contain any of the events.
func (s *secrets) requireGone(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), "the last erasure", func(ctx context.Context) error {
		if !s.eraseNext(ctx, false, 0) {
			return errors.New("it has failed")
		}
		return nil
	}))
	require.NoError(t, s.err())
	rig.AwaitPurged(t, c)
	for _, n := range c.Alive() {
		require.Empty(t, rig.FilesWith(t, n.Dir(), rig.SecretMark))
	}
}

// String describes what was checked.
func (s *secrets) String() string {
	return fmt.Sprintf("erasures: %d, %d of a value in a column; events that streams sent before their erasure: %d; searches of the files: %d",
		s.erased, s.inColumns, s.streamed.Load(), s.searches)
}
