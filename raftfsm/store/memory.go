package store

import (
	"sync/atomic"
	"time"
)

// Memory describes whether the store has enough memory for its keys and rows.
type Memory struct {
	// KeysUsed is how many bytes of [Options.KeyCacheBytes] are in use. KeysWanted is how many it would take
	// for all keys. Both are 0 until the first Write.
	KeysUsed, KeysWanted int64
	// Each of these is set if the option of that name is so small that recent writes were slower.
	KeyCacheIsShort, RowCacheIsShort, FilterIsShort bool
	// KeyWait is how long writes have waited for reads that a larger key cache would have saved.
	KeyWait time.Duration
	// KeyWaitIsLong is set if the key cache is short, and such reads have recently taken half of a minute.
	KeyWaitIsLong bool
}

// Memory returns the state of the store's memory. It's cheap.
func (s *Store) Memory() Memory {
	m := &s.memory
	return Memory{
		KeysUsed:        m.keysUsed.Load(),
		KeysWanted:      m.keysWanted.Load(),
		KeyCacheIsShort: m.keys.isCurrent(),
		RowCacheIsShort: m.rowCache.isCurrent(),
		FilterIsShort:   m.rowFilter.isCurrent(),
		KeyWait:         time.Duration(m.keyWaits.total.Load()),
		KeyWaitIsLong:   m.keys.isCurrent() && m.keyWaits.areLong(),
	}
}

// memoryGauges is what writes record for [Store.Memory].
type memoryGauges struct {
	keysUsed, keysWanted      atomic.Int64
	keys, rowCache, rowFilter shortage
	keyWaits                  waits
}

// waits notices if writes wait for half of a minute. metering.mu guards the fields that aren't atomic.
type waits struct {
	// minute is the minute of the last wait, counted from 1970, and inMinute is the sum of its waits.
	minute   int64
	inMinute time.Duration
	// total is in nanoseconds. until is like [shortage.until].
	total, until atomic.Int64
}

func (w *waits) areLong() bool { return unixTime() < w.until.Load() }

func (w *waits) add(wait time.Duration) {
	if wait == 0 {
		return
	}
	w.total.Add(int64(wait))
	now := unixTime()
	if now/60 != w.minute {
		w.minute, w.inMinute = now/60, 0
	}
	w.inMinute += wait
	if w.inMinute >= time.Minute/2 {
		w.until.Store(now + shortageSeconds)
	}
}

// shortage notices if many lookups read a table only because some memory is full. metering.mu guards the
// counters.
type shortage struct {
	lookups, reads int
	// until is when the last shortage stops being reported, in seconds since 1970.
	until atomic.Int64
}

const (
	// shortageWindow is the number of lookups that are judged together.
	shortageWindow = 4096
	// shortageSeconds is how long a shortage is reported. One batch can fill a window, so without this, a warning
	// would come and go with the kind of traffic.
	shortageSeconds = 600
)

func (s *shortage) isCurrent() bool { return unixTime() < s.until.Load() }

func unixTime() int64 { return time.Now().Unix() } //nolint:forbidigo // only a warning depends on it

// addReads counts reads that more memory would have saved.
func (s *shortage) addReads(n int) { s.reads += n }

func (s *shortage) addLookups(n int) {
	s.lookups += n
	if s.lookups < shortageWindow {
		return
	}
	// A read costs at least twice as much as an event, so one in ten is noticeable.
	if s.reads >= s.lookups/10 {
		s.until.Store(unixTime() + shortageSeconds)
	}
	s.lookups, s.reads = 0, 0
}
