package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestPauses(t *testing.T) {
	const ms = time.Millisecond
	type read struct {
		leader       string
		term         uint64
		begun, ended time.Duration
	}
	for name, c := range map[string]struct {
		reads []read
		want  []string
	}{
		"the old leader's response arrives together with the new one's": {
			reads: []read{{"n1", 1, 20 * ms, 120 * ms}, {"n2", 2, 40 * ms, 120 * ms}},
			want:  []string{"n2 leads instead of n1; the whole cluster paused for 100 ms"},
		},
		"it arrives after the new one's": {
			reads: []read{{"n2", 2, 40 * ms, 60 * ms}, {"n1", 1, 20 * ms, 120 * ms}},
			want:  []string{"n2 leads instead of n1; the whole cluster paused for 60 ms"},
		},
		"a slow follower doesn't add to the pause": {
			reads: []read{{"n1", 1, 100 * ms, 101 * ms}, {"n1", 1, 20 * ms, 120 * ms}, {"n2", 2, 120 * ms, 130 * ms}},
			want:  []string{"n2 leads instead of n1; the whole cluster paused for 30 ms"},
		},
		"two elections in a row": {
			reads: []read{{"n2", 2, 20 * ms, 500 * ms}, {"n2", 3, 40 * ms, 500*ms + time.Microsecond}},
			want: []string{
				"n2 leads instead of n1; the whole cluster paused for 500 ms",
				"n2 leads again; the whole cluster paused for 1 ms",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				w := newLeaderWatch()
				w.record(oncelog.Stats{Leader: "n1", Term: 1}, start)
				require.Equal(t, []string{"n1 leads"}, w.take())

				for _, r := range c.reads {
					time.Sleep(time.Until(start.Add(r.ended)))
					w.record(oncelog.Stats{Leader: r.leader, Term: r.term}, start.Add(r.begun))
				}
				require.Equal(t, c.want, w.take())
			})
		})
	}
}
