package archive

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"unicode"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/testenv"
)

// TestSimulatedTurns checks the promises in each history of sim_turns_test.go, and that no decision is worse than an
// earlier release's. With -v, it lists the differences, and how often a restore asks.
func TestSimulatedTurns(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	releases := make(map[string]map[string][]outcome)
	for _, version := range []string{"0.6.0", "0.7.0", "0.8.0"} {
		releases[version] = recorded(t, version)
		t.Logf("%s: %s", version, tally(releases[version]))
	}
	var mu sync.Mutex // guards today
	today := make(map[string][]outcome)
	t.Cleanup(func() { t.Logf("today: %s", tally(today)) })
	for _, moves := range histories() {
		t.Run(moves, func(t *testing.T) {
			t.Parallel()
			turns := takeTurns(t, moves)
			mu.Lock()
			defer mu.Unlock()
			today[moves] = nil // two seeds may have the same history
			for i, now := range turns {
				today[moves] = append(today[moves], now.outcome)
				assert.False(t, now.isWrong, "after %s: %s", moves[:i+1], now.outcome)
				assert.True(t, now.isRefused || !now.wouldStoreTwice(), "after %s: %s", moves[:i+1], now.outcome)
				wasClear := i == 0 || turns[i-1].restored == turns[i-1].inUse && len(turns[i-1].right) == 1
				if wasClear && strings.Contains("dk", moves[i:i+1]) {
					assert.Equal(t, now.inUse, now.restored, "after %s, a quiet machine has left a rival", moves[:i+1])
				}
			}
			for version, outcomes := range releases {
				require.Len(t, outcomes[moves], len(moves), "run testdata/record")
				compare(t, moves, turns, version, outcomes[moves])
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

func recorded(t *testing.T, version string) map[string][]outcome {
	text, err := os.ReadFile("testdata/" + version + ".txt")
	require.NoError(t, err)
	all := make(map[string][]outcome)
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		var outcomes []outcome
		for _, word := range words[1:] {
			parts := strings.Split(word, "/")
			outcomes = append(outcomes, outcome{
				inUse: parts[0], restored: parts[1], kept: parts[2],
				isRefused: slices.Contains(parts, "refused"), isWrong: slices.Contains(parts, "wrong"),
			})
		}
		all[words[0]] = outcomes
	}
	return all
}

func compare(t *testing.T, moves string, turns []turn, version string, earlier []outcome) {
	for i, now := range turns {
		then := earlier[i]
		if now.outcome == then {
			continue
		}
		if now.returned == nil && now.isRefused != then.isRefused {
			return // only one restore has asked for --log, which was judged after the move before
		}
		reason := now.whyItDiffers(then)
		t.Logf("after %s: %s, but %s in %s: %s", moves[:i+1], now.outcome, then, version, reason)
		assert.NotEmpty(t, reason, "after %s, %s is worse than %s in %s", moves[:i+1], now.outcome, then, version)
		if now.inUse != then.inUse || now.isRefused != then.isRefused {
			return // the later moves are made on other hosts
		}
	}
}

// whyItDiffers lists the differences that are on purpose. It returns "" for any other.
func (now turn) whyItDiffers(then outcome) string {
	if now.returned != nil && now.isRefused != then.isRefused {
		needed := events(strings.Join(now.right, "")) + now.returned.laterEvents(now.kept)
		if now.isRefused && missing(needed, now.returned.facts) != "" {
			return "a host that lacks events is fenced"
		}
		if !now.isRefused && now.returned.isUnused() && now.returned.laterEvents(now.kept) == "" {
			return "events from before a host's first start don't fence it"
		}
		return ""
	}
	switch {
	case missing(then.kept, now.kept+now.undone) != "":
		return ""
	case now.restored == then.restored:
		return "only the expired files differ"
	case now.restored != "?":
		return "a restore returns the log that continued"
	case !now.isRight(then.restored):
		return "a restore asks instead of returning the wrong log"
	// In the remaining cases, today's restore asks although the release's result was right.
	case now.isContested:
		return "a return after an undo looks like an accidental boot"
	case now.wasCloned:
		return "a move after a crash looks like a clone"
	case now.wasUnfenced:
		return "a person has chosen each of the two logs"
	case now.wasAccident && now.running.isUnused():
		return "both logs have started, and the restored one has no event of its own"
	case now.hasOutlived:
		return "after a folder has expired, only positions are left to compare, and they don't show an erasure"
	case now.undone != events(now.undone):
		return "an undone change may still be in a later full backup"
	}
	return ""
}

func (now turn) isRight(restored string) bool { return slices.Contains(now.right, restored) }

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
