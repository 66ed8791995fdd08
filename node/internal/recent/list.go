// Package recent remembers what has gone wrong at a node in the last day, for its status, its metrics and its output.
//
// The lists are short and only in memory. No entry, label or line may contain an event_id, a source, anything from a
// payload, a condition, a search text or an error's detail, because no erasure reaches them.
package recent

import (
	"slices"
	"sync"
	"time"
)

// Retention is how long an entry is listed after it last happened. A person who looks once a day sees it.
const Retention = 24 * time.Hour

// List has a value for each of the keys that were added last. The zero List is empty. It's safe for concurrent use.
type List[K comparable, V any] struct {
	// mu guards entries, which has the latest entry first.
	mu      sync.Mutex
	entries []entry[K, V]
}

type entry[K comparable, V any] struct {
	key   K
	value V
	// added and due are the last times at which Add was called for the key, and at which it returned true.
	added, due time.Time
}

// Add calls update with a key's value, which is zero if the key is new. It moves the key to the front, and keeps
// at most limit keys. It reports whether a log line is due, which is once a minute for each key.
func (l *List[K, V]) Add(key K, limit int, update func(*V)) (isDue bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.expire(now)
	e := entry[K, V]{key: key}
	if i := slices.IndexFunc(l.entries, func(old entry[K, V]) bool { return old.key == key }); i >= 0 {
		e = l.entries[i]
		l.entries = slices.Delete(l.entries, i, i+1)
	}
	e.added = now
	isDue = now.Sub(e.due) >= time.Minute
	if isDue {
		e.due = now
	}
	l.entries = slices.Insert(l.entries[:min(len(l.entries), limit-1)], 0, e)
	update(&l.entries[0].value)
	return isDue
}

// Values returns the values, the latest first. It returns nil if there are none.
func (l *List[K, V]) Values() (values []V) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expire(time.Now())
	for i := range l.entries {
		values = append(values, l.entries[i].value)
	}
	return values
}

// DeleteFunc removes the keys for which del returns true.
func (l *List[K, V]) DeleteFunc(del func(K) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = slices.DeleteFunc(l.entries, func(e entry[K, V]) bool { return del(e.key) })
}

// expire only looks at the end of the list, because the oldest entries are there.
func (l *List[K, V]) expire(now time.Time) {
	for n := len(l.entries); n > 0 && now.Sub(l.entries[n-1].added) >= Retention; n-- {
		l.entries = slices.Delete(l.entries, n-1, n)
	}
}
