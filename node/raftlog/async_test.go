package raftlog

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/invariant"
)

// heldLog is a log in memory. Each write waits until the test provides its result.
type heldLog struct {
	*raft.InmemStore
	outcome chan error
}

func (l heldLog) StoreLogs(logs []*raft.Log) error {
	if err := <-l.outcome; err != nil {
		return err
	}
	return l.InmemStore.StoreLogs(logs)
}

func always(is bool) func() bool { return func() bool { return is } }

// leadersLog contains entries 1 to 3. It writes entries 4 and 5 as soon as the test provides a
// result.
func leadersLog(t *testing.T) (*Async, heldLog) {
	t.Helper()
	held := heldLog{raft.NewInmemStore(), make(chan error, 1)}
	a := NewAsync(held)
	held.outcome <- nil
	require.NoError(t, a.StoreLogs(entries(1, 3)))
	a.Start(always(true))
	require.NoError(t, a.StoreLogs(entries(4, 5)), "it does not wait for an outcome")
	return a, held
}

// asking returns all requests to the log. Each of them returns the log's error.
func asking(a *Async) map[string]func() error {
	var log raft.Log
	return map[string]func() error{
		"an entry that is written": func() error { return a.GetLog(5, &log) },
		"where it begins":          func() error { _, err := a.FirstIndex(); return err },
		"where it ends":            func() error { _, err := a.LastIndex(); return err },
		"to be truncated":          func() error { return a.DeleteRange(2, 5) },
		"to be truncated before":   func() error { return a.DeleteRange(1, 2) },
		"another entry":            func() error { return a.StoreLog(entries(6, 6)[0]) },
		"whether all is written":   a.Wait,
		"whether one is written":   func() error { return a.WaitFor(4) },
	}
}

func TestNothingOvertakesAWrite(t *testing.T) {
	t.Parallel()
	for name := range asking(nil) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				a, held := leadersLog(t)
				answer := make(chan error, 1)
				go func() { answer <- asking(a)[name]() }()
				synctest.Wait()
				require.Empty(t, answer)
				var log raft.Log
				require.NoError(t, a.GetLog(3, &log), "what was written before is there")
				require.NoError(t, a.WaitFor(3))
				held.outcome <- nil
				require.NoError(t, <-answer)
				held.outcome <- nil
				synctest.Wait()
			})
		})
	}
}

// After a failed write, nothing more is stored, no matter how often Raft tries.
func TestAWriteThatFailsIsTold(t *testing.T) {
	t.Parallel()
	for name := range asking(nil) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, held := leadersLog(t)
			eio := errors.New("input/output error")
			held.outcome <- eio
			for range 2 {
				require.ErrorIs(t, asking(a)[name](), eio)
			}
			last, err := held.LastIndex()
			require.NoError(t, err)
			require.Equal(t, uint64(3), last)
			require.NoError(t, a.WaitFor(3), "what was written before is there")
		})
	}
}

// If this node could commit entries alone, they are on disk before Raft counts them. The same
// applies to changes that could lead to this situation.
func TestWhatIsNotWrittenInParallel(t *testing.T) {
	t.Parallel()
	change := append(entries(1, 1), &raft.Log{Index: 2, Type: raft.LogConfiguration})
	for name, test := range map[string]struct {
		othersCommit func() bool
		logs         []*raft.Log
	}{
		"before Raft has begun":  {nil, entries(1, 2)},
		"alone, or no leader":    {always(false), entries(1, 2)},
		"a change of membership": {always(true), change},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				held := heldLog{raft.NewInmemStore(), make(chan error)}
				a := NewAsync(held)
				if test.othersCommit != nil {
					a.Start(test.othersCommit)
				}
				stored := make(chan error, 1)
				go func() { stored <- a.StoreLogs(test.logs) }()
				synctest.Wait()
				require.Empty(t, stored)
				held.outcome <- nil
				require.NoError(t, <-stored)
			})
		})
	}
}

// These are the assumptions that Async makes about Raft, and the counters of Truncation.
func TestInvariantsAreChecked(t *testing.T) {
	t.Parallel()
	if !invariant.Enabled {
		t.Skip(`needs the tag oncelog_invariants: "make test" runs it`)
	}
	a, held := leadersLog(t)
	require.PanicsWithValue(t, "async: a write begins while another one is under way", func() { a.begin(entries(6, 6)) })
	held.outcome <- nil
	require.NoError(t, a.Wait())
	gap := append(entries(6, 6), entries(8, 8)...)
	require.PanicsWithValue(t, "async: entry 8 is written as number 1 after entry 6", func() { a.begin(gap) })

	r := NewTruncation(1, 1)
	r.covered = 1
	require.Panics(t, func() { r.Append(1, 1) })
}
