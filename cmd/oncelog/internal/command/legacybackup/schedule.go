package legacybackup

import (
	"time"
)

// backupSchedule decides when a continuous backup saves a full backup.
type backupSchedule struct {
	// last is the history at the last attempt. due is the time of the next one if nothing changes.
	last history
	due  time.Time
	// Gaps, and changes to erasures or tokens, can occur in every round. Each kind has its own limit, so that
	// a topic with a short retention delays no backup after an erasure.
	gaps, changes hourlyLimit
}

// admits reports whether a backup starts now, and counts it toward its limit.
func (s *backupSchedule) admits(h history, now time.Time) bool {
	if !now.Before(s.due) || h.log != s.last.log || h.definitions != s.last.definitions || h.lostFile != s.last.lostFile {
		return true
	}
	hasChanged := h.erasures != s.last.erasures || h.tokens != s.last.tokens
	if hasChanged {
		isAllowed := s.changes.take(now, 10)
		if isAllowed {
			return true
		}
	}
	if h.gaps == s.last.gaps {
		return false
	}
	return s.gaps.take(now, 1)
}

// hourlyLimit is a token bucket that gains one token per hour.
type hourlyLimit struct{ fullAt time.Time }

// take takes a token if there is one. size is how many the full bucket has.
func (l *hourlyLimit) take(now time.Time, size int) bool {
	refill := max(l.fullAt.Sub(now), 0) + time.Hour
	if refill > time.Duration(size)*time.Hour {
		return false
	}
	l.fullAt = now.Add(refill)
	return true
}

// nextBackup returns when a backup is due, if the last one has ended now.
func nextBackup(now time.Time, succeeded bool) time.Time {
	if !succeeded {
		return now.Add(15 * time.Minute)
	}
	const hour = 4 // where clocks change for daylight saving time, they skip an earlier hour
	year, month, day := now.Date()
	if now.Hour() >= hour {
		day++
	}
	return time.Date(year, month, day, hour, 0, 0, 0, now.Location())
}
