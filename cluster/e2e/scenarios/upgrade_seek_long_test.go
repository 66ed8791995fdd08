//go:build long

package scenarios

import (
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// The largest seek removes all letters of a blocked consumer in one entry. The last release must apply it in the same way.
func TestASeekRemovesDeadLettersInAMixedCluster(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := rig.Start(t, releases.Last.Build(t), cluster.Options{})
	upgraded := c.Nodes()[0]
	restartWith(t, c, nodetest.Program(t), upgraded)
	log := upgraded.Client()
	events := make([]oncelog.Event, oncelog.MaxDeadLetters)
	for i := range events {
		events[i] = oncelog.Event{Topic: "mail", EventID: strconv.Itoa(i), Source: "test", Timestamp: time.Unix(1, 0), Payload: []byte("{}")}
	}
	for batch := range slices.Chunk(events, 1000) {
		_, err := log.PublishBatch(ctx, batch)
		require.NoError(t, err)
	}
	mailer, err := log.Consumer(ctx, "mailer", oncelog.ConsumerSettings{Lanes: oncelog.MaxLanes, Lease: time.Hour})
	require.NoError(t, err)
	dead := make(map[uint64]bool)
	for claim, err := range mailer.Claims(ctx, oncelog.MaxClaimEvents) {
		require.NoError(t, err)
		failed := make(map[int]bool)
		for _, e := range claim.Events {
			if !failed[e.Lane] {
				claim.Fail(e.ID, oncelog.GiveUp(errors.New("no such address")))
				failed[e.Lane], dead[e.ID] = true, true
			}
		}
		claim.Done()
		if len(dead) == len(events) {
			break
		}
	}
	state, err := log.ConsumerState(ctx, "mailer")
	require.NoError(t, err)
	require.NotEmpty(t, state.Blocked)

	state, err = log.SeekConsumer(ctx, "mailer", 1)
	require.NoError(t, err)
	require.Equal(t, 1, state.Dead)
	require.Empty(t, state.Blocked)
	for claim, err := range mailer.Claims(ctx, 1) {
		require.NoError(t, err)
		claim.Done()
		break
	}
	state, err = log.ConsumerState(ctx, "mailer")
	require.NoError(t, err)
	require.NotZero(t, state.LastDone)
	require.NoError(t, c.Check(ctx))
}
