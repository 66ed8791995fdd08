package node

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// frame contains the fields of a frame that the test needs.
type frame struct {
	Cluster struct {
		Leader string
		Health struct{ Text string }
	}
	Changes []struct {
		What, From, To, Why string
		Gap                 int64 `json:"gap_ms"`
	}
	AgreedIndex uint64 `json:"agreed_index"`
}

// watchCluster reads the frames of a node until enough returns true.
func watchCluster(t *testing.T, n *Node, enough func(*frame) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Addr()+"/cluster", http.NoBody)
	require.NoError(t, err)
	req.Header.Set("Accept", "text/event-stream")
	res, err := httpClientOf(n).Do(req)
	require.NoError(t, err)
	defer func() { _ = res.Body.Close() }()
	lines := bufio.NewScanner(res.Body)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		data, ok := strings.CutPrefix(lines.Text(), "data: ")
		var f frame
		if ok {
			require.NoError(t, json.Unmarshal([]byte(data), &f))
		}
		if ok && enough(&f) {
			return
		}
	}
	require.Fail(t, "the stream has ended", "%v", lines.Err())
}

// The leader's port and connections are closed under load, as the kernel does when a process dies.
// Both other nodes show the new leader, the reason for the change, and how long clients have
// waited.
func TestTheDeathOfALeaderIsShownOnEveryNode(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		_, err := nodes[0].publish(t.Context(), bulky(0, 100))
		require.NoError(t, err)
		leader, others := leaderOf(t, nodes)
		for _, n := range others {
			watchCluster(t, n.Node, func(f *frame) bool {
				return f.AgreedIndex > 0 && strings.Contains(f.Cluster.Health.Text, "3 of 3 nodes, "+leader.c.Name+" leads, the cluster survives 1 failure.")
			})
		}

		// There is always a publication that waits for the next leader.
		ctx, stop := context.WithCancel(t.Context())
		const publishers = 4
		published, begun := make(chan error, publishers), make(chan bool, publishers)
		for p := range publishers {
			go func() {
				for i := 0; ; i++ {
					time.Sleep(time.Millisecond)
					if _, err := others[0].publish(context.WithoutCancel(ctx), []oncelog.Event{someEvent(fmt.Sprint("load", p, "-", i))}); err != nil || ctx.Err() != nil {
						published <- err
						return
					}
					if i == 0 {
						begun <- true
					}
				}
			}()
		}
		for range publishers {
			<-begun
		}
		require.NoError(t, leader.peerListener.Close())
		for _, n := range others {
			watchCluster(t, n.Node, func(f *frame) bool {
				for _, c := range f.Changes {
					require.Equal(t, "leads", c.What)
					require.Equal(t, leader.c.Name, c.From)
					require.Contains(t, []string{others[0].c.Name, others[1].c.Name}, c.To)
					require.Equal(t, "ended", c.Why)
					require.Positive(t, c.Gap)
				}
				return len(f.Changes) > 0
			})
		}
		stop()
		for range publishers {
			require.NoError(t, <-published)
		}
		view, err := others[1].service().Cluster(t.Context())
		require.NoError(t, err)
		require.Contains(t, view.Health.Text, "2 of 3 nodes, "+view.Leader+" leads, one more failure stops writes.")
		require.Contains(t, view.Health.Advice, leader.c.Name+" last responded at ")
		for _, m := range view.Nodes {
			require.NotZero(t, m.AppliedIndex, "also of the node that is silent")
			require.NotZero(t, m.DiskFree)
		}
	})
}
