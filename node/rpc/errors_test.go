package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// direct is a Transport that calls a handler, or fails with err.
type direct struct {
	handler Handler
	err     error
}

func (d direct) Call(ctx context.Context, _ uuid.UUID, _ Method, body []byte) (Reply, error) {
	if d.err != nil {
		return Reply{}, d.err
	}
	return d.handler(ctx, body), nil
}

func (direct) Close() error { return nil }

func TestAnErrorKeepsItsKindOnTheWay(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ err, kind error }{
		"disk full":   {oncelog.ErrDiskFull, oncelog.ErrDiskFull},
		"not applied": {oncelog.ErrNotApplied, oncelog.ErrNotApplied},
		"not found":   {oncelog.ErrNotFound, oncelog.ErrNotFound},
		"unavailable": {oncelog.ErrUnavailable, oncelog.ErrUnavailable},
		"unknown":     {oncelog.ErrOutcomeUnknown, oncelog.ErrOutcomeUnknown},
		"two kinds":   {fmt.Errorf("%w: %w", oncelog.ErrOutcomeUnknown, oncelog.ErrNotApplied), oncelog.ErrOutcomeUnknown},
		"of no kind":  {errors.New("broken"), oncelog.ErrOutcomeUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := Client{direct{handler: Handle(func(context.Context, []byte) ([]byte, error) {
				return nil, fmt.Errorf("%w: the reason", test.err)
			})}}
			_, err := c.Post(t.Context(), peer, echo, nil)
			require.ErrorIs(t, err, test.kind)
			require.ErrorContains(t, err, "the reason")
			require.Equal(t, 1, strings.Count(err.Error(), test.kind.Error()), "%v", err)
		})
	}
}

func TestACallThatFailsSaysWhetherItWasSent(t *testing.T) {
	t.Parallel()
	for err, kind := range map[error]error{ErrNotSent: oncelog.ErrNotApplied, ErrNoReply: oncelog.ErrOutcomeUnknown} {
		c := Client{direct{err: err}}
		_, got := c.Post(t.Context(), peer, echo, nil)
		require.ErrorIs(t, got, kind)
		require.ErrorIs(t, got, err)
	}
}

func TestJSONGoesBothWays(t *testing.T) {
	t.Parallel()
	c := Client{direct{handler: HandleJSON(func(_ context.Context, n int) (string, error) {
		return strings.Repeat("x", n), nil
	})}}
	var out string
	require.NoError(t, c.PostJSON(t.Context(), peer, echo, 3, &out))
	require.Equal(t, "xxx", out)
	require.ErrorIs(t, c.PostJSON(t.Context(), peer, echo, "three", &out), oncelog.ErrNotApplied)
}
