package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// writeSegments appends segments with these numbers of entries.
func (n *fakeNode) writeSegments(sizes ...int) {
	for _, size := range sizes {
		n.append(size)
		pass(n.Every)
	}
}

// live stores an event every few hours.
func (n *fakeNode) live(d time.Duration) {
	for range d / (6 * time.Hour) {
		n.append(1)
		pass(6 * time.Hour)
	}
}

func requireSeveral(t *testing.T, p *memoryPlace, m Moment) {
	t.Helper()
	_, err := listed(t, p).toRestore(m)
	require.ErrorContains(t, err, "several histories")
}

func TestACloneForksTheFolder(t *testing.T) {
	// The clone's first segment has its election.
	for name, c := range map[string]struct{ clone, original []int }{
		"the original is ahead":   {[]int{1}, []int{3, 3}},
		"the clone is ahead":      {[]int{4, 4}, []int{2}},
		"the ends are the same":   {[]int{1, 1}, []int{1, 1, 1}},
		"the ends alternate":      {[]int{2, 2, 2}, []int{2, 2, 2, 2}},
		"one passes a shared end": {[]int{2}, []int{1}},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
				clone, forked := n.clone(t), n.status().Folder
				clone.start()
				pass(round)
				clone.writeSegments(c.clone...)
				clone.stop()
				n.writeSegments(c.original...)
				requireSeveral(t, p, Moment{})
				requireSeveral(t, p, Moment{Folder: forked})
				for _, want := range [][]*raft.Log{clone.allEntries(), n.allEntries()} {
					requireInFolder(t, p, listed(t, p), forked, want)
				}

				p.setFault(failAt("get", fs.ErrPermission))
				_, err := listed(t, p).toRestore(Moment{})
				require.ErrorContains(t, err, "--log", "even if the overlaps can't be read")
				p.setFault(nil)

				files := p.names(forked + "/")
				pass(surveyInterval)
				require.Contains(t, n.status().Warning, "stop any clone")
				require.NotContains(t, n.status().Warning, "has lost")
				n.stop()
				n.Every, n.Poll = time.Hour, time.Hour
				n.start()
				n.live(2 * n.Keep)
				require.Equal(t, files, p.names(forked+"/"))
				p.deleteFolder(forked)
				requireCopied(t, n, p)
			})
		})
	}
}

func TestOverlapAloneIsNoFork(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		n.writeSegments(2, 2)
		putSegment(t, p, listed(t, p)[0], n.allEntries()[:4], 1) // a deposed leader's
		pass(surveyInterval)
		require.Empty(t, n.status().Warning)
		require.Len(t, listed(t, p), 1)
		requireCopied(t, n, p)
	})
}

func TestOnlyAChangeVoidsAReplacement(t *testing.T) {
	withRoundsOf(t, time.Hour, func(t *testing.T, old *fakeNode, p *memoryPlace) {
		old.erase() // the mistake that the restore undoes
		pass(time.Hour)
		old.stop()
		n := restoredFrom(t, old, 1)
		old.start()
		old.operate(raftfsm.NewTimeCheckpoint(1, 1))
		pass(time.Hour)
		old.stop()
		requireCopied(t, n, p)
		n.live(n.Keep + day)
		require.Empty(t, n.status().Warning)
		require.Len(t, listed(t, p), 1)
	})
}

func TestAnErasureBetweenTheRestoreAndTheSwitchIsListed(t *testing.T) {
	withNode(t, func(t *testing.T, old *fakeNode, p *memoryPlace) {
		old.erase()
		pass(round)
		n := copyOf(t, old, 1)
		old.erase()
		pass(round)
		old.stop()
		n.start()
		pass(round)
		require.Contains(t, n.status().Warning, "lacks its changes after entry 2 (the erasure at entry 3)")
		requireSeveral(t, p, Moment{})
	})
}

// killAfter lets so many more writes succeed.
func killAfter(p *memoryPlace, writes int) {
	p.setFault(func(operation, _ string) (err error) {
		p.locked(func() {
			if operation == "put" || operation == "delete" {
				writes--
			}
			if writes < 0 {
				err = errors.New("killed")
			}
		})
		return err
	})
}

func TestAKillAfterAnyWriteLeavesOneHistory(t *testing.T) {
	for writes := range 5 {
		t.Run(fmt.Sprint(writes), func(t *testing.T) {
			withNode(t, func(t *testing.T, old *fakeNode, p *memoryPlace) {
				old.stop()
				n := copyOf(t, old, 1)
				n.append(1)
				killAfter(p, writes)
				n.start()
				pass(round)
				n.stop()
				p.setFault(nil)
				want := old.allEntries()
				if len(p.names(".backup")) == 2 {
					want = n.allEntries()
				}
				requireRestorable(t, p, listed(t, p), Moment{}, want)
			})
		})
	}
}

func TestAContainerWithoutAVolumeLosesNoOtherChangeToTheLimit(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		for life := range 2 * freeFulls {
			n.stop()
			n = restoredFrom(t, n, len(n.allEntries()))
			if life%2 == 0 {
				n.erase()
			} else {
				n.operate(raftfsm.NewAckClaim(consumer.Ack{Name: "billing", Claim: 1}))
			}
			pass(2 * round)
			requireCopied(t, n, p)
		}
	})
}

func TestShortLivesLeaveOneReplacementEach(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		const lives = 12
		for range lives {
			n.stop()
			n = restoredFrom(t, n, len(n.allEntries()))
			n.writeSegments(1, 1)
		}
		require.Len(t, p.names(".replaces"), lives)
	})
}

func TestACopiedPlaceIsContinued(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		moved := p.copy()
		n.writeSegments(2, 2)
		n.stop()
		n.truncate()
		n.Place = moved
		n.start()
		pass(round)
		requireCopied(t, n, moved)
		require.Empty(t, n.status().Warning)
	})
}

func TestTheRivalOfARestoredFolderIsKept(t *testing.T) {
	withRoundsOf(t, time.Hour, func(t *testing.T, rival *fakeNode, p *memoryPlace) {
		chosen := rival.clone(t)
		rival.writeSegments(1)
		rival.stop()
		chosen.start()
		chosen.writeSegments(5)
		chosen.stop()
		n := restoredFrom(t, chosen, len(chosen.allEntries()))
		n.live(2 * n.Keep)
		requireInFolder(t, p, listed(t, p), rival.status().Folder, rival.allEntries())
		require.Contains(t, n.status().Warning, rival.status().Folder)
		require.Empty(t, p.names(chosen.status().Folder))
	})
}

func TestAFolderThatBeginsDuringARestoreIsARival(t *testing.T) {
	withNode(t, func(t *testing.T, old *fakeNode, p *memoryPlace) {
		old.stop()
		p.setFault(failFor("put", ".backup", fs.ErrPermission))
		slow := restoredFrom(t, old, 1)
		d := listed(t, p)[1]
		slow.append(2)
		putSegment(t, p, d, slow.allEntries(), 2) // as during a long upload
		n := copyOf(t, old, 1)
		p.setFault(nil)
		pass(time.Minute)
		require.Equal(t, slow.Applied(), slow.status().CopiedEntry)
		n.start()
		n.writeSegments(1, 1)
		requireSeveral(t, p, Moment{})
	})
}

func TestAnOldDiskFindsItsSuccessor(t *testing.T) {
	withRoundsOf(t, time.Hour, func(t *testing.T, old *fakeNode, p *memoryPlace) {
		old.stop()
		idle := restoredFrom(t, old, 1)
		idle.stop()
		require.Nil(t, old.successor(t), "the restored log has stored nothing")
		n := restoredFrom(t, idle, len(idle.allEntries()))
		n.writeSegments(1)
		seen := map[uuid.UUID]uint64{n.lineage[1]: idle.Applied()}
		require.Equal(t, &Successor{Log: n.lineage[2], Shared: n.parted[0], Changes: seen}, old.successor(t))
		require.NotNil(t, idle.successor(t))
		require.Nil(t, n.successor(t))
		n.live(2 * n.Keep)
		require.Empty(t, p.names(old.status().Folder))
		require.NotNil(t, old.successor(t), "its folder is gone")
		n.stop()
		p.deleteFolder(n.status().Folder)
		require.Nil(t, old.successor(t), "a person has deleted the successor")

		p.setFault(func(string, string) error {
			time.Sleep(time.Hour)
			return nil
		})
		begun := time.Now()
		_, err := NewCopier(old.Config).FindSuccessor(t.Context())
		require.Error(t, err)
		require.Equal(t, 5*time.Second, time.Since(begun))
		pass(time.Hour) // for the abandoned call
	})
}

func TestAnOpenLogReportsItsSuccessor(t *testing.T) {
	withRoundsOf(t, time.Hour, func(t *testing.T, old *fakeNode, p *memoryPlace) {
		n := restoredFrom(t, old, 1)
		n.writeSegments(1)
		old.writeSegments(1, 1)
		require.Contains(t, old.status().Problem, "a restored copy of this log has stored events")
		requireInFolder(t, p, listed(t, p), old.status().Folder, old.allEntries())
		old.stop()
		require.Nil(t, old.successor(t), "it has changes that the other log lacks")
		old.overruled = n.lineage[1]
		old.start()
		pass(time.Hour)
		require.Empty(t, old.status().Problem)
		require.Contains(t, old.status().Warning, "another history")
	})
}

func TestEachShownTimeSelectsItsFolder(t *testing.T) {
	withNode(t, func(t *testing.T, old *fakeNode, p *memoryPlace) {
		old.writeSegments(1)
		old.stop()
		n := copyOf(t, old, 1)
		n.start()
		n.writeSegments(1, 1) // the first event is older than the folder
		folders, err := Inspect(t.Context(), p)
		require.NoError(t, err)
		require.Len(t, folders, 2)
		for _, shown := range folders {
			for _, at := range []time.Time{shown.Ranges[0].From.At, shown.Ranges[0].Through.At} {
				d, err := listed(t, p).toRestore(Moment{Until: at})
				require.NoError(t, err)
				require.Equal(t, shown.Name, d.name())
			}
		}
	})
}

func TestARestoreOnlyNeedsItsClustersFolders(t *testing.T) {
	withNode(t, func(t *testing.T, _ *fakeNode, p *memoryPlace) {
		named := newFakeNode(t, p, round)
		named.ClusterName = "production"
		named.start()
		pass(round)
		p.setFault(func(operation, name string) error {
			if operation == "list" && name == "" {
				return fs.ErrPermission
			}
			return nil
		})
		for _, name := range []string{"", "production"} {
			all, err := listFor(t.Context(), p, Moment{ClusterName: name})
			require.NoError(t, err)
			require.Len(t, all.named(name), 1)
		}
	})
}

func TestAnUnusedLogStartsNextToTheRivalsThatItsRestoreHasSeen(t *testing.T) {
	withRoundsOf(t, time.Hour, func(t *testing.T, chosen *fakeNode, p *memoryPlace) {
		chosen.isExact = true
		rival := chosen.clone(t)
		chosen.writeSegments(1)
		chosen.stop()
		rival.start()
		rival.writeSegments(5)
		rival.stop()
		fromFile := copyOf(t, chosen, 1)
		fromFile.Dir = t.TempDir()
		for _, n := range []*fakeNode{copyOf(t, chosen, len(chosen.allEntries())), fromFile} {
			for range 2 {
				require.Nil(t, n.successor(t))
				n.open()
				pass(time.Hour)
				n.stop()
			}
			p.deleteFolder(n.status().Folder)
		}
	})
}

func TestTheFoldersOfHostsThatTookTurnsExpire(t *testing.T) {
	withRoundsOf(t, time.Hour, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		n.isExact = true
		n.stop()
		restoredFrom(t, n, 1).stop()
		n.open()
		pass(time.Hour)
		for range 2 {
			n.stop()
			zero := n.zero
			n = copyOf(t, n, len(n.allEntries()))
			n.zero = zero
			n.open()
			n.writeSegments(1, 1)
		}
		n.live(2 * n.Keep)
		require.Len(t, listed(t, p), 1)
	})
}

func TestAMarkThatFailsIsRepeatedInTheNextRound(t *testing.T) {
	withRoundsOf(t, time.Minute, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		n.isExact = true
		n.stop()
		restoredFrom(t, n, 1).stop()
		n.failingMarks = 2
		n.open()
		pass(5 * time.Minute)
		require.Zero(t, n.failingMarks)
		all := listed(t, p)
		require.Len(t, all, 2)
		require.True(t, all[1].isReplaced(), "the restored log's folder")
	})
}
