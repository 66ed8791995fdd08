package raftlog

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestTruncationKeepsBytesNotEntries(t *testing.T) {
	t.Parallel()
	r := NewTruncation(10<<20, 4<<20)
	require.Empty(t, r.due)
	for i := uint64(1); i <= 100; i++ {
		r.Append(i, 256<<10)
	}
	require.Empty(t, r.due, "there is nothing yet that could go")
	r.Advance(100)
	require.Len(t, r.due, 1, "a snapshot is due")
	stay := 100 - r.begin(1<<16)
	require.InDelta(t, 16, stay, 2, "4 MiB of entries of 256 KiB")
	<-r.due
	r.Append(101, 10)
	r.Advance(101)
	require.Empty(t, r.due)
	require.Equal(t, uint64(5), 101-r.begin(5), "never more than the limit")
	r.Advance(100 + snapshotEntries)
	require.Empty(t, r.due)
	r.Advance(101 + snapshotEntries)
	require.Len(t, r.due, 1, "there are many small entries")
}

// A follower receives a copy of the store, while the leader writes as much as its log usually
// keeps. The follower then needs the entries after the copy.
func TestTruncationKeepsWhatAFollowerNeedsNext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 256 << 10
		r := NewTruncation(4*size, 10*size)
		write := func(to uint64) uint64 {
			for i := r.marks[len(r.marks)-1].index + 1; i <= to; i++ {
				r.Append(i, size)
			}
			r.Advance(to)
			r.finish(r.begin(1 << 16))
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.droppable() + 1 // the first entry that stays
		}
		r.Append(1, size)
		write(100)
		release := r.Hold(100, 200*size)
		require.EqualValues(t, 100, write(200))
		time.Sleep(time.Hour)
		release()
		time.Sleep(time.Hour - time.Second)
		require.EqualValues(t, 100, write(250))
		time.Sleep(2 * time.Second)
		require.InDelta(t, 250, write(260), 2)
		r.Hold(260, 200*size)
		require.InDelta(t, 490, write(500), 2, "the disk has no room for more")
	})
}

// A store that has fallen behind frees space in the log again by applying entries.
func TestTruncationReportsAFullLog(t *testing.T) {
	t.Parallel()
	const size = 256 << 10
	r := NewTruncation(4*size, 100*size)
	full := func(committed uint64) bool { full, _ := r.Full(committed); return full }
	for i := uint64(1); i <= 40; i++ {
		r.Append(i, size)
	}
	require.False(t, full(16))
	require.True(t, full(17), "more than four snapshots")
	require.True(t, full(40))
	r.Advance(3)
	require.Empty(t, r.due)
	r.Advance(30)
	require.Len(t, r.due, 1)
	_, moved := r.Full(40)
	cut := r.begin(1 << 16)
	require.True(t, full(40), "the snapshot is under way")
	r.finish(cut)
	<-moved
	require.False(t, full(40), "ten entries are left")
}

// If another leader has replaced an entry with one of Raft's own, the replaced entry will never be
// applied.
func TestTruncationForgetsWhatWasReplaced(t *testing.T) {
	t.Parallel()
	r := NewTruncation(4, 100)
	for i := uint64(1); i <= 40; i++ {
		r.Append(i, 1)
	}
	r.Advance(10)
	r.finish(r.begin(1 << 16))
	r.Append(11, 0)
	full, _ := r.Full(11)
	require.False(t, full)
}

// What the store already contained at the start isn't a backlog, no matter how long the log is.
func TestTruncationBeginsWithoutABacklog(t *testing.T) {
	t.Parallel()
	log := raft.NewInmemStore()
	for i := uint64(1); i <= 40; i++ {
		require.NoError(t, log.StoreLog(&raft.Log{Index: i, Data: []byte{0}}))
	}
	r := NewTruncation(4, 100)
	require.NoError(t, r.Seed(log, 30))
	require.Len(t, r.due, 1, "it is to be truncated")
	full, _ := r.Full(40)
	require.False(t, full)
}
