package client_test

import (
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// asSlow responds like answer, and says that the node is slow.
func asSlow(answer step) step {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Oncelog-Slow", "true")
		answer(w, r)
	}
}

// serves stores events, and has none to read.
func serves(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet {
		says("[]")(w, r)
		return
	}
	stores(1)(w, r)
}

// trio is a client of the nodes a, b and c. It records which of them get the requests.
type trio struct {
	*client.Client
	t *testing.T

	// mu guards the fields below.
	mu      sync.Mutex
	answers [3]step
	visits  string
}

// newTrio returns a client that has learned that a is slow. It's a's turn again.
func newTrio(t *testing.T, options ...client.Option) *trio {
	t.Helper()
	n := &trio{t: t, answers: [3]step{asSlow(serves), serves, serves}}
	var targets []string
	for i, name := range "abc" {
		targets = append(targets, newNode(t, func(w http.ResponseWriter, r *http.Request) {
			n.mu.Lock()
			n.visits += string(name)
			answer := n.answers[i]
			n.mu.Unlock()
			answer(w, r)
		}).URL)
	}
	n.Client = newClient(t, targets, options...)
	require.Equal(t, "abc", n.route(3, n.write))
	return n
}

func (n *trio) set(a, b, c step) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.answers = [3]step{a, b, c}
}

// route repeats a call, and returns the nodes that got its attempts.
func (n *trio) route(times int, call func()) (visits string) {
	for range times {
		call()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	visits, n.visits = n.visits, ""
	return visits
}

func (n *trio) write() {
	_, err := n.Publish(n.t.Context(), event("a"))
	require.NoError(n.t, err)
}

func (n *trio) reads(consistency oncelog.Consistency) func() {
	return func() {
		for _, err := range n.Events(n.t.Context(), oncelog.Query{}, consistency) {
			require.NoError(n.t, err)
		}
	}
}

func TestAvoidsASlowNode(t *testing.T) {
	t.Parallel()
	for _, options := range [][]client.Option{nil, {client.WithoutJoining()}} {
		synctest.Test(t, func(t *testing.T) {
			n := newTrio(t, options...)
			require.Equal(t, "bbccbc", n.route(6, n.write), "the others share its turns")
			require.Equal(t, "bbccbc", n.route(6, n.reads(oncelog.Linearizable)))

			time.Sleep(time.Minute)
			require.Equal(t, "abcbbc", n.route(6, n.write), "one request finds out that it's still slow")
			n.set(serves, serves, serves)
			time.Sleep(time.Minute)
			require.Equal(t, "abcabc", n.route(6, n.write))
		})
	}
}

func TestScansAvoidASlowNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTrio(t)
		forbids := status(http.StatusForbidden)
		n.set(asSlow(forbids), forbids, forbids)
		require.Equal(t, "bbc", n.route(3, func() {
			_, err := n.Aggregate(t.Context(), oncelog.Aggregation{}, oncelog.Linearizable)
			require.Error(t, err)
		}))
	})
}

func TestStaleReadsIgnoreThatANodeIsSlow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTrio(t)
		var stale string
		for range 6 {
			require.NotEqual(t, "a", n.route(1, n.write))
			stale += n.route(1, n.reads(oncelog.Stale))
		}
		require.Equal(t, "bacbac", stale, "they get every second turn, as without the header")
	})
}

func TestFindsTheLeaderAfterASlowOneHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTrio(t)
		n.set(asLeader(serves), serves, serves)
		time.Sleep(time.Minute)
		require.Equal(t, "aaa", n.route(3, n.write))
		n.set(asSlow(serves), serves, asLeader(serves))
		require.Equal(t, "abccc", n.route(5, n.write))
		require.NotContains(t, n.route(6, n.reads(oncelog.Linearizable)), "a")
	})
}

func TestUsesASlowNodeIfTheOthersFail(t *testing.T) {
	t.Parallel()
	busy := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Retry-After", "5")
		fails(oncelog.ErrQueueFull)(w, r)
	}
	for name, fault := range map[string]step{"drops": drops, "no quorum": fails(oncelog.ErrNotApplied), "busy": busy} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n, begun := newTrio(t, client.WithoutJoining()), time.Now()
				n.set(asSlow(serves), fault, fault)
				require.Equal(t, "ba", n.route(1, n.write))
				require.Zero(t, time.Since(begun), "no pause follows a detour")
				require.Equal(t, "bca", n.route(1, n.write), "the usual turns")
				require.Less(t, time.Since(begun), time.Second)
			})
		})
	}
}

func TestANodeThatHasJustFailedGetsNoDetours(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTrio(t)
		n.set(asSlow(serves), fails(oncelog.ErrNotApplied), serves)
		require.Equal(t, "ba"+"bc"+"c"+"bc"+"c", n.route(5, n.write))
	})
}

func TestAFailedDetourMayHaveStoredTheEvent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTrio(t)
		n.set(asSlow(fails(oncelog.ErrForbidden)), drops, drops)
		_, err := n.Publish(t.Context(), event("a"))
		require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
	})
}

func TestUsesAllNodesIfAllAreSlow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTrio(t)
		n.set(asSlow(serves), asSlow(serves), asSlow(serves))
		n.route(3, n.write)
		require.Equal(t, "abcabc", n.route(6, n.write))

		balancer := newClient(t, []string{newNode(t, asSlow(stores(1))).URL})
		require.Equal(t, []uint64{1, 1}, publishTimes(t, balancer, event("a"), 2))
		require.Zero(t, n.Resent()+balancer.Resent())
	})
}

func TestACallThatCannotBeRetriedTakesNoDetour(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTrio(t, client.WithoutRetries())
		require.Equal(t, "abc", n.route(3, n.write))

		n = newTrio(t)
		require.Equal(t, "a", n.route(1, func() { _, _ = n.RevokeToken(t.Context(), "t") }))
	})
}
