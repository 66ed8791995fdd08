package archive

import (
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// These histories are written in the moves of sim_turns_test.go.
func TestARestoreOnlyAsksIfThePlaceCannotTell(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, moves, want string }{
		{"a clone", "t", "a/?/Ba"},
		{"a clone whose original stops later", "T", "a/?/Ba"},
		{"a clone whose original was called off", "moT", "a/?/Da"},
		{"a move of such an original", "mod", "a/a/a"},
		{"a move after a crash", "D", "a/?/a"},
		{"a move after a stop, and a lost disk", "dm", "a/a/a"},
		{"a boot after an undo", "euo", "a/?/ab"},
		{"a boot after an undone erasure", "cuo", "a/?/Ba"},
		{"a boot fences nobody", "euos", "a/?/ab"},
		{"not even after the old folder has expired", "euwos", "a/?/ab"},
		{"or after another move", "eumfb", "a/?/ab"},
		{"the restored log stores first", "euoe", "ae/ae/abe"},
		{"the old log stores first", "eubeb", "abe/abe/abe/refused"},
		{"the other log has changes", "eucbe", "abf/?/Dabf"},
		{"an old log with a successor", "eueb", "ad/ad/abd/refused"},
		{"hosts take turns", "mbbmf", "a/a/a"},
		{"a late event fences nobody", "eLs", "a/?/abc"},
		{"a late event calls nothing off", "eLos", "a/?/abc"},
		{"a late event is never deleted", "eLew", "ad/?/abcd"},
		{"a late event lifts no fence", "eLeb", "ad/?/abcd/refused"},
		{"an event after the first start", "eLbeb", "abce/abce/abce/refused"},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.Equal(t, c.want, takeTurns(t, c.moves)[len(c.moves)-1].outcome.String())
		})
	}
}

// A leader also leaves the note of a stop if the other nodes keep running.
func TestAFolderThatContinuesAfterItsStopIsNotLeft(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		clone := n.clone(t)
		n.idle()
		n.finish(t)
		clone.open()
		pass(round)
		requireCopied(t, clone, p)
		n.start()
		pass(round)
		requireSeveral(t, p, Moment{})
		n.finish(t)
		pass(2 * surveyInterval)
		requireSeveral(t, p, Moment{})
	})
}

func TestTheNoteOfAStopIsOptionalAndExpires(t *testing.T) {
	withRoundsOf(t, time.Hour, func(t *testing.T, n *fakeNode, p *memoryPlace) {
		for _, fault := range []error{fs.ErrPermission, nil} {
			p.setFault(failFor("put", ".stopped", fault))
			n.finish(t)
			n.start()
		}
		require.Len(t, p.names(".stopped"), 1)
		n.live(n.Keep + day)
		require.Empty(t, p.names(".stopped"))
	})
}

func TestAnEventJustBeforeAStopDecidesAnUndo(t *testing.T) {
	for winner, name := range []string{"the old log", "the restored log"} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, old *fakeNode, p *memoryPlace) {
				old.isExact = true
				old.writeSegments(1)
				old.finish(t)
				n := []*fakeNode{old, restoredFrom(t, old, 1)}[winner]
				old.open()
				pass(round)
				requireSeveral(t, p, Moment{})
				require.Contains(t, old.status().Warning, "next event")
				p.setFault(func(operation, _ string) error {
					if operation == "list" {
						time.Sleep(time.Second)
					}
					return nil
				})
				n.append(1)
				n.finish(t)
				requireCopied(t, n, p)
			})
		})
	}
}

// The old machine died before it had copied its last event, so that event doesn't show that anyone has returned to it.
func TestAnEventFromBeforeAnAccidentalBootCallsNothingOff(t *testing.T) {
	withNode(t, func(t *testing.T, old *fakeNode, p *memoryPlace) {
		old.isExact = true
		old.writeSegments(1)
		old.stop()
		old.append(1)
		restoredFrom(t, old, 1)
		p.setFault(failFor("list", "", fs.ErrPermission)) // a real copier waits for FindSuccessor
		old.open()
		successor, err := old.copier.FindSuccessor(t.Context())
		require.NoError(t, err)
		require.Nil(t, successor)
		p.setFault(failFor("list", "", nil))
		pass(2 * surveyInterval)
		requireSeveral(t, p, Moment{})
		old.append(1)
		pass(2 * round)
		requireCopied(t, old, p)
	})
}
