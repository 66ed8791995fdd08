//go:build long

package raftfsm

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// This takes about 0.7 GB for a moment, so it doesn't run in parallel with other tests.
func TestErasedEventsAreLimited(t *testing.T) {
	testenv.Slow(t)
	m, _, err := decodeMetadata(nil)
	require.NoError(t, err)
	all := make([]store.ErasedEvent, maxErased)
	for i := range all {
		all[i].ID = uint64(i + 1)
	}
	m.erased = m.erased.Erase(all).After
	_, _, err = m.operate([]Operation{NewErasure(ErasurePlan{Events: []store.ErasedEvent{{ID: maxErased + 1}}})}, nil)
	require.ErrorIs(t, err, ErrTooManyErased)
	require.Empty(t, m.erasures.Recent)
	_, _, err = m.operate([]Operation{NewErasure(ErasurePlan{Events: []store.ErasedEvent{{ID: 1}, {ID: maxErased + 1, Topic: store.RemovedTopic}}})}, nil)
	require.NoError(t, err, "events that are erased or removed don't count")
}
