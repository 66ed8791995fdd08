//go:build linux

package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRecoveryMustLast(t *testing.T) {
	t.Parallel()
	const end, s = 25 * time.Second, time.Second
	for name, c := range map[string]struct {
		fails func(due time.Duration) bool
		want  string
	}{
		"no effect":          {func(time.Duration) bool { return false }, "0.0 0.0"},
		"a few errors":       {func(due time.Duration) bool { return due%s < s/20 }, "0.0 0.0"},
		"handover":           {func(due time.Duration) bool { return due < 3*s+s/20 }, "3.0 3.0"},
		"relapse":            {func(due time.Duration) bool { return due < 3*s || due > 8*s && due < 9*s+s/20 }, "2.9 9.0"},
		"relapse at the end": {func(due time.Duration) bool { return due > end-s/2 }, "0.0 never"},
		"pause at the end":   {func(due time.Duration) bool { return due%(7*s) < 2*s }, "never never"},
	} {
		var requests series
		for due := time.Duration(0); due < end; due += 10 * time.Millisecond {
			r := sample{due, time.Millisecond}
			if c.fails(due) {
				r.took = failed
			}
			requests = append(requests, r)
		}
		first, lasting := requests.recovery(2*time.Millisecond, end)
		require.Equal(t, c.want, seconds(first)+" "+seconds(lasting), name)
	}
}
