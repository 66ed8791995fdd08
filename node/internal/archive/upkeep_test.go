package archive

import (
	"context"
	"crypto/rand"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm"
)

func failFor(failing, text string, err error) func(string, string) error {
	return func(operation, name string) error {
		if operation == failing && strings.Contains(name, text) {
			return err
		}
		return nil
	}
}

func TestANewTermReadsTheLastSegmentsBack(t *testing.T) {
	for _, isEmptied := range []bool{true, false} {
		t.Run(fmt.Sprint("emptied=", isEmptied), func(t *testing.T) {
			withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
				n.writeSegments(2, 2)
				n.stop()
				n.truncate()
				last := slices.Max(p.names(".segment"))
				p.corrupt(last)
				if isEmptied {
					require.NoError(t, p.Put(t.Context(), last, strings.NewReader(""), 0))
				}
				p.setFault(failFor("put", ".backup", fs.ErrPermission))
				for range 2 { // the loss outlasts an election
					n.start()
					pass(2 * round)
					require.EqualValues(t, 3, n.status().CopiedEntry)
					require.Contains(t, n.status().Warning, "the place has lost")
				}
				p.setFault(nil)
				pass(3 * round)
				requireCopied(t, n, p)
				require.Len(t, p.names(".backup"), 2)
			})
		})
	}
}

func TestALossAsksTheNextLeaderForAFullBackup(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		n.writeSegments(1)
		p.setFault(failFor("put", ".backup", fs.ErrPermission))
		require.NoError(t, p.Delete(t.Context(), p.names(".segment")[0]))
		pass(2 * round)
		n.stop()
		p.setFault(nil)
		n.start()
		pass(round)
		require.Len(t, p.names(".backup"), 2)
	})
}

func TestCorruptedFilesAreFoundInTime(t *testing.T) {
	for kind, within := range map[string]time.Duration{".segment": day, ".backup": 7 * day} {
		t.Run(kind, func(t *testing.T) {
			withRoundsOf(t, time.Hour, func(t *testing.T, n *fakeNode, p *memoryPlace) {
				n.stop()
				n.Keep, n.FullEvery = 30*day, 30*day
				n.start()
				n.writeSegments(1, 1, 1)
				name := p.names(kind)[0]
				p.corrupt(name)
				pass(within)
				require.Contains(t, n.status().Warning, name)
				requireCopied(t, n, p)
				pass(2 * day)
				require.Len(t, p.names(".backup"), 2)
				require.Empty(t, n.status().Warning)
				require.WithinDuration(t, time.Now(), n.status().VerifiedAt, day+2*time.Hour)
			})
		})
	}
}

func TestWhatTheLeaderReadsBack(t *testing.T) {
	for name, c := range map[string]struct {
		isOff bool
		fault error
		gets  int
	}{
		"each segment, and one full backup": {gets: 8*4 + 1},
		"nothing":                           {isOff: true},
		"a failure isn't a loss":            {fault: fs.ErrPermission},
	} {
		t.Run(name, func(t *testing.T) {
			withRoundsOf(t, time.Hour, func(t *testing.T, n *fakeNode, p *memoryPlace) {
				n.stop()
				if c.isOff {
					n.VerifyFull = nil
				}
				p.setFault(failAt("get", c.fault))
				n.start()
				n.live(8 * day)
				pass(12 * time.Hour)
				require.NotContains(t, n.status().Warning, "has lost")
				require.Equal(t, c.fault != nil, strings.Contains(n.status().Warning, "can't be verified"))
				require.Equal(t, c.gets == 0, n.status().VerifiedAt.IsZero())
				n.stop()
				if c.fault == nil {
					require.InDelta(t, c.gets, p.calls["get"], float64(c.gets)/4)
				}
			})
		})
	}
}

func TestAPlaceThatEmptiesEachFullBackupGetsOnePerHour(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		n.writeSegments(1)
		for range 3 * freeFulls {
			n.stop()
			for _, name := range p.names(".backup") {
				require.NoError(t, p.Put(t.Context(), name, strings.NewReader(""), 0))
			}
			n.start()
			pass(round)
		}
		require.Len(t, p.names(".backup"), freeFulls)
	})
}

func TestALockedFileKeepsNoOther(t *testing.T) {
	withRoundsOf(t, time.Hour, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		locked := p.names(".backup")[0]
		p.setFault(failFor("delete", locked, fs.ErrPermission))
		n.live(day)
		early := p.names("")
		n.live(n.Keep + 2*day)
		left := slices.DeleteFunc(early, func(name string) bool { return len(p.names(name)) == 0 })
		require.Equal(t, []string{locked}, left)
		require.Contains(t, n.status().Warning, "can't be deleted")
	})
}

func TestAFolderWithALockedFileStaysReplaced(t *testing.T) {
	withRoundsOf(t, time.Hour, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		p.setFault(failFor("delete", p.names(".backup")[0], fs.ErrPermission))
		for range 3 {
			n.stop()
			n = restoredFrom(t, n, len(n.allEntries()))
		}
		n.live(2 * n.Keep)
		requireCopied(t, n, p)
		p.setFault(nil)
		pass(2 * time.Hour)
		require.Len(t, listed(t, p), 1)
	})
}

func TestAFullPlaceFreesItself(t *testing.T) {
	withRoundsOf(t, time.Hour, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		n.live(n.Keep + 12*time.Hour)
		oldest := p.names(".backup")[0]
		p.setFault(func(operation, _ string) error {
			if operation == "put" && len(p.names(oldest)) > 0 {
				return syscall.ENOSPC
			}
			return nil
		})
		n.live(day)
		requireCopied(t, n, p)
	})
}

func TestRoundsContinueDuringAListing(t *testing.T) {
	withRoundsOf(t, 2*time.Second, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		pass(surveyInterval - 10*time.Second)
		p.setFault(func(operation, _ string) error {
			if operation == "listed" || operation == "abort" {
				time.Sleep(20 * time.Second)
			}
			return nil
		})
		const changes = 25
		for range changes {
			n.append(1)
			pass(2 * n.Every)
			require.Equal(t, n.Applied(), n.status().CopiedEntry)
		}
		require.Empty(t, n.status().Warning)
		require.Len(t, p.names(".segment"), changes)
	})
}

func TestWhenAFullBackupIsDue(t *testing.T) {
	for name, c := range map[string]struct {
		keep, after time.Duration
		change      func(*fakeNode)
	}{
		"the setting":      {30 * day, 7 * day, func(*fakeNode) {}},
		"without deleting": {-1, 7 * day, func(*fakeNode) {}},
		"backup-keep":      {3 * day, 3 * day, func(*fakeNode) {}},
		"an erasure":       {30 * day, day, (*fakeNode).erase},
		"many changes": {30 * day, day, func(n *fakeNode) {
			data := make([]byte, len(fakeState)/2)
			_, _ = rand.Read(data[64:])
			n.appendData(data)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withRoundsOf(t, time.Hour, func(t *testing.T, n *fakeNode, p *memoryPlace) {
				n.stop()
				n.Keep, n.FullEvery = c.keep, 7*day
				n.start()
				c.change(n)
				pass(c.after - 2*time.Hour)
				require.Len(t, p.names(".backup"), 1)
				pass(4 * time.Hour)
				require.Len(t, p.names(".backup"), 2)
			})
		})
	}
}

func TestAStopNeedsNoPlaceForRoutineEntries(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		p.setFault(failAt("put", fs.ErrPermission))
		n.operate(raftfsm.NewTimeCheckpoint(1, 1))
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
		defer cancel()
		require.NoError(t, n.copier.Finish(ctx))
		require.NoError(t, ctx.Err())
	})
}
