package node

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/journal"
	"github.com/oncelog/oncelog/node/raftlog"
)

// unplugged is a single node that has lost power within a second of its last events. So the file committed
// doesn't know about them.
type unplugged struct {
	crashed
	config Config
}

// holdMoves keeps entries from moving out of the journal while held is locked. No watchdog sees that wait.
func holdMoves(c *journal.Config, held *sync.RWMutex) {
	guard := c.Guard
	c.Guard = func(what string, operation func() error) error {
		held.RLock()
		defer held.RUnlock()
		return guard(what, operation)
	}
}

// unplug runs a single node, whose last five events are only in its journal, or without one, only in raft.db.
// If flushed is set, the store has the first three of them too.
func unplug(t *testing.T, hasJournal, flushed bool) *unplugged {
	t.Helper()
	u := &unplugged{config: testNode(t, "alone"), crashed: crashed{images: t.TempDir()}}
	c, held := u.config, new(sync.RWMutex)
	c.DisableJournal = !hasJournal
	c.journal = func(o *journal.Config) { holdMoves(o, held) }
	n := start(t, c)
	awaitReady(t, n)
	if hasJournal {
		awaitJournal(t, n)
	}
	publish := func(events ...oncelog.Event) {
		receipts, err := n.publish(t.Context(), events)
		require.NoError(t, err)
		u.acknowledged = append(u.acknowledged, receipts...)
	}
	flush := func() {
		_, err := n.group.Store.Flush()
		require.NoError(t, err)
	}
	publish(someEvent("moved"))
	for round := range 3 {
		publish(bulky(400*round, 400*round+400)...) // too large for the journal
		flush()
	}
	awaitRecorded(t, n)
	synced, err := os.ReadFile(filepath.Join(c.DataDir, committedFile))
	require.NoError(t, err)
	func() {
		held.Lock()
		defer held.Unlock()
		for i := range 5 {
			publish(someEvent(fmt.Sprint("recent ", i)))
			if flushed && i == 2 {
				flush()
			}
		}
		copyWhileOpen(t, u.image(), c.DataDir)
	}()
	require.NoError(t, os.WriteFile(filepath.Join(u.image(), committedFile), synced, 0o600))
	u.peers = fmt.Sprintf(`[{"id":%q,"address":%q}]`, n.ID(), n.raftAddr())
	require.NoError(t, n.Close())
	return u
}

func (u *unplugged) image() string { return filepath.Join(u.images, u.config.Name) }

// with returns the configuration for a damaged copy of the node's directory.
func (u *unplugged) with(t *testing.T, d damage) Config {
	t.Helper()
	c := u.restore(t, u.config).c
	d.apply(t, c.DataDir, "")
	return c
}

// garbledRecord destroys the journal's record with an event.
func garbledRecord(id string) damage {
	return damage{raftlog.JournalFile, "garbled", invert(func(b []byte) int { return find(b, id) })}
}

// startOrKeep starts a node. If that fails, the journal and the entries in raft.db must still be there.
func startOrKeep(t *testing.T, c Config) (*Node, error) {
	t.Helper()
	data := func() []byte {
		log, _ := os.ReadFile(filepath.Join(c.DataDir, raftlog.File)) // the damage may be a missing file
		records, _ := os.ReadFile(journalOf(c))
		afterMeta := min(len(log), 2*os.Getpagesize()) // bbolt writes a meta page whenever it opens the file
		return slices.Concat(log[afterMeta:], records)
	}
	before := data()
	n, err := New(c)
	if err != nil {
		require.True(t, bytes.Equal(before, data()), "the start has changed the Raft log, and failed with: %v", err)
	}
	return n, err
}

// ONCELOG_DAMAGE=all tries every damage instead of a sample, and 200 random bits.
func TestAPowerLossAndOneDamagedFileCostASingleNodeNothing(t *testing.T) {
	testenv.Long(t)
	testenv.Slow(t)
	t.Parallel()
	for hasJournal, always := range map[bool][]string{
		true:  {"raft.journal deleted", "raft.journal emptied", "raft.journal recent 0", "raft.journal recent 4"},
		false: {"raft.db bit of the newest meta page", "raft.db size of the last leaf", "raft.db size of the branch"},
	} {
		t.Run(fmt.Sprint("journal=", hasJournal), func(t *testing.T) {
			t.Parallel()
			u := unplug(t, hasJournal, false)
			damages := powerDamages(hasJournal)
			if os.Getenv(damageVariable) != "all" {
				damages = slices.DeleteFunc(damages, func(d damage) bool { return !slices.Contains(always, d.String()) })
				require.Len(t, damages, len(always))
			}
			for _, d := range damages {
				t.Run(d.String(), func(t *testing.T) {
					n, stopped := startOrKeep(t, u.with(t, d))
					if stopped == nil {
						stopped = u.recovers(t, n)
						_ = n.Close() // it returns the same error, or none
					}
					t.Logf("outcome: stopped: %v", stopped)
				})
			}
		})
	}
}

// Only the damaged node and one other have the last events, and no file committed knows about them.
func TestAPowerLossAndOneDamagedFileCostAClusterNothing(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := crashCluster(t, true, true)
	require.NoError(t, os.WriteFile(filepath.Join(c.images, c.victim.Name, committedFile), c.synced, 0o600))
	require.NoError(t, os.Remove(filepath.Join(c.images, c.intact.Name, committedFile)))
	for _, d := range allDamages() {
		isChosen := os.Getenv(damageVariable) == "all" && d.how != "older"
		if isChosen || d.String() == "raft.journal deleted" {
			t.Run(d.String(), func(t *testing.T) { c.survives(t, d) })
		}
	}
}

// powerDamages returns the flipped bits and the missing or shortened files for an unplugged node.
func powerDamages(hasJournal bool) []damage {
	all := allDamages()
	for _, id := range []string{"moved", "recent 0", "recent 3", "recent 4"} {
		all = append(all, damage{raftlog.JournalFile, id, flip(func(b []byte) int { return find(b, id) })})
	}
	random := rand.New(rand.NewPCG(1, 1))
	for i := range 100 {
		file := map[bool]string{true: raftlog.JournalFile, false: raftlog.File}[hasJournal]
		all = append(all, damage{file, fmt.Sprint("random bit ", i), edit(func(b []byte) []byte {
			page := find(b, fmt.Sprint("recent ", i%5)) &^ 4095
			b[page+random.IntN(journal.SectorBytes)] ^= 1 << random.IntN(8)
			return b
		})})
	}
	return slices.DeleteFunc(all, func(d damage) bool {
		isLarger := slices.Contains([]string{"older", "newest record", "newest meta page"}, d.how)
		return isLarger || d.file == raftlog.JournalFile && !hasJournal
	})
}

func TestASingleNodeStopsAtAGapInItsJournal(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for flushed, kept := range map[bool]int{false: 1, true: 3} {
		u := unplug(t, true, flushed)
		c := u.with(t, garbledRecord("recent 1"))
		for range 2 {
			_, err := startOrKeep(t, c)
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
			require.ErrorContains(t, err, journalOf(c))
			require.ErrorContains(t, err, "peers.json")
		}
		peers := filepath.Join(c.DataDir, "peers.json")
		require.NoError(t, os.WriteFile(peers, []byte(`[{"id":"unknown","address":"127.0.0.1:1"}]`), 0o600))
		_, err := startOrKeep(t, c)
		require.ErrorIs(t, err, ErrRecovery)

		require.NoError(t, os.WriteFile(peers, []byte(u.peers), 0o600))
		u.acknowledged = u.acknowledged[:len(u.acknowledged)-5+kept]
		require.NoError(t, u.recovers(t, start(t, c)))
	}
}

// The store is ahead of the Raft log, so a start would drop that log.
func TestAnotherClustersStoreLeavesTheLogAlone(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c, other := testNode(t, "alone"), unplug(t, false, true)
	crashWithJournal(t, c)
	putOlder(t, filepath.Join(c.DataDir, "store"), filepath.Join(other.image(), "store"))
	// A node can acknowledge events, and crash, before it has recorded that it's a member.
	for _, memberAt := range []uint64{3, 0} {
		dir, err := datadir.Open(c.DataDir, c.Name)
		require.NoError(t, err)
		require.NoError(t, dir.Update(func(s *datadir.Identity) { s.MemberAt = memberAt }))
		require.NoError(t, dir.Close())
		_, err = startOrKeep(t, c)
		require.ErrorIs(t, err, ErrForeignDirectory, "member at %d", memberAt)
	}
}

func TestTheAdviceForADamagedJournalLosesNothing(t *testing.T) {
	t.Parallel()
	u := unplug(t, true, false)
	c := u.with(t, garbledRecord("moved"))
	_, verdict := Verify(t.Context(), c.DataDir, nil)
	require.ErrorContains(t, verdict, "start the node with this version")
	require.NotContains(t, verdict.Error(), "empty directory")
	n := start(t, c)
	require.NoError(t, u.recovers(t, n))
	require.NoError(t, n.Close())
	requireNoJournal(t, c)
}

// Without a stop's last write, raft.db expects the journal again, although it has all its entries.
func TestASingleNodeMissesNoJournalThatItHasDrained(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	crashWithJournal(t, c)
	n := start(t, c)
	awaitJournal(t, n)
	require.NoError(t, n.Close())
	invert(func(b []byte) int { return boltFile(b).meta() + boltTxAt })(t, filepath.Join(c.DataDir, raftlog.File), "")
	requireEventSurvived(t, start(t, c))
}
