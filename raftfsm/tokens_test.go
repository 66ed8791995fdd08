package raftfsm

import (
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store"
)

func put(id uint32, value string) Operation {
	return Operation{Code: PutToken, Subject: id, Argument: []byte(value)}
}

func remove(id uint32) Operation {
	return Operation{Code: RemoveToken, Subject: id, Argument: []byte{}}
}

func operationsOf(node uuid.UUID, run, number, oldestOpen uint64, operations ...Operation) Batch {
	return Batch{Session: SessionID{Node: node, Run: run}, Number: number, OldestOpen: oldestOpen, Operations: operations}
}

func TestOperationsGolden(t *testing.T) {
	t.Parallel()
	const want = "\x01\x03\x00\x00CRC-" + "\x00\x00\x00\x00\x00\x00\x00\x05" + // header
		"\x00\x00\x00\x00\x00\x00\x00\x00" + "\x03\x00\x00\x00\x43" + // reserved, header of the part
		"\xaa\xaa\xaa\xaa\xaa\xaa\x4a\xaa\x8a\xaa\xaa\xaa\xaa\xaa\xaa\xaa" +
		"\x00\x00\x00\x00\x00\x00\x00\x02" + "\x00\x00\x00\x00\x00\x00\x00\x03" + "\x00\x00\x00\x00\x00\x00\x00\x01" +
		"\x00\x00\x00\x02" + "\x00\x00\x00\x13" +
		"\x08\x00\x00\x00\x07\x00\x00\x00\x01x" + "\x09\x00\x00\x00\x08\x00\x00\x00\x00"
	b := operationsOf(nodeA, 2, 3, 1, put(7, "x"), remove(8))
	data := command(b, 5)
	require.Equal(t, want[:4], string(data[:4]))
	require.Equal(t, want[8:], string(data[8:]))
	c, err := Decode(data)
	require.NoError(t, err)
	require.Equal(t, []Batch{b}, c.Batches)
}

// Operations and events of several nodes can share an entry, and each batch gets its own result.
func TestOperationsJoinEvents(t *testing.T) {
	t.Parallel()
	events := func(node uuid.UUID, number uint64) Batch { return batchOf(node, 1, number, 1, event("t", "e", "{}")) }
	a, b := operationsOf(nodeA, 1, 1, 1, put(7, "x")), operationsOf(nodeB, 1, 1, 1, remove(7))
	joined := Join(command(events(nodeA, 2), 0), command(a, 0), Join(command(b, 0), command(events(nodeB, 2), 0)))
	Stamp(joined, 5)
	c, err := Decode(joined)
	require.NoError(t, err)
	require.Equal(t, []Batch{events(nodeA, 2), a, b, events(nodeB, 2)}, c.Batches)
}

func TestBadOperationsAreRefused(t *testing.T) {
	t.Parallel()
	for _, o := range []Operation{
		{},
		{Code: 1},
		{Code: 10, Argument: []byte("x")},
		{Code: PutToken},
		{Code: PutToken, Argument: make([]byte, MaxTokenBytes+1)},
		{Code: RemoveToken, Argument: []byte("x")},
	} {
		_, err := Decode(command(operationsOf(nodeA, 1, 1, 1, o), 5))
		require.ErrorIs(t, err, ErrBadCommand, "operation %d", o.Code)
	}
	_, err := Decode(command(Batch{Session: SessionID{Node: nodeA, Run: 1}, Number: 1, OldestOpen: 1, Operations: []Operation{}}, 5))
	require.ErrorIs(t, err, ErrBadCommand, "no operation")
	data := command(operationsOf(nodeA, 1, 1, 1, put(7, "x")), 5)
	data[commandHeader] = 1
	seal(data)
	_, err = Decode(data)
	require.ErrorContains(t, err, "reserved")
}

// After a token was revoked, a late copy of the entry that created it must not create it again.
func TestARevokedTokenStaysRevoked(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	defer r.close()
	r.apply(h.members(nodeA, nodeB))
	made := h.publish(operationsOf(nodeA, 1, 1, 1, put(7, "x")))
	require.Equal(t, BatchResult{}, r.apply(made))
	require.Equal(t, Tokens{7: []byte("x")}, r.fsm.tokens)
	require.Equal(t, BatchResult{}, r.apply(h.publish(operationsOf(nodeB, 1, 1, 1, remove(7)))))
	require.Equal(t, BatchResult{}, r.apply(h.command(made.Data)), "the answer is the same")
	require.Empty(t, r.fsm.tokens)
}

func TestTokensAreLimited(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	defer r.close()
	r.apply(h.members(nodeA))
	for i := range uint32(MaxTokens) {
		require.NoError(t, r.apply(h.publish(operationsOf(nodeA, 1, uint64(i)+1, uint64(i)+1, put(i, "x")))).Err)
	}
	const next = MaxTokens + 1
	more := operationsOf(nodeA, 1, next, next, remove(3), put(next, "x"), put(next+1, "x"))
	require.ErrorIs(t, r.apply(h.publish(more)).Err, ErrTooManyTokens)
	require.Contains(t, r.fsm.tokens, uint32(3), "all operations of a batch are applied, or none")
	require.NoError(t, r.apply(h.publish(operationsOf(nodeA, 1, next+1, next, put(3, "y"), remove(4)))).Err)
	require.ErrorIs(t, r.apply(h.publish(more)).Err, ErrTooManyTokens, "though there is room now")
	require.Len(t, r.fsm.tokens, MaxTokens-1)
}

// Tokens survive a restart, are part of snapshots and affect the digest.
func TestTokensAreReplicated(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	told := make(map[string]Tokens)
	r.apply(h.members(nodeA))
	r.fsm.OnTokens(func(t map[uint32][]byte) { told["first"] = t })
	require.Empty(t, told["first"])
	_, without := r.fsm.State()
	r.apply(h.publish(operationsOf(nodeA, 1, 1, 1, put(7, "x"), put(1<<31, "y"), put(8, "z"))))
	r.apply(h.publish(operationsOf(nodeA, 1, 2, 1, remove(8))))
	want := Tokens{7: []byte("x"), 1 << 31: []byte("y")}
	require.Equal(t, want, told["first"])
	_, digest := r.fsm.State()
	require.NotEqual(t, without, digest)
	require.NotEqual(t, digestOf(r.store.State(), r.fsm.encode(), new(machine)), digest, "not only the sessions are in it")

	follower := newReplica(t)
	defer follower.close()
	follower.fsm.OnTokens(func(t map[uint32][]byte) { told["follower"] = t })
	r.send(follower)
	require.Equal(t, want, told["follower"])
	_, same := follower.fsm.State()
	require.Equal(t, digest, same)

	r.close()
	r.open()
	require.Equal(t, want, r.fsm.tokens)
	r.close()
	verified, err := Verify(t.Context(), "data", store.Options{FS: r.fs})
	require.NoError(t, err)
	require.Equal(t, digest, verified.Digest)

	r.open()
	require.NoError(t, r.store.Write(store.RaftPosition{Index: 100, Term: 1}, nil, func() map[string][]byte {
		return map[string][]byte{metaToken + "7": []byte("x")}
	}))
	r.close()
	_, err = Verify(t.Context(), "data", store.Options{FS: r.fs})
	require.ErrorContains(t, err, "no name of a token")
}
