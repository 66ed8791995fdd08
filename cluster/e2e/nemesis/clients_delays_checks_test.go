package nemesis

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
)

// period is the time between a request and its response, or between a pause's response and the next resume's request.
type period struct{ begin, end time.Time }

// contains is strict, because on virtual time, things that happen at the same moment have no order.
func (p period) contains(other period) bool {
	return p.begin.Before(other.begin) && other.end.Before(p.end)
}

// jobRecord is what the clients of reminders know about one job.
type jobRecord struct {
	// claims has the requests that got the job, and runs counts how often it has started.
	claims []period
	runs   uint64
	isDone bool
	// mayBeErased is set before a request to erase the job, and erasedAt is the time of its response.
	mayBeErased bool
	erasedAt    time.Time
	// isKept means that the log still has the job at the end.
	isKept bool
	// mayRunEarly is set before a request that would wake the job.
	mayRunEarly bool
}

func (j *jobRecord) isOpen() bool { return !j.isDone && !j.mayBeErased }

// jobRecords is safe for concurrent use.
type jobRecords struct {
	// wasOvertaken means that a worker has been told that retention has removed jobs too soon.
	wasOvertaken atomic.Bool

	// mu guards the fields below. sent has the time of each job's request, by its event_id.
	mu         sync.Mutex
	sent       map[string]time.Time
	byPosition map[uint64]*jobRecord
	pauses     []period
	turnRecords
}

func newJobRecords() *jobRecords {
	return &jobRecords{sent: make(map[string]time.Time), byPosition: make(map[uint64]*jobRecord)}
}

func (r *jobRecords) noteSent(eventID string, at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sent[eventID] = at
}

func (r *jobRecords) sentAt(eventID string) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sent[eventID]
}

func (r *jobRecords) notePause(p period) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pauses = append(r.pauses, p)
}

// update changes a job's record, and creates it if necessary.
func (r *jobRecords) update(position uint64, change func(*jobRecord)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byPosition[position] == nil {
		r.byPosition[position] = new(jobRecord)
	}
	change(r.byPosition[position])
}

// matching returns the positions of some jobs, in ascending order.
func (r *jobRecords) matching(matches func(*jobRecord) bool) []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.byPosition)), func(p uint64) bool { return !matches(r.byPosition[p]) })
}

func (r *jobRecords) open() []uint64 { return r.matching((*jobRecord).isOpen) }

// firstOpen returns the greatest possible position if no job is open.
func (r *jobRecords) firstOpen() uint64 { return slices.Min(append(r.open(), math.MaxUint64)) }

// checkNoneSkipped returns an error unless each job that the log still has is done. A job that retention has removed
// may have stayed a dead letter. But if it has never run, the workers must have been told.
func (r *jobRecords) checkNoneSkipped() error {
	skipped := r.matching(func(j *jobRecord) bool {
		return j.isOpen() && (j.isKept || j.runs == 0 && !r.wasOvertaken.Load())
	})
	if len(skipped) > 0 {
		return fmt.Errorf("the workers have skipped the jobs %v", skipped)
	}
	return nil
}

// checkClaims returns an error if a claim got a job during a pause, or was requested after the job's erasure.
func (r *jobRecords) checkClaims() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for position, j := range r.byPosition {
		for _, claim := range j.claims {
			asked := claim.begin.Format(time.StampMilli)
			if !j.erasedAt.IsZero() && claim.begin.After(j.erasedAt) {
				return fmt.Errorf("a claim at %s got job %d, %s after its erasure", asked, position, claim.begin.Sub(j.erasedAt))
			}
			if i := slices.IndexFunc(r.pauses, func(p period) bool { return p.contains(claim) }); i >= 0 {
				return fmt.Errorf("a claim at %s got job %d, %s into a pause", asked, position, claim.begin.Sub(r.pauses[i].begin))
			}
		}
	}
	return nil
}

// allowedEarly is how early the manual lets a job start while most clocks are right.
const allowedEarly = time.Second

// clockErrors records how wrong the nodes' clocks have ever been, because nodes remember the clocks of others. It's safe
// for concurrent use.
type clockErrors struct {
	// mu guards the fields below.
	mu sync.Mutex
	// leads has how far each node's clock has been ahead, and majorityLead is the lead that most clocks have reached.
	leads        map[string]time.Duration
	majorityLead time.Duration
	// lag is how far any clock has been behind.
	lag time.Duration
}

// note records the offset of one clock in a cluster with a number of nodes. Call it before you set the clock.
func (c *clockErrors) note(node string, offset time.Duration, nodes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lag = max(c.lag, -offset)
	if c.leads == nil {
		c.leads = make(map[string]time.Duration)
	}
	c.leads[node] = max(c.leads[node], offset)
	if leads, majority := slices.Sorted(maps.Values(c.leads)), nodes/2+1; len(leads) >= majority {
		c.majorityLead = leads[len(leads)-majority]
	}
}

func (c *clockErrors) wereWrong() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leads != nil
}

// mayShow reports whether most clocks may have reached a date at a true time.
func (c *clockErrors) mayShow(date, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !now.Add(c.majorityLead + allowedEarly).Before(date)
}

// checkDue returns an error if a job has started too early. sent and now are true times.
func (c *clockErrors) checkDue(job *oncelog.Record, sent, now time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	least := delayedJobs.settings.Delay - allowedEarly
	// A job that is old enough may start before its processed_at, which can be days ahead.
	waited := now.Sub(sent)
	if waited >= least {
		return nil
	}
	// Otherwise, most clocks must show that the job is due. Only a slow leader can have given it a time before its request.
	if now.Add(c.majorityLead).Sub(job.ProcessedAt) >= least && sent.Sub(job.ProcessedAt) <= c.lag+allowedEarly {
		return nil
	}
	return fmt.Errorf("job %d has started after only %s, at %s; its processed_at is %s, and most clocks are at most %s ahead",
		job.ID, waited, now.UTC(), job.ProcessedAt, c.majorityLead)
}
