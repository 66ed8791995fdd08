package raftlog

import (
	"bytes"
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// votedLog is a closed log with a term, a vote and entries. older is its file before the last vote.
type votedLog struct {
	dir   string
	node  uuid.UUID
	older []byte
}

const votedTerm, votedEntries = 7, 24

func newVotedLog(t *testing.T) votedLog {
	t.Helper()
	v := votedLog{dir: t.TempDir(), node: uuid.New()}
	l, _ := openTestLog(t, v.dir)
	require.NoError(t, l.Claim(v.node, uuid.Nil))
	require.NoError(t, l.SetUint64(TermKey, votedTerm))
	logs := entries(1, votedEntries)
	for _, log := range logs {
		log.Type = raft.LogNoop // Verify decodes commands
	}
	require.NoError(t, l.StoreLogs(logs))
	require.NoError(t, l.Set(candidateKey, []byte("n2")))
	v.older = v.read(t, File)
	require.NoError(t, l.SetUint64(voteKey, votedTerm))
	require.NoError(t, l.Close())
	return v
}

func (v votedLog) read(t *testing.T, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(v.dir, name))
	require.NoError(t, err)
	return data
}

func (v votedLog) write(t *testing.T, data []byte) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(v.dir, File), data, 0o600))
}

func (v votedLog) verify() (last uint64, err error) {
	_, last, err = Verify(context.Background(), v.dir, v.node, uuid.New(), store.RaftPosition{})
	return last, err
}

// Opening a file for writing replaces a damaged meta page, and with it the evidence.
func TestVerifyChangesNothing(t *testing.T) {
	t.Parallel()
	v := newVotedLog(t)
	require.NoError(t, os.Remove(filepath.Join(v.dir, committedFile)))
	before := v.read(t, File)
	_, err := v.verify()
	require.NoError(t, err)
	require.True(t, bytes.Equal(before, v.read(t, File)))
	require.NoFileExists(t, filepath.Join(v.dir, committedFile))
}

func TestALostVoteIsNoticed(t *testing.T) {
	t.Parallel()
	v := newVotedLog(t)
	v.write(t, v.older)
	_, err := v.verify()
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, "vote")
}

// Without the file committed, as after a power loss or an upgrade, a meta page is the only evidence.
func TestADamagedMetaPageIsNoticed(t *testing.T) {
	t.Parallel()
	v := newVotedLog(t)
	require.NoError(t, os.Remove(filepath.Join(v.dir, committedFile)))
	whole := v.read(t, File)
	for page := range 2 {
		damaged := bytes.Clone(whole)
		damaged[page*os.Getpagesize()+40] ^= 1
		v.write(t, damaged)
		_, err := v.verify()
		require.ErrorIs(t, err, oncelog.ErrCorrupt)
		require.ErrorContains(t, err, "meta page")
	}
}

// A leader replaces the end of a log with fewer entries, or a snapshot replaces all of it.
func TestDroppedEntriesAreNoLoss(t *testing.T) {
	t.Parallel()
	v := newVotedLog(t)
	for _, from := range []uint64{20, 1} {
		l, _ := openTestLog(t, v.dir)
		require.NoError(t, l.DeleteRange(from, votedEntries))
		require.NoError(t, l.Close())
		last, err := v.verify()
		require.NoError(t, err)
		require.Equal(t, from-1, last)
	}
}

// If Verify accepts a file with a flipped bit, the log has all its entries, its term and its vote.
// ONCELOG_DAMAGE=all flips every bit instead of a sample, except for the zeros at the end of a page.
func TestNoFlippedBitGoesUnnoticed(t *testing.T) {
	t.Parallel()
	v := newVotedLog(t)
	whole, committed := v.read(t, File), v.read(t, committedFile)
	var bits []int
	size, used := os.Getpagesize(), 0
	for page := 0; page < len(whole); page += size {
		for bit := range 8 * len(bytes.TrimRight(whole[page:page+size], "\x00")) {
			bits, used = append(bits, 8*page+bit), page+size
		}
	}
	whole = whole[:used] // bbolt reserves much more
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(bits), func(i, j int) { bits[i], bits[j] = bits[j], bits[i] })
	if os.Getenv("ONCELOG_DAMAGE") != "all" {
		bits = bits[:100]
	}
	noticed := 0
	for _, bit := range bits {
		damaged := bytes.Clone(whole)
		damaged[bit/8] ^= 1 << (bit % 8)
		v.write(t, damaged)
		last, err := v.verify()
		if err != nil {
			require.ErrorContains(t, err, File, "bit %d", bit)
			// A start must not end the process either. Only for a start does bbolt walk all pages.
			if l, err := Open(v.dir, Options{}); err == nil {
				require.NoError(t, l.Close())
			}
			noticed++
			continue
		}
		require.EqualValues(t, votedEntries, last, "bit %d", bit)
		l, _ := openTestLog(t, v.dir)
		for _, key := range [][]byte{TermKey, voteKey} {
			term, err := l.GetUint64(key)
			require.NoError(t, err, "bit %d", bit)
			require.EqualValues(t, votedTerm, term, "bit %d", bit)
		}
		require.NoError(t, l.GetLog(1, new(raft.Log)), "bit %d", bit)
		require.NoError(t, l.Close())
		require.Equal(t, committed, v.read(t, committedFile))
	}
	t.Logf("%d of %d flipped bits were noticed; the others changed nothing", noticed, len(bits))
	require.Positive(t, noticed)
}

// Every copy of the term in the file is changed, so the test doesn't depend on bbolt's pages.
func TestAFlippedTermIsNoticed(t *testing.T) {
	t.Parallel()
	v := newVotedLog(t)
	stored := func(term byte) []byte { return append(bytes.Clone(TermKey), 0, 0, 0, 0, 0, 0, 0, term) }
	v.write(t, bytes.ReplaceAll(v.read(t, File), stored(votedTerm), stored(votedTerm^8)))
	_, err := v.verify()
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, string(TermKey))
}

// After a restart, the store applies old entries again. That must not erase what the node knew.
func TestTheCommittedPositionNeverGoesBack(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, index := range []uint64{10, 3, 4} {
		l, _ := openTestLog(t, dir)
		require.NoError(t, l.StoreLogs(entries(1, 20)))
		l.NoteCommitted(store.RaftPosition{Index: index, Term: 2})
		require.Contains(t, []uint64{0, 10}, l.committed.atOpen.Index)
		require.NoError(t, l.Close())
	}
}

func TestABranchPageWithoutChildrenIsNoticed(t *testing.T) {
	t.Parallel()
	v := newVotedLog(t)
	damaged := v.read(t, File)
	for page := range slices.Chunk(damaged, os.Getpagesize()) {
		if order.Uint16(page[8:]) == branchPage {
			order.PutUint16(page[10:], 0)
		}
	}
	v.write(t, damaged)
	_, err := checkPages(filepath.Join(v.dir, File), new(spans))
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
}

// A recovery's entry takes the index of a lost entry. A leader may replace it, but not the committed
// entries before it.
func TestAnAcceptedLossKeepsTheOtherCommittedEntries(t *testing.T) {
	t.Parallel()
	dir, options := t.TempDir(), Options{Fail: func(error) {}}
	l, err := Open(dir, options)
	require.NoError(t, err)
	require.NoError(t, l.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 2}, {Index: 3, Term: 1 << 32}}))
	l.NoteCommitted(store.RaftPosition{Index: 4, Term: 2})
	require.NoError(t, l.Close())
	for run := range 2 {
		l, err = Open(dir, options)
		require.NoError(t, err)
		if run == 0 {
			require.NoError(t, l.AcceptLoss())
		}
		require.False(t, l.Conflicts(1<<33, []*raft.Log{{Index: 3, Term: 2}}))
		require.True(t, l.Conflicts(1<<33, []*raft.Log{{Index: 2, Term: 3}}))
		require.NoError(t, l.Close())
	}
}
