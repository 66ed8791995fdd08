package view

import (
	"strings"
	"sync"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// keptPatterns is how many different lists of patterns are remembered, and keptTopics how many topics for all of
// them, which takes 16 MiB.
const (
	keptPatterns = 1000
	keptTopics   = 4 << 20
)

// AllowedTopics remembers which topics match a reader's patterns. So each topic is compared with
// the patterns once, and not in each query.
type AllowedTopics struct {
	// mu guards the other fields. byPatterns maps a query's joined patterns to their topics. kept
	// is the number of topics in it.
	mu         sync.Mutex
	byPatterns map[string]*patternTopics
	kept       int
}

type patternTopics struct {
	// seen is how many topics have been compared. Topics are never removed.
	seen int
	ids  []uint32
}

// Find returns the ids of the topics that the patterns select, in ascending order.
func (a *AllowedTopics) Find(patterns oncelog.TopicPatterns, topics []layout.Topic) []uint32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	key := strings.Join(patterns, "\x00")
	known := a.byPatterns[key]
	if known == nil {
		if a.byPatterns == nil || len(a.byPatterns) >= keptPatterns || a.kept >= keptTopics {
			a.byPatterns = make(map[string]*patternTopics)
			a.kept = 0
		}
		known = new(patternTopics)
		a.byPatterns[key] = known
	}
	before := len(known.ids)
	for ; known.seen < len(topics); known.seen++ {
		if patterns.Match(topics[known.seen].Name) {
			known.ids = append(known.ids, uint32(known.seen))
		}
	}
	a.kept += len(known.ids) - before
	// Queries share this array, so a caller's append must not be able to write into it.
	return known.ids[:len(known.ids):len(known.ids)]
}
