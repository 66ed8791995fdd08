package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

const round = 10 * time.Second

// withNode runs a test in simulated time, with a node that has saved its first full backup.
func withNode(t *testing.T, test func(*testing.T, *fakeNode, *memoryPlace)) {
	withRoundsOf(t, round, test)
}

// withRoundsOf is like withNode. With long rounds, weeks pass quickly.
func withRoundsOf(t *testing.T, every time.Duration, test func(*testing.T, *fakeNode, *memoryPlace)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newMemoryPlace()
		n := newFakeNode(t, p, every)
		n.start()
		pass(every)
		requireCopied(t, n, p)
		test(t, n, p)
	})
}

func requireCopied(t *testing.T, n *fakeNode, p *memoryPlace) {
	t.Helper()
	require.Equal(t, n.Applied(), n.status().CopiedEntry)
	requireRestorable(t, p, listed(t, p), Moment{}, n.allEntries())
}

func (n *fakeNode) status() *oncelog.BackupStatus {
	return Summarize([]Member{{Name: "n1", Leads: true, Report: new(n.copier.Report())}})
}

func TestARoundWritesOneSegmentAndListsNothing(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		p.locked(func() { clear(p.calls) })
		for range 5 {
			n.append(3)
			pass(round)
			require.Equal(t, n.Applied(), n.status().CopiedThrough)
		}
		pass(20 * round) // idle
		var calls map[string]int
		p.locked(func() { calls = maps.Clone(p.calls) })
		require.Equal(t, map[string]int{"put": 5, "stored": 5, "stat": 25}, calls)
		require.Zero(t, n.status().LagSeconds)
	})
}

func TestAnErasureOrManyEntriesStartARoundEarly(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		n.Every = time.Hour
		n.start()
		pass(round)
		n.append(1)
		pass(round)
		require.Less(t, n.status().CopiedEntry, n.Applied())
		n.locked(func() { n.erasure = uint64(len(n.entries) - 1) })
		pass(round)
		requireCopied(t, n, p)
		for range earlyBytes >> 20 {
			n.appendData(make([]byte, 1<<20))
		}
		pass(round)
		requireCopied(t, n, p)
	})
}

func TestAFailingPlaceIsAProblemAfterAMinute(t *testing.T) {
	for cause, fault := range map[string]func(string, string) error{
		"permission denied": failAt("put", fs.ErrPermission),
		"no space left":     failAt("put", syscall.ENOSPC),
		"doesn't respond": func(string, string) error {
			time.Sleep(time.Hour) // like a hanging mount, it ignores the context
			return nil
		},
	} {
		t.Run(cause, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
				p.setFault(fault)
				n.append(1)
				pass(50 * time.Second)
				require.Contains(t, n.status().Warning, cause)
				require.Empty(t, n.status().Problem)
				pass(20 * time.Second)
				require.Contains(t, n.status().Problem, cause)
				require.InDelta(t, 70, n.status().LagSeconds, 3)
				require.EqualValues(t, 1, n.status().CopiedThrough)

				p.setFault(nil)
				pass(stallTimeout + round)
				requireCopied(t, n, p)
				require.Empty(t, n.status().Problem+n.status().Warning)
				n.stop()
				pass(time.Hour) // for the abandoned calls
			})
		})
	}
}

func TestLostFilesLeadToAFullBackup(t *testing.T) {
	for name, c := range map[string]struct {
		from, to int
		within   time.Duration
	}{
		"all":             {0, 4, 2 * round},
		"the last":        {3, 4, 2 * round},
		"an earlier one":  {2, 3, surveyInterval + round},
		"the full backup": {0, 1, surveyInterval + round},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
				for range 3 {
					n.append(1)
					pass(round)
				}
				n.truncate()
				for _, name := range p.names("")[c.from:c.to] {
					require.NoError(t, p.Delete(t.Context(), name))
				}
				fulls := len(p.names(".backup"))
				pass(c.within)
				require.Contains(t, n.status().Warning, "the place has lost")
				require.Len(t, p.names(".backup"), fulls+1)
				requireCopied(t, n, p)
			})
		})
	}
}

func TestSegmentsContinueDuringAFullBackupButOnlyCountAfterIt(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		arrives := make(chan struct{})
		p.setFault(func(operation, name string) error {
			if operation == "put" && strings.HasSuffix(name, ".backup") {
				<-arrives
			}
			return nil
		})
		n.append(3)
		n.truncate()
		pass(round)
		n.append(1)
		pass(round)
		require.Len(t, p.names(".segment"), 1)
		require.EqualValues(t, 1, n.status().CopiedEntry)
		close(arrives)
		pass(round)
		requireCopied(t, n, p)
		require.Len(t, listed(t, p)[0].ranges(), 2)
	})
}

func TestACrashLoopGetsOneFullBackupPerHour(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		for range 25 {
			n.append(3)
			n.truncate()
			n.start()
			pass(4 * time.Minute)
		}
		require.Len(t, p.names(".backup"), freeFulls+1)
		require.Contains(t, n.status().Problem, "must wait")
	})
}

func TestACorruptedStoreIsNotCopied(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		n.locked(func() { n.damage, n.skew = oncelog.ErrCorrupt, day })
		n.append(1)
		pass(2 * time.Minute)
		require.Len(t, p.names(".backup"), 1)
		require.Contains(t, n.status().Problem, "a full backup can't be verified")
		requireCopied(t, n, p)
	})
}

func TestWhatKeepsFilesFromBeingDeleted(t *testing.T) {
	for name, c := range map[string]struct {
		keep, tickJump time.Duration
		fault          error
		fulls          int
	}{
		"two always stay":      {keep: time.Minute, fulls: 2},
		"the setting":          {keep: -1, fulls: 5},
		"the place's own time": {keep: 30 * day, tickJump: 100 * day, fulls: 5},
		"a denial":             {keep: time.Minute, fault: fs.ErrPermission, fulls: 5},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
				p.setFault(failAt("delete", c.fault))
				for range 4 {
					n.stop()
					pass(day)
					n.Keep, n.zero = c.keep, n.zero.Add(-c.tickJump)
					n.start()
					pass(2 * time.Minute)
				}
				require.Len(t, p.names(".backup"), c.fulls)
				require.Empty(t, n.status().Problem)
				require.Equal(t, c.fault != nil, strings.Contains(n.status().Warning, "can't be deleted"))
			})
		})
	}
}

// copyOf returns a restored node that hasn't started yet.
func copyOf(t *testing.T, old *fakeNode, entry int) *fakeNode {
	n := newFakeNode(t, old.Place, old.Every)
	n.lineage, n.parted, n.entries = old.lineage, old.parted, old.allEntries()[:entry]
	n.isExact = old.isExact
	n.refound(t, old.Place.(*memoryPlace), old.status().Folder)
	return n
}

func restoredFrom(t *testing.T, old *fakeNode, entry int) *fakeNode {
	n := copyOf(t, old, entry)
	n.start()
	pass(n.Every)
	return n
}

func TestEventsThatARestoreHasNotSeenAreNeverReplaced(t *testing.T) {
	for _, isRecovery := range []bool{false, true} {
		t.Run(fmt.Sprint("recovery=", isRecovery), func(t *testing.T) {
			withNode(t, func(t *testing.T, old *fakeNode, p *memoryPlace) {
				n := copyOf(t, old, 1)
				if isRecovery {
					n.Dir = t.TempDir()
				}
				old.append(5)
				pass(round)
				old.stop()
				n.start()
				pass(round)
				require.Empty(t, p.names(".replaces"))
				require.Contains(t, n.status().Warning, "another history")
			})
		})
	}
}

func TestAContainerWithoutAVolumeLosesNoEventToTheLimit(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		for range 2 * freeFulls {
			n.stop()
			n = restoredFrom(t, n, len(n.allEntries()))
			n.append(1)
			pass(2 * round)
			requireCopied(t, n, p)
		}
		n.stop()
		require.Contains(t, restoredFrom(t, n, len(n.allEntries())).status().Warning, "must wait", "without new events")
	})
}

func TestAMomentBeforeALateFullBackupIsNotTakenFromTheOldLog(t *testing.T) {
	withNode(t, func(t *testing.T, old *fakeNode, p *memoryPlace) {
		old.stop()
		p.setFault(failAt("put", fs.ErrPermission))
		n := restoredFrom(t, old, 1)
		m := Moment{Until: time.Now()}
		pass(time.Minute)
		n.append(1)
		p.setFault(nil)
		pass(time.Minute)
		d, err := listed(t, p).toRestore(m)
		require.NoError(t, err)
		_, err = d.baseFor(m, d.end())
		require.ErrorContains(t, err, "begins later")
	})
}

func TestTheLossOfOlderMomentsIsNoticed(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		n.append(1)
		n.locked(func() { n.skew = day })
		pass(2 * round)
		require.Len(t, p.names(".backup"), 2)
		require.NoError(t, p.Delete(t.Context(), p.names(".backup")[0]))
		pass(surveyInterval)
		require.Contains(t, n.status().Warning, "the place has lost")
	})
}

// A leader may be killed after its deletions, but before it has saved or reported them.
func TestFilesThatTheLastLeaderHasDeletedAreNoLoss(t *testing.T) {
	withRoundsOf(t, time.Hour, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		n.live(3 * day)
		oldest, before := slices.Min(p.names(".backup")), n.copier.Report().Progress
		for slices.Contains(p.names(".backup"), oldest) {
			before = n.copier.Report().Progress
			n.append(1)
			pass(time.Hour)
		}
		n.stop()
		require.NoError(t, before.saveIn(n.Dir))
		n.zero = n.zero.Add(2 * time.Hour) // the log's own time falls behind in a crash
		n.start()
		pass(time.Hour)
		require.Empty(t, n.status().Warning)
	})
}

func TestWhichFolderIsRestored(t *testing.T) {
	withNode(t, func(t *testing.T, old *fakeNode, p *memoryPlace) {
		folderOf := func(m Moment) string {
			d, err := listed(t, p).toRestore(m)
			if err != nil {
				return err.Error()
			}
			return d.name()
		}
		old.append(5)
		pass(round)
		old.stop()
		before := time.Now()
		n := restoredFrom(t, old, 3)
		require.Equal(t, n.status().Folder, folderOf(Moment{}))
		require.Equal(t, n.status().Folder, folderOf(Moment{ClusterName: "drill"}))
		require.Equal(t, old.status().Folder, folderOf(Moment{Until: before}))
		require.Equal(t, old.status().Folder, folderOf(Moment{UntilEntry: 2}))
		require.Contains(t, folderOf(Moment{Folder: "other"}), "there is no folder")

		// The old machine returns and stores an event, which voids the replacement. Nothing of it is deleted.
		old.start()
		old.append(1)
		pass(round)
		old.stop()
		files := p.names(old.status().Folder + "/")
		for range 3 {
			n.stop()
			pass(10 * day)
			n.start()
			pass(round)
		}
		require.Contains(t, folderOf(Moment{}), "several histories")
		require.Contains(t, n.status().Warning, old.status().Folder)
		require.Equal(t, files, p.names(old.status().Folder+"/"))

		n.ClusterName = "production"
		n.start()
		pass(round)
		require.Empty(t, n.status().Warning)
		require.Equal(t, n.status().Folder, folderOf(Moment{ClusterName: "production"}))
		require.Contains(t, folderOf(Moment{}), "several cluster names")
		require.Contains(t, folderOf(Moment{ClusterName: "drill"}), "several cluster names")
	})
}

func TestARestoredLogLeavesUnrelatedLogsAlone(t *testing.T) {
	withNode(t, func(t *testing.T, old *fakeNode, p *memoryPlace) {
		old.stop()
		unrelated := newFakeNode(t, p, round)
		unrelated.start()
		pass(round)
		restoredFrom(t, old, 1)
		require.Len(t, p.names(".replaces"), 1)
		require.Len(t, listed(t, p).current(), 2)
	})
}

func TestFinishCopiesTheRestOrSaysWhatIsLeft(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		finish := func(fault error) error {
			n.Every = time.Hour
			n.start()
			pass(round)
			p.setFault(failAt("put", fault))
			n.append(2)
			ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
			defer cancel()
			return n.copier.Finish(ctx)
		}
		require.NoError(t, finish(nil))
		requireCopied(t, n, p)
		require.EqualError(t, finish(errors.New("denied")),
			"the changes after position 5 (entries 6 to 7) aren't copied to memory: new changes can't be written: denied")
	})
}

func TestTheStatusNamesMembersWithAnotherSetting(t *testing.T) {
	require.Nil(t, Summarize([]Member{{Name: "n1", Leads: true}}))
	s := Summarize([]Member{
		{Name: "n1", Leads: true},
		{Name: "n2", Report: &Report{Progress: Progress{Place: "a", Copied: 7}}},
		{Name: "n3", Report: &Report{Progress: Progress{Place: "b"}}},
	})
	require.Contains(t, s.Problem, "n1 leads, but copies nothing")
	require.Contains(t, s.Warning, "n3 needs the same backup-to")
}

// BenchmarkRound measures a round, and the hourly listing, after an hour and after a week of segments.
func BenchmarkRound(b *testing.B) {
	for _, age := range []time.Duration{time.Hour, 7 * day} {
		n := newFakeNode(b, newMemoryPlace(), round)
		n.term = 1
		c := NewCopier(n.Config)
		c.followLeadership()
		step := func() {
			n.append(1)
			require.NoError(b, c.round(b.Context()))
		}
		for range age / round {
			step()
		}
		b.Run(fmt.Sprint("listing/", age), func(b *testing.B) {
			for b.Loop() {
				require.NoError(b, c.writer.survey(b.Context()))
			}
		})
		b.Run(fmt.Sprint("round/", age), func(b *testing.B) {
			for b.Loop() {
				step()
			}
		})
		c.resign()
	}
}
