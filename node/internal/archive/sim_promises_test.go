package archive

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"unicode"

	"github.com/stretchr/testify/assert"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// TestSimulatedTurns checks the promises in each history of sim_turns_test.go. With -v, it prints how often a restore asks.
func TestSimulatedTurns(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	var mu sync.Mutex // guards outcomes
	outcomes := make(map[string][]outcome)
	t.Cleanup(func() { t.Log(tally(outcomes)) })
	for _, moves := range histories() {
		t.Run(moves, func(t *testing.T) {
			t.Parallel()
			turns := takeTurns(t, moves)
			mu.Lock()
			defer mu.Unlock()
			outcomes[moves] = nil // two seeds may have the same history
			for i, now := range turns {
				outcomes[moves] = append(outcomes[moves], now.outcome)
				assert.False(t, now.isWrong, "after %s: %s", moves[:i+1], now.outcome)
				assert.True(t, now.isRefused || !now.wouldStoreTwice(), "after %s: %s", moves[:i+1], now.outcome)
				wasClear := i == 0 || turns[i-1].restored == turns[i-1].inUse && len(turns[i-1].right) == 1
				if wasClear && strings.Contains("dk", moves[i:i+1]) {
					assert.Equal(t, now.inUse, now.restored, "after %s, a quiet machine has left a rival", moves[:i+1])
				}
			}
		})
	}
}

func tally(histories map[string][]outcome) string {
	var all, asking, wrong int
	for _, outcomes := range histories {
		for _, o := range outcomes {
			all++
			if o.restored == "?" {
				asking++
			}
			if o.isWrong {
				wrong++
			}
		}
	}
	return fmt.Sprintf("of %d restores in %d histories, %d ask and %d return a wrong history", all, len(histories), asking, wrong)
}

// wouldStoreTwice reports whether the returning host has no event of its own, and lacks an event that was stored after
// its restore.
func (now turn) wouldStoreTwice() bool {
	h := now.returned
	return h != nil && h.isUnused() && !now.wasUnfenced && !now.isClone && h.laterEvents(now.before) != ""
}

func (h *host) isUnused() bool { return len(h.parted) > 0 && h.laterEvents(h.facts) == "" }

// laterEvents returns the events among some facts that were stored after the host's restore.
func (h *host) laterEvents(facts string) string {
	return string(slices.DeleteFunc([]rune(events(facts)), func(event rune) bool { return event < rune(h.born) }))
}

func events(facts string) string {
	return string(slices.DeleteFunc([]rune(facts), unicode.IsUpper))
}
