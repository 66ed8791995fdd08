package transfer

import (
	"math"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
)

// progress records how far a copy has come. It's safe for concurrent use.
type progress struct {
	// mu guards all fields.
	mu  sync.Mutex
	now oncelog.CopyStatus
	// The stage began at entered, with the share doneBefore left from earlier attempts.
	entered    time.Time
	doneBefore float64
	moves      uint64
	// active is the time of the last move or offer.
	active time.Time
}

// enter begins or continues a stage. Its speed includes the interruptions, because more of them are likely.
func (p *progress) enter(s oncelog.CopyStatus) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.Stage != p.now.Stage {
		p.entered = time.Now()
		p.doneBefore = s.Done
	}
	p.now = s
}

func (p *progress) move(done float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now.Done = done
	p.moves++
	p.active = time.Now()
}

func (p *progress) touch() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.active = time.Now()
}

func (p *progress) idle() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.active)
}

func (p *progress) moveCount() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.moves
}

// status returns nil outside of a stage.
func (p *progress) status() *oncelog.CopyStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.now
	if s.Stage == "" {
		return nil
	}
	if gained := s.Done - p.doneBefore; gained > 0 {
		s.SecondsLeft = math.Ceil(time.Since(p.entered).Seconds() * (1 - s.Done) / gained)
	}
	return &s
}
