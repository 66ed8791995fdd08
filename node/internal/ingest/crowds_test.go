package ingest

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// newPieces returns the pieces of one request.
type newPieces func() []*Piece

func plainEvents(n int) newPieces {
	return func() []*Piece { return Split(events(n, "{}"), time.Time{}) }
}

func limitsFor(n int) [][]meter.Limit { return slices.Repeat([][]meter.Limit{{{Meter: 1}}}, n) }

func limitedEvents(n int) newPieces {
	return func() []*Piece { return SplitLimited(events(n, "{}"), limitsFor(n), time.Time{}) }
}

func someHolds(n int) newPieces {
	return func() []*Piece {
		return SplitHolds(make([]oncelog.Hold, n), events(n, "{}"), limitsFor(n), time.Time{})
	}
}

func someSettlements(n int) newPieces {
	return func() []*Piece {
		pieces := plainEvents(n)()
		MarkUrgent(pieces)
		return pieces
	}
}

// command returns the command that a node submits for such a request.
func (f newPieces) command() []byte {
	pieces := f()
	pieces[0].class = classOf(pieces)
	return (&batch{session: raftfsm.SessionID{Run: 1}, number: 1, oldestOpen: 1, pieces: pieces}).encode()
}

// countCommits has each client send some requests, one after the other, and returns how many commits they need.
func countCommits(t *testing.T, clients []newPieces, requests int) int {
	t.Helper()
	var commits atomic.Int64
	synctest.Test(t, func(t *testing.T) {
		s := NewSequencer(func(entry []byte) (any, error) {
			commits.Add(1)
			time.Sleep(5 * time.Millisecond)
			return resultsFor(entry)
		})
		var running, publishing sync.WaitGroup
		running.Go(s.Run)
		for i, client := range clients {
			publishing.Go(func() {
				time.Sleep(time.Duration(i%2) * time.Millisecond) // half of them miss the first commit
				for range requests {
					time.Sleep(time.Millisecond)
					_, err := s.Submit(client.command())
					assert.NoError(t, err)
				}
			})
		}
		publishing.Wait()
		s.Close()
		running.Wait()
	})
	return int(commits.Load())
}

// resultsFor returns an outcome for each event of an entry.
func resultsFor(entry []byte) (results []raftfsm.BatchResult, err error) {
	raftfsm.Stamp(entry, 1)
	c, err := raftfsm.Decode(entry)
	for _, b := range c.Batches {
		results = append(results, raftfsm.BatchResult{Outcomes: make([]store.Outcome, b.Events)})
	}
	return results, err
}

// A change of the rule for gathering must pass all of these cases together. Add the case that it's made for.
func TestWhichClientsShareTheirCommits(t *testing.T) {
	t.Parallel()
	const requests = 20
	for _, test := range []struct {
		name    string
		clients []newPieces
		// share means that all clients get into the same commits. Otherwise, they form two groups that take turns.
		share bool
	}{
		{"a crowd with single events", slices.Repeat([]newPieces{plainEvents(1)}, 40), true},
		{"a few publishers of single events", slices.Repeat([]newPieces{plainEvents(1)}, 4), false},
		{"two publishers of 20 events", []newPieces{plainEvents(20), plainEvents(20)}, true},
		{"two publishers of 20 events with limits", []newPieces{limitedEvents(20), limitedEvents(20)}, true},
		{"two publishers of large batches", []newPieces{plainEvents(1000), plainEvents(1000)}, false},
		{"a client's holds and settlements", []newPieces{someHolds(32), someSettlements(32)}, false},
		{"a client's holds, and settlements that aren't urgent", []newPieces{someHolds(32), plainEvents(32)}, false},
		{"two requests with a client's settlements", []newPieces{someSettlements(32), someSettlements(32)}, false},
		{"a crowd with holds", slices.Repeat([]newPieces{someHolds(1)}, 40), true},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			commits := countCommits(t, test.clients, requests)
			if test.share {
				require.Less(t, commits, 2*requests*9/10)
				return
			}
			require.GreaterOrEqual(t, commits, 2*requests)
		})
	}
}
