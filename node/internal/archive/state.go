package archive

import (
	"errors"
	"reflect"
	"slices"
	"sync"
	"time"
)

// Report is what a node tells the others about backups.
type Report struct {
	Progress
	// Writes is set by the node that writes to the place.
	Writes bool `json:"writes,omitempty"`
	// Lag is the age of the oldest entry that isn't copied.
	Lag time.Duration `json:"lag"`
	// Failure is why the node's last attempt failed, or "". IsLasting is set if that has gone on for too long.
	Failure   string `json:"failure,omitempty"`
	IsLasting bool   `json:"lasting,omitempty"`
	// Warnings don't keep changes from being copied.
	Warnings []string `json:"warnings,omitempty"`
}

// activity is work that fails and recovers independently of other work.
type activity int

const (
	rounds activity = iota
	fulls
	activities
)

// failure is a series of failed attempts, with the last error.
type failure struct {
	since time.Time
	err   error
}

// arrival records when the node first saw that it had applied an entry.
type arrival struct {
	index uint64
	at    time.Time
}

// maxArrivals bounds the memory during a long outage. Beyond it, the lag is overstated while it shrinks.
const maxArrivals = 1024

// state is what the goroutines of a copier share.
type state struct {
	Config
	// saved is what progressFile contains. Only one goroutine at a time calls save.
	saved Progress

	// mu guards the fields below. It's never held during I/O.
	mu     sync.Mutex
	known  Progress
	writes bool
	// startedIn is the term when a survey last acted on the log's start.
	startedIn uint64
	// decisive is the last survey's [ownLog.decisivePosition].
	decisive uint64
	// isUploading is set while nothing counts as copied until a full backup has arrived.
	isUploading bool
	// uncopied is sorted.
	uncopied []arrival
	failures [activities]failure
	// Each of these is a warning, or empty.
	late, rivals, undeleted, unverified string
	// succeeded is a problem, or empty.
	succeeded string
}

func loadState(c Config) *state {
	known := loadProgress(c.Dir, c.Place.String())
	return &state{Config: c, known: known, saved: known}
}

func (s *state) save() {
	p := s.progress()
	if reflect.DeepEqual(p, s.saved) {
		return
	}
	s.saved = p
	if err := p.saveIn(s.Dir); err != nil {
		s.Logger.Warn("the progress of the backups couldn't be saved", "error", err)
	}
}

func (s *state) progress() Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known
}

func (s *state) update(change func(*Progress)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.known)
}

// lead makes this node the source of the cluster's progress, until it resigns.
func (s *state) lead(p Progress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known = p
	s.writes = true
}

func (s *state) isWriting() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writes
}

// isStarting reports whether the log has started in a term, and no survey has acted on that yet.
func (s *state) isStarting(term uint64) bool {
	hasOpened := term != 0 && s.Log.OpenedIn() == term
	s.mu.Lock()
	defer s.mu.Unlock()
	return hasOpened && s.startedIn != term
}

func (s *state) noteStarted(term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startedIn = term
}

// noteFirstStart completes the log's origin from the first listing after an undo, and returns it.
func (s *state) noteFirstStart(c catalog) Origin {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known.Origin = s.known.atFirstStart(c)
	return s.known.Origin
}

func (s *state) setDecisive(position uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.decisive = position
}

// isDecisive reports whether the events through a position may call another log off, which takes a survey.
func (s *state) isDecisive(position uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.decisive != 0 && position >= s.decisive
}

func (s *state) resign() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes = false
	s.failures[fulls] = failure{}
	s.decisive = 0
	s.late, s.rivals, s.undeleted, s.unverified, s.succeeded = "", "", "", "", ""
}

// hear adopts the progress of the node that writes. Without one, it adopts the furthest progress.
func (s *state) hear(peers []Report) {
	lineage := s.Log.Lineage()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writes || len(lineage) == 0 {
		return
	}
	// After a recovery, the old log's indexes stand for other entries.
	if slices.ContainsFunc(lineage[:len(lineage)-1], s.known.isOf) {
		s.known = Progress{Place: s.known.Place, Folder: s.known.Folder}
	}
	for _, r := range peers {
		if !r.isOf(lineage[len(lineage)-1]) {
			continue
		}
		if r.Place != s.known.Place { // the nodes are getting a new backup-to, one after the other
			s.known = s.known.remembering(r.Progress)
			continue
		}
		r.StartedAt = max(r.StartedAt, s.known.StartedAt) // a leader notes its start before it writes
		if r.Writes {
			s.known = r.Progress
			return
		}
		if r.Written > s.known.Written {
			s.known = r.Progress
		}
	}
}

func (s *state) noteApplied(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch n := len(s.uncopied); {
	case n == maxArrivals:
		s.uncopied[n-1].index = index
	case n == 0 || index > s.uncopied[n-1].index:
		s.uncopied = append(s.uncopied, arrival{index, time.Now()})
	}
	s.dropCopied()
}

// dropCopied needs mu.
func (s *state) dropCopied() {
	s.uncopied = slices.DeleteFunc(s.uncopied, func(a arrival) bool { return a.index <= s.known.Copied })
}

func (s *state) setUploading(is bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isUploading = is
}

// noteResult records the outcome of an attempt. It only logs the first failure of a series, and its end.
func (s *state) noteResult(a activity, begun time.Time, err error) {
	s.mu.Lock()
	before := s.failures[a]
	s.failures[a].err = err
	if before.err == nil {
		s.failures[a].since = begun
	}
	s.mu.Unlock()
	switch {
	case err != nil && before.err == nil:
		s.Logger.Warn("the backup is failing; retrying", "place", s.Place.String(), "error", err)
	case err == nil && before.err != nil:
		s.Logger.Info("the backup works again", "place", s.Place.String())
	}
}

// noteLoss asks for a full backup, from this leader or the next.
func (s *state) noteLoss(what string) {
	if s.progress().Loss.NeedsFull {
		return
	}
	loss := Loss{What: what, At: s.Clock().UTC(), NeedsFull: true}
	s.update(func(p *Progress) { p.Loss = loss })
	s.Logger.Warn("the backups need attention", "place", s.Place.String(), "reason", loss.warning())
}

// warnOf sets one of the warnings to an error, or clears it.
func (s *state) warnOf(warning *string, err error) {
	if err == nil {
		s.warn(warning, "")
		return
	}
	s.warn(warning, err.Error())
}

// warn sets one of the warnings, and logs it if it's new.
func (s *state) warn(warning *string, text string) {
	s.mu.Lock()
	isNew := text != "" && text != *warning
	*warning = text
	s.mu.Unlock()
	if isNew {
		s.Logger.Warn("the backups need attention", "place", s.Place.String(), "reason", text)
	}
}

// reasonForLag explains why entries aren't copied.
func (s *state) reasonForLag() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.failures {
		if f.err != nil {
			return f.err
		}
	}
	if s.isUploading {
		return errors.New("a full backup is still in progress")
	}
	return errors.New("the place is too slow, or doesn't respond")
}

func (s *state) report() Report {
	reason, leads := s.reasonForLag(), s.Log.Leads() != 0
	now := s.Clock()
	patience := max(time.Minute, 3*s.Every)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := Report{Progress: s.known, Writes: s.writes && leads}
	s.dropCopied()
	if len(s.uncopied) > 0 {
		r.Lag = time.Since(s.uncopied[0].at)
	}
	isLate := leads && r.Lag > patience
	if isLate && s.isUploading { // a large store may take hours
		r.Warnings = append(r.Warnings, "new changes only count as copied once the full backup has been uploaded")
	} else if isLate {
		r.Failure = reason.Error()
		r.IsLasting = true
	}
	for _, f := range s.failures {
		if f.err != nil {
			r.Failure = reason.Error()
			r.IsLasting = r.IsLasting || time.Since(f.since) > patience
		}
	}
	if r.Failure == "" && s.succeeded != "" {
		r.Failure = s.succeeded
		r.IsLasting = true
	}
	if leads && now.Sub(r.Loss.At).Abs() < day {
		r.Warnings = append(r.Warnings, r.Loss.warning())
	}
	for _, warning := range []string{s.late, s.rivals, s.undeleted, s.unverified} {
		if warning != "" {
			r.Warnings = append(r.Warnings, warning)
		}
	}
	return r
}
