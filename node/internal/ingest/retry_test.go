package ingest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// rejectingLeader rejects every command in the way a leader rejects a malformed command. Only the
// text of the reason crosses the network.
type rejectingLeader struct{ attempts int }

func (l *rejectingLeader) Submit(context.Context, []byte) ([]store.Outcome, error) {
	l.attempts++
	return nil, fmt.Errorf("%w: bad command", oncelog.ErrNotApplied)
}

// A batch that is retried until its deadline blocks all others after maxNumberSpan numbers.
func TestACommandThatNoLeaderCanAcceptIsNotRetried(t *testing.T) {
	t.Parallel()
	for name, send := range map[string]func(context.Context, *Proposer) error{
		"an operation": func(ctx context.Context, p *Proposer) error {
			return operate(ctx, p, raftfsm.NewCreateMeter([]byte("{}")))
		},
		"an event": func(ctx context.Context, p *Proposer) error {
			malformed := events(1, "{}")
			malformed[0].Topic = "a\nb"
			return ask(ctx, p, malformed)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			leader := new(rejectingLeader)
			proposing(t, leader, 1<<20, func(t *testing.T, p *Proposer) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				err := send(ctx, p)
				require.Equal(t, 1, leader.attempts)
				require.ErrorIs(t, err, raftfsm.ErrBadCommand)
				require.NotErrorIs(t, err, oncelog.ErrNotApplied, "clients would retry")
			})
		})
	}
}

func TestAnUnknownOutcomeDoesNotSayNotApplied(t *testing.T) {
	t.Parallel()
	err := unknown(fmt.Errorf("%w: no leader is known", oncelog.ErrNotApplied))
	require.EqualError(t, err, oncelog.ErrOutcomeUnknown.Error()+": the last attempt failed: no leader is known")
}

// A leader of an earlier version rejects commands that the next leader may know.
func TestACommandThatOnlyTheLeaderFindsBadIsRetried(t *testing.T) {
	t.Parallel()
	leader := new(rejectingLeader)
	proposing(t, leader, 1<<20, func(t *testing.T, p *Proposer) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, operate(ctx, p, raftfsm.NewRemoveMeter(1)), oncelog.ErrNotApplied)
		require.Greater(t, leader.attempts, 1)
	})
}
