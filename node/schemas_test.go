package node

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestTheGoAPIChecksSchemas(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "n1"))
	awaitReady(t, n)
	ctx, old := t.Context(), someEvent("old")
	_, err := n.Publish(ctx, old)
	require.NoError(t, err)

	_, err = n.schemas.SetSchema(ctx, oncelog.Schema{Topic: old.Topic, Document: []byte(`{"type":"thing"}`)})
	require.ErrorIs(t, err, oncelog.ErrInvalid)
	s := oncelog.Schema{Topic: old.Topic, Document: []byte(`{"required": ["missing"]}`)}
	pending, err := n.schemas.SetSchema(ctx, s)
	require.NoError(t, err)
	require.Empty(t, pending)
	all, err := n.schemas.Schemas(ctx)
	require.NoError(t, err)
	require.Equal(t, []oncelog.Schema{s}, all)

	_, err = n.Publish(ctx, someEvent("new"))
	require.EqualError(t, err, "not an event: /payload/missing is required")
	_, err = n.service().PublishBatch(ctx, []oncelog.Event{old, someEvent("new")})
	require.EqualError(t, err, "not an event: /1/payload/missing is required")
	ended, cancel := context.WithCancel(ctx)
	cancel()
	_, err = n.Publish(ended, someEvent("new"))
	require.ErrorIs(t, err, oncelog.ErrNotApplied)
	require.NotErrorIs(t, err, oncelog.ErrInvalid, "a node without time calls no event invalid")

	requireDuplicate := func(isErased bool) {
		t.Helper()
		receipt, err := n.Publish(ctx, old)
		require.NoError(t, err)
		require.Equal(t, oncelog.Receipt{Key: old.Key(), Status: oncelog.Duplicate, ID: 1, Erased: isErased}, receipt)
	}
	requireDuplicate(false)
	_, err = n.service().Erase(ctx, oncelog.Erasure{IDs: []uint64{1}}, "")
	require.NoError(t, err)
	requireDuplicate(true)

	_, err = n.schemas.RemoveSchema(ctx, old.Topic)
	require.NoError(t, err)
	_, err = n.schemas.RemoveSchema(ctx, old.Topic)
	require.ErrorIs(t, err, oncelog.ErrNotFound)
	_, err = n.Publish(ctx, someEvent("new"))
	require.NoError(t, err)
}

func TestTheLimitOfTopicsKeepsItsPointer(t *testing.T) {
	t.Parallel()
	config := testNode(t, "n1")
	config.MaxTopics = 1
	n := start(t, config)
	awaitReady(t, n)
	e := someEvent("1")
	_, err := n.Publish(t.Context(), e)
	require.NoError(t, err)
	e.Topic = "another"
	_, err = n.Publish(t.Context(), e)
	require.ErrorContains(t, err, "not an event: /topic ")
}
