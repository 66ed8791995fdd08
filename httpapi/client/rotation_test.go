package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func rotationOf(names ...string) *rotation {
	r := new(rotation)
	for _, name := range names {
		r.nodes = append(r.nodes, &target{base: name})
	}
	return r
}

// draw returns the next n nodes. Each of them responds.
func (r *rotation) draw(now time.Time, n int) (names string) {
	for range n {
		t, _ := r.next(now)
		r.answered(t)
		names += t.base
	}
	return names
}

func TestRotationSkipsASilentNode(t *testing.T) {
	t.Parallel()
	r, now := rotationOf("a", "b", "c"), time.Unix(100, 0)
	require.Equal(t, "abcabc", r.draw(now, 6))
	r.silent(r.nodes[1], now, false)
	require.Equal(t, "acac", r.draw(now.Add(skipTime-1), 4), "it is skipped")

	now = now.Add(skipTime)
	require.Equal(t, "a", r.draw(now, 1))
	b, trial := r.next(now)
	require.Equal(t, "b", b.base)
	require.True(t, trial)
	require.Equal(t, "caca", r.draw(now.Add(time.Hour), 4), "one request at a time tries it")
	r.silent(b, now.Add(time.Hour), false)
	require.Equal(t, "caca", r.draw(now.Add(time.Hour), 4), "it is still silent")

	now = now.Add(2 * time.Hour)
	b, trial = r.next(now)
	require.True(t, trial)
	r.unclear(b)
	require.Equal(t, "ca", r.draw(now, 2))
	again, trial := r.next(now)
	require.True(t, trial, "a trial without a result is repeated")
	require.Equal(t, b, again)
	r.answered(again)
	require.Equal(t, "cabcab", r.draw(now, 6), "it is no longer skipped")
}

func TestRotationAlwaysHasANode(t *testing.T) {
	t.Parallel()
	r, now := rotationOf("a", "b"), time.Unix(100, 0)
	r.silent(r.nodes[0], now, false)
	r.silent(r.nodes[1], now, false)
	for _, want := range []string{"a", "b", "a", "b"} {
		node, trial := r.next(now)
		require.Equal(t, want, node.base)
		require.True(t, trial)
		r.silent(node, now, false)
	}
	alone := rotationOf("a")
	alone.silent(alone.nodes[0], now, false)
	require.Equal(t, "aaa", alone.draw(now, 3))
	require.Len(t, rotationOf("a", "b", "c").all(), 3)
}

// Without a majority, the last node is stalled. It still serves stale reads, and its errors say the most.
func TestRotationPrefersAStalledNodeToThoseThatAreDown(t *testing.T) {
	t.Parallel()
	r, now := rotationOf("a", "b", "c"), time.Unix(100, 0)
	r.stall(r.nodes[0], now)
	require.Equal(t, "bcbc", r.draw(now, 4))
	r.silent(r.nodes[1], now, false)
	r.silent(r.nodes[2], now, false)
	require.Equal(t, "aaa", r.draw(now, 3))
}

func TestPatienceOfAnAttempt(t *testing.T) {
	t.Parallel()
	const never = 0
	for name, c := range map[string]struct {
		targets  int
		deadline time.Duration
		options  []Option
		want     time.Duration
	}{
		"no deadline":             {3, never, nil, defaultPatience},
		"far deadline":            {3, time.Hour, nil, defaultPatience},
		"half of a near one":      {3, 8 * time.Second, nil, 4 * time.Second},
		"all for the only node":   {1, 8 * time.Second, nil, 8 * time.Second},
		"all of one attempt":      {3, 8 * time.Second, []Option{WithoutRetries()}, 8 * time.Second},
		"a deadline that is over": {3, -time.Second, nil, defaultPatience},
		"given":                   {3, never, []Option{WithPatience(time.Minute)}, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				client, err := New(targetsOf(c.targets), c.options...)
				require.NoError(t, err)
				ctx := t.Context()
				if c.deadline != never {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, c.deadline)
					defer cancel()
				}
				require.Equal(t, c.want, client.patienceOf(ctx))
			})
		})
	}
}

func targetsOf(n int) []string { return []string{"http://a", "http://b", "http://c"}[:n] }
