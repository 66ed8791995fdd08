package conflicts

import (
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
)

const (
	// retention is how long a topic is listed after its last conflict. A person who looks once a day sees it.
	retention = 24 * time.Hour
	// maxTopics limits the status, which nodes exchange every second, and the series of the metrics.
	maxTopics = 10
)

// recent remembers the topics with the latest conflicts.
type recent struct {
	// mu guards topics, which has the topic with the latest conflict first.
	mu     sync.Mutex
	topics []oncelog.TopicConflicts
}

func (r *recent) add(topic string, position uint64, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire(now)
	entry := oncelog.TopicConflicts{Topic: topic, Count: 1, Position: position, At: now.UTC()}
	if i := slices.IndexFunc(r.topics, func(t oncelog.TopicConflicts) bool { return t.Topic == topic }); i >= 0 {
		entry.Count += r.topics[i].Count
		r.topics = slices.Delete(r.topics, i, i+1)
	}
	r.topics = slices.Insert(r.topics, 0, entry)
	r.topics = r.topics[:min(len(r.topics), maxTopics)]
}

func (r *recent) status(now time.Time) *oncelog.ConflictStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire(now)
	if len(r.topics) == 0 {
		return nil
	}
	return &oncelog.ConflictStatus{Topics: slices.Clone(r.topics)}
}

func (r *recent) expire(now time.Time) {
	r.topics = slices.DeleteFunc(r.topics, func(t oncelog.TopicConflicts) bool { return now.Sub(t.At) >= retention })
}
