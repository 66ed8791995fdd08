package consume

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
)

// withDeadLetters returns a keeper whose events 1 to 4, of the topics a, b, a and b, are dead letters.
func withDeadLetters(t *testing.T) *lonely {
	t.Helper()
	k := newKeeper(t)
	k.put(oncelog.ConsumerSettings{Topics: []string{"a", "b"}, Lanes: 1})
	for _, topic := range []string{"a", "b", "a", "b"} {
		k.publish(topic)
		got := k.claimAs("m", 0)
		k.reportFailure(got.Claim, got.Events[0].ID, true)
	}
	require.Equal(t, []uint64{1, 2, 3, 4}, k.dead())
	return k
}

func (l *lonely) dead() []uint64 { return slices.Concat(l.FSM.Consumers().Find("c").Dead) }

func TestASeekRemovesTheDeadLettersThatAreDeliveredAgain(t *testing.T) {
	t.Parallel()
	onlyA := func(k *lonely) { k.put(oncelog.ConsumerSettings{Topics: []string{"a"}}) }
	for name, c := range map[string]struct {
		before          func(*lonely)
		after           uint64
		delivered, dead []uint64
	}{
		"to the beginning":   {func(*lonely) {}, 0, []uint64{1, 2, 3, 4}, nil},
		"to a dead letter":   {func(*lonely) {}, 2, []uint64{3, 4}, []uint64{1, 2}},
		"to the end":         {func(*lonely) {}, oncelog.Newest, nil, []uint64{1, 2, 3, 4}},
		"after retention":    {func(k *lonely) { k.trim("a") }, 0, []uint64{2, 3, 4}, []uint64{1}},
		"after an erasure":   {func(k *lonely) { k.erase(3) }, 1, []uint64{2, 4}, []uint64{1}},
		"with fewer topics":  {onlyA, 0, []uint64{1, 3}, []uint64{2, 4}},
		"with a condition":   {func(k *lonely) { k.put(oncelog.ConsumerSettings{Where: []string{"source=b"}}) }, 0, []uint64{2, 4}, []uint64{1, 3}},
		"topics change late": {func(k *lonely) { k.beforeNextEntry(onlyA) }, 0, []uint64{1, 3}, []uint64{2, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			k := withDeadLetters(t)
			c.before(k)
			require.Equal(t, len(c.dead), k.seek(c.after).Dead)
			require.Equal(t, c.dead, k.dead())
			require.Equal(t, c.delivered, positions(k.claimAs("m", 0)))
		})
	}
}

// beforeNextEntry lets another change overtake the keeper's next entry.
func (l *lonely) beforeNextEntry(change func(*lonely)) {
	l.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
		l.fake.ProposeFunc = l.operate
		change(l)
		return l.operate(ctx, operations...)
	}
}

func TestASeekTakesDeadLettersFromTheirWorker(t *testing.T) {
	t.Parallel()
	k := withDeadLetters(t)
	number, _ := k.claim(wire.ClaimRequest{Dead: true})
	k.seek(2)
	_, err := k.Ack(t.Context(), "c", wire.Ack{Claim: number, Failed: []wire.Failure{{ID: 3}}})
	require.ErrorIs(t, err, oncelog.ErrClaimLost)
	_, ids := k.claim(wire.ClaimRequest{Dead: true})
	require.Equal(t, []uint64{1}, ids, "one lane gets one letter at a time")
	require.Equal(t, 2, k.state().Dead)
}

// The operation that removes a dead letter skips an event that is failing instead.
func TestASeekDoesNotSkipAFormerDeadLetter(t *testing.T) {
	t.Parallel()
	k := withDeadLetters(t)
	k.beforeNextEntry(func(k *lonely) {
		k.seek(0)
		k.reportFailure(k.claimAs("m", 1).Claim, 1, false)
	})
	k.seek(0)
	require.Equal(t, []uint64{1, 2, 3, 4}, positions(k.claimAs("m", 0)))
}
