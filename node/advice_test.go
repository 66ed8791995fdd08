package node

import (
	"fmt"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestAdviceDoesNotDependOnWording(t *testing.T) {
	t.Parallel()
	for _, kind := range []error{oncelog.ErrCorrupt, store.ErrFormat, raftfsm.ErrBadCommand} {
		err := fmt.Errorf("%w: an empty name", kind)
		advised := withAdvice(err)
		require.ErrorIs(t, advised, kind)
		require.ErrorContains(t, advised, err.Error()+" (")
		require.Equal(t, advised, withAdvice(advised), "advice is added only once")
	}
}

func TestAnErrorWithItsOwnRemedyGetsNoAdvice(t *testing.T) {
	t.Parallel()
	for _, own := range []error{datadir.Outvoted(7), checkParts(t.TempDir(), uuid.New())} {
		err := fmt.Errorf("start: %w", own)
		require.ErrorIs(t, err, oncelog.ErrCorrupt)
		require.Equal(t, err, withAdvice(err))
	}
}
