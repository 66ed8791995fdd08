package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/place"
)

// keysView has the event_ids that it was given, in their order.
type keysView = client.View[[]string]

func addKey(keys *[]string, r oncelog.Record) { *keys = append(*keys, r.EventID) }

func requireShows(t *testing.T, v *keysView, want ...string) {
	t.Helper()
	var shown []string
	require.NoError(t, v.Read(t.Context(), func(keys *[]string) { shown = slices.Clone(*keys) }))
	require.Equal(t, want, shown)
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// clientWithHook returns a node's client, which calls hook after the header of each response has arrived.
func clientWithHook(t *testing.T, n *Node, hook func(*http.Response), options ...client.Option) *client.Client {
	t.Helper()
	log, err := n.Client(append(options, client.WithTransport(func(own *http.Transport) http.RoundTripper {
		t.Cleanup(own.CloseIdleConnections)
		return roundTripFunc(func(r *http.Request) (*http.Response, error) {
			res, err := own.RoundTrip(r)
			if err == nil {
				hook(res)
			}
			return res, err
		})
	}))...)
	require.NoError(t, err)
	return log
}

// publishFiller stores more events than one request of a view covers, in another topic.
func publishFiller(t *testing.T, n *Node, name string) {
	t.Helper()
	for batch := range 7 {
		events := make([]oncelog.Event, 10_000)
		for i := range events {
			events[i] = someEvent(fmt.Sprintf("%s-%d-%d", name, batch, i))
			events[i].Topic, events[i].Payload = "filler", []byte("{}")
		}
		_, err := n.service().PublishBatch(t.Context(), events)
		require.NoError(t, err)
	}
}

func erasePosition(t *testing.T, n *Node, id uint64) {
	t.Helper()
	_, err := n.service().Erase(t.Context(), oncelog.Erasure{IDs: []uint64{id}}, "")
	require.NoError(t, err)
}

func TestAViewShowsEachAcknowledgedEventOrFails(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		leader, followers := leaderOf(t, startCluster(t))
		log, err := followers[0].Client()
		require.NoError(t, err)
		defer log.Close()
		applied := 0
		view := client.NewView(log, oncelog.Query{}, func(keys *[]string, r oncelog.Record) {
			applied++
			addKey(keys, r)
		})
		requireShows(t, view)
		var want []string
		for i := range 20 {
			want = append(want, fmt.Sprint(i))
			publishNew(t, leader.Node, want[i], want[0])
			requireShows(t, view, want...)
		}

		require.NoError(t, errors.Join(leader.Crash(), followers[1].Crash()))
		var readers sync.WaitGroup
		begun := time.Now()
		for range 8 {
			readers.Go(func() {
				err := view.Read(t.Context(), func(*[]string) { t.Error("a read without a majority") })
				assert.True(t, client.Retryable(err))
				assert.ErrorIs(t, err, oncelog.ErrUnavailable)
			})
		}
		readers.Wait()
		require.LessOrEqual(t, time.Since(begun), 66*time.Second, "the readers don't fail one after the other")
		leader.restart()
		followers[1].restart()
		requireShows(t, view, want...)
		require.Equal(t, len(want), applied)
	})
}

func TestAWaitWithoutProgressCountsTowardAViewsTimeout(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		const timeout = 10 * time.Second
		leader, followers := leaderOf(t, startCluster(t))
		log, err := followers[0].Client(client.WithTimeout(timeout))
		require.NoError(t, err)
		defer log.Close()
		require.NoError(t, errors.Join(leader.Crash(), followers[1].Crash()))
		var readers sync.WaitGroup
		for _, q := range []oncelog.Query{{}, {Where: []string{"value"}}} {
			view := client.NewView(log, q, addKey)
			for _, delay := range []time.Duration{0, time.Millisecond, time.Second, 7 * time.Second} {
				readers.Go(func() {
					time.Sleep(delay)
					begun := time.Now()
					err := view.Read(t.Context(), nil)
					assert.WithinRange(t, time.Now(), begun.Add(timeout), begun.Add(timeout+timeout/10), "the call after %s", delay)
					assert.ErrorIs(t, err, oncelog.ErrUnavailable)
				})
			}
		}
		readers.Wait()
	})
}

// The first call uses the state for most of the timeout, and a request takes longer than the rest.
func TestAWaitForASuccessfulReadLeavesTheWholeTimeout(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := testNode(t, "alone")
		c.Middleware = func(api http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(3 * time.Second)
				api.ServeHTTP(w, r)
			})
		}
		log, err := startAlone(t, c).Client(client.WithTimeout(10 * time.Second))
		require.NoError(t, err)
		defer log.Close()
		view := client.NewView(log, oncelog.Query{}, addKey)
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { assert.NoError(t, view.Read(t.Context(), func(*[]string) { time.Sleep(8 * time.Second) })) })
		time.Sleep(2 * time.Second)
		requireShows(t, view)
	})
}

func TestAViewLogsItsWarningsOnce(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, _ := embed(t, testNode(t, "alone"))
		var output bytes.Buffer
		log, err := n.Client(client.WithLogger(slog.New(slog.NewTextHandler(&output, nil))))
		require.NoError(t, err)
		defer log.Close()
		unknown := client.NewView(log, oncelog.Query{Topics: []string{"ordr"}}, addKey)
		typo := client.NewView(log, oncelog.Query{Where: []string{"vaule>0"}}, addKey)
		prefix := client.NewView(log, oncelog.Query{Allowed: oncelog.TopicPatterns{"ord*"}}, addKey)
		requireShows(t, unknown)
		requireShows(t, typo)
		requireShows(t, prefix)
		require.Empty(t, output.String(), "an empty log has no topics yet")

		publishNew(t, n, "a", "b", "c")
		for erased := range uint64(2) { // Each erasure makes the views start over.
			erasePosition(t, n, erased+1)
			requireShows(t, unknown)
			requireShows(t, typo)
		}
		requireShows(t, prefix, "c")

		var warnings []oncelog.Warning
		ctx := client.OnWarning(t.Context(), func(w oncelog.Warning) { warnings = append(warnings, w) })
		require.NoError(t, client.NewView(log, oncelog.Query{Topics: []string{"odrer"}}, addKey).Read(ctx, nil))
		require.Len(t, warnings, 1)
		require.Regexp(t, `ordr.*no such topic.*\n.*vaule`, output.String())
		require.Equal(t, 2, strings.Count(output.String(), "\n"), output.String())
	})
}

func TestReadersOnlyShareACatchUpThatBeganAfterTheirCall(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, _ := embed(t, testNode(t, "alone"))
		var requests atomic.Int64
		released := make(chan struct{})
		view := client.NewView(clientWithHook(t, n, func(*http.Response) {
			requests.Add(1)
			<-released
		}), oncelog.Query{}, addKey)
		var readers sync.WaitGroup
		readers.Go(func() { assert.NoError(t, view.Read(t.Context(), nil)) })
		time.Sleep(100 * time.Millisecond)
		require.EqualValues(t, 1, requests.Load())

		publishNew(t, n, "own")
		for range 10 {
			readers.Go(func() {
				assert.NoError(t, view.Read(t.Context(), func(keys *[]string) { assert.Equal(t, []string{"own"}, *keys) }))
			})
		}
		synctest.Wait()
		close(released)
		readers.Wait()
		require.EqualValues(t, 2, requests.Load())
	})
}

func TestAViewStartsOverAfterAnErasureOrAPanic(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, log := embed(t, testNode(t, "alone"))
		panics := true
		view := client.NewView(log, oncelog.Query{}, func(keys *[]string, r oncelog.Record) {
			addKey(keys, r)
			if r.EventID == "c" && panics {
				panic("a bug")
			}
		})
		publishNew(t, n, "a", "b")
		requireShows(t, view, "a", "b")
		erasePosition(t, n, 2)
		requireShows(t, view, "a")

		publishNew(t, n, "c")
		require.PanicsWithValue(t, "a bug", func() { _ = view.Read(t.Context(), nil) })
		panics = false
		requireShows(t, view, "a", "c")
		require.Panics(t, func() { _ = view.Read(t.Context(), func(*[]string) { panic("another bug") }) })
		requireShows(t, view, "a", "c")

		for _, q := range []oncelog.Query{{Limit: 1}, {After: oncelog.Newest}, {Before: 2}, {Order: oncelog.ByTime}, {Where: []string{"="}}} {
			require.ErrorIs(t, client.NewView(log, q, addKey).Read(t.Context(), nil), oncelog.ErrInvalidQuery, "%+v", q)
		}
		require.NoError(t, n.Close())
		require.ErrorIs(t, view.Read(t.Context(), nil), oncelog.ErrClosed)
	})
}

func TestAViewAndRetention(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, log := embed(t, testNode(t, "alone"))
		keepTwo := oncelog.RetentionRule{Topic: "order", MaxEvents: 2}
		view, whole := client.NewView(log, oncelog.Query{Partial: true}, addKey), client.NewView(log, oncelog.Query{}, addKey)
		publishNew(t, n, "a", "b", "c")
		requireShows(t, view, "a", "b", "c")
		requireShows(t, whole, "a", "b", "c")

		removeEvents(t, n, keepTwo)
		requireShows(t, view, "a", "b", "c")
		requireShows(t, whole, "a", "b", "c")
		requireShows(t, client.NewView(log, oncelog.Query{Partial: true}, addKey), "b", "c")
		requireShows(t, client.NewView(log, oncelog.Query{Whole: 2}, addKey), "b", "c")
		require.ErrorIs(t, client.NewView(log, oncelog.Query{}, addKey).Read(t.Context(), nil), oncelog.ErrTrimmed)

		// The view is one more place that has what retention has removed.
		_, err := n.service().Erase(t.Context(), oncelog.Erasure{Expired: true}, "")
		require.NoError(t, err)
		requireShows(t, view, "b", "c")

		publishNew(t, n, "d", "e", "f")
		removeEvents(t, n, keepTwo)
		requireShows(t, view, "e", "f")
		for range 2 {
			require.ErrorIs(t, whole.Read(t.Context(), nil), oncelog.ErrTrimmed)
		}
	})
}

// Retention removes more of one topic after each response, while the view is still reading the old events of another.
func TestRetentionCannotKeepAViewFromLoading(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, _ := embed(t, testNode(t, "alone"))
		publishFiller(t, n, "kept")
		keepOne := oncelog.RetentionRule{Topic: "order", MaxEvents: 1}
		publishNew(t, n, "removed", "0")
		removeEvents(t, n, keepOne)
		trims := 0
		view := client.NewView(clientWithHook(t, n, func(res *http.Response) {
			if res.StatusCode == http.StatusOK && res.Request.URL.Query().Get("after") == "" {
				trims++
				publishNew(t, n, fmt.Sprint(trims))
				removeEvents(t, n, keepOne)
			}
		}), oncelog.Query{Where: []string{"value"}, Partial: true}, addKey)
		require.NoError(t, view.Read(t.Context(), nil))
		requireShows(t, view, "1")
	})
}

// Both logs end at the same position.
func TestAViewStartsOverAfterARestore(t *testing.T) {
	t.Parallel()
	to := place.Directory(t.TempDir())
	var current atomic.Pointer[Node]
	current.Store(startAlone(t, aloneWith(t, to)))
	log, err := current.Load().Client(client.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		return current.Load().api.DialLocal(ctx, network, addr)
	}))
	require.NoError(t, err)
	defer log.Close()
	view := client.NewView(log, oncelog.Query{}, addKey)

	publishNew(t, current.Load(), "a", "b")
	copied := awaitCopied(t, current.Load())
	publishNew(t, current.Load(), "lost")
	requireShows(t, view, "a", "b", "lost")
	require.NoError(t, current.Load().Crash())

	c := testNode(t, "alone")
	_, err = Restore(t.Context(), RestoreConfig{From: to, DataDir: c.DataDir, Name: c.Name, UntilEntry: copied.Entry})
	require.NoError(t, err)
	current.Store(startAlone(t, c))
	publishNew(t, current.Load(), "new")
	requireShows(t, view, "a", "b", "new")
}

func TestAViewWithATokenForOneTopic(t *testing.T) {
	t.Parallel()
	n, log := embed(t, securedNode(t))
	token, err := log.CreateToken(t.Context(), access.Settings{Name: "orders", Can: reader.Can, Topics: []string{"order"}})
	require.NoError(t, err)
	limited, err := n.Client(client.WithToken(token.Text))
	require.NoError(t, err)
	defer limited.Close()
	other := someEvent("secret")
	other.Topic = "salary"
	_, err = n.service().PublishBatch(t.Context(), []oncelog.Event{someEvent("a"), someEvent("b"), other})
	require.NoError(t, err)

	views := []*keysView{
		client.NewView(limited, oncelog.Query{}, addKey), client.NewView(limited, oncelog.Query{Topics: []string{"order"}}, addKey),
	}
	for _, view := range views {
		requireShows(t, view, "a", "b")
	}
	erasePosition(t, n, 1)
	for _, view := range views {
		requireShows(t, view, "b")
	}
	requireShows(t, client.NewView(limited, oncelog.Query{Allowed: oncelog.TopicPatterns{"sal*"}}, addKey))
	forbidden := client.NewView(limited, oncelog.Query{Topics: []string{"salary"}}, addKey)
	require.ErrorContains(t, forbidden.Read(t.Context(), nil), "may not read")
}

func TestAViewOfALongLog(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, _ := embed(t, testNode(t, "alone"))
		publishNew(t, n, "first", "second", "third")
		publishFiller(t, n, "early")
		publishFiller(t, n, "late")
		publishNew(t, n, "last")
		rare := oncelog.Query{Where: []string{"value=100"}}

		// Each call only has time for one request, and the second stride has no match.
		var asked []string
		slowly := func(res *http.Response) {
			asked = append(asked, res.Request.URL.Query().Get("after"))
			time.Sleep(time.Second)
		}
		view := client.NewView(clientWithHook(t, n, slowly), rare, addKey)
		for calls := 1; ; calls++ {
			ctx, cancel := context.WithTimeout(t.Context(), 1900*time.Millisecond)
			err := view.Read(ctx, nil)
			cancel()
			if err == nil {
				break
			}
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.Less(t, calls, 4, "each call continues where the last one has stopped: %v", asked)
		}
		asked = nil
		requireShows(t, view, "first", "second", "third", "last")
		require.Equal(t, []string{"140004"}, asked, "a current view examines no event again")

		// The client's timeout doesn't end a call while the view advances.
		view = client.NewView(clientWithHook(t, n, slowly, client.WithTimeout(1500*time.Millisecond)), rare, addKey)
		var readers sync.WaitGroup
		for range 2 {
			readers.Go(func() { assert.NoError(t, view.Read(t.Context(), nil)) })
		}
		readers.Wait()

		// An erasure comes between any two requests. Each call ends anyway, and the next one notices.
		next := []uint64{1, 2, 3}
		view = client.NewView(clientWithHook(t, n, func(*http.Response) {
			erasePosition(t, n, next[0])
			next = append(next[1:], next[len(next)-1]+1)
		}), rare, addKey)
		require.NoError(t, view.Read(t.Context(), nil))
		requireShows(t, view, "last")
	})
}

func TestAViewNeedsOneNodeThatSendsTheEpoch(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t, func(c *Config) {
			if c.Name == "n3" {
				return
			}
			c.Middleware = func(api http.Handler) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					r.Header.Del("Prefer") // as if the node had an earlier version
					api.ServeHTTP(w, r)
				})
			}
		})
		publishNew(t, nodes[0].Node, "a")
		viewAt := func(targets ...string) *keysView {
			log, err := client.New(targets, client.WithHTTPClient(httpClientOf(nodes[0].Node)))
			require.NoError(t, err)
			return client.NewView(log, oncelog.Query{}, addKey)
		}
		mixed := viewAt(nodes[0].Addr(), nodes[1].Addr(), nodes[2].Addr())
		for range 4 {
			requireShows(t, mixed, "a")
		}
		err := viewAt(nodes[0].Addr(), nodes[1].Addr()).Read(t.Context(), nil)
		require.ErrorIs(t, err, errors.ErrUnsupported)
		require.ErrorContains(t, err, "upgrade it")
	})
}
