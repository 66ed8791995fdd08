package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/measure"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/loadgen"
)

// The steady load has its own topic, so that it changes no total that someone is trying out.
const (
	steadyTopic = "load"
	steadyRate  = 1000
)

func (s *session) toggleLoad(ctx context.Context) error {
	if s.load.isOn() {
		s.load.stop()
		s.console.Print("%s", &s.load)
		return nil
	}
	if err := s.startLoad(ctx); err != nil {
		return err
	}
	s.console.Print("publishing %s events per second to the topic %s, with duplicates",
		console.Number(steadyRate), steadyTopic)
	return nil
}

func (s *session) startLoad(ctx context.Context) error {
	if _, err := s.leader(ctx); err != nil {
		return err
	}
	return s.load.start(ctx, s.readers())
}

// readers returns the nodes that can be up to date.
func (s *session) readers() (readers []loadgen.Node) {
	for _, n := range s.connected() {
		readers = append(readers, loadgen.Node{Name: n.Name(), Reader: n.Client()})
	}
	return readers
}

// check verifies the connected nodes. The load rests during the check, because the copies must stand still.
func (s *session) check(ctx context.Context) error {
	if _, err := s.leader(ctx); err != nil {
		return err
	}
	if !s.load.isOn() {
		return s.verify(ctx)
	}
	s.load.stop()
	err := s.verify(ctx)
	return errors.Join(err, s.startLoad(ctx))
}

func (s *session) verify(ctx context.Context) error {
	readers := s.readers()
	s.console.Say("reading all events back from %d of %s", len(readers), english.Count(len(s.nodes.Nodes()), "node"))
	before, err := loadgen.Baseline(ctx, readers)
	if err != nil {
		return err
	}
	verdict, err := s.load.verify(ctx, readers)
	if err != nil {
		return err
	}
	if verdict.OK {
		s.console.Print("%s", s.load.receipts())
		s.console.Print("GOOD: %d lost, %d stored twice, and the copies are identical", verdict.Lost, verdict.StoredTwice)
		return nil
	}
	after, err := loadgen.Baseline(ctx, readers)
	hasMoved := err == nil && after.Received != before.Received
	if hasMoved && verdict.Lost == 0 && verdict.StoredTwice == 0 {
		return errors.New("other events arrived during the check; pause their publishers, and check again")
	}
	measure.ShowVerdict(s.console, &verdict, len(readers), false)
	s.verdict = measure.ErrVerification
	return nil
}

// steadyLoad publishes events while it's on, and keeps their receipts.
type steadyLoad struct {
	nodes      *cluster.Cluster
	meter      loadgen.Meter
	duplicates atomic.Int64
	// running is nil while the load is off.
	running  *loadRun
	finished []*loadRun
}

// loadRun is a single run of the load generator, from start to stop.
type loadRun struct {
	load     *loadgen.Load
	baseline oncelog.Stats
	cancel   context.CancelFunc
	// ended is closed once report is set.
	ended  chan struct{}
	report loadgen.Report
}

func (l *steadyLoad) isOn() bool { return l.running != nil }

func (l *steadyLoad) String() string {
	state := "off"
	if l.isOn() {
		state = "on"
	}
	return fmt.Sprintf("the load is %s; %s", state, l.receipts())
}

func (l *steadyLoad) receipts() string {
	return fmt.Sprintf("%s acknowledged, %s of them as duplicates",
		english.Count(l.meter.Acked(), "event"), console.Number(l.duplicates.Load()))
}

func (l *steadyLoad) record(op loadgen.Operation) {
	l.meter.Record(op)
	if op.Outcome == loadgen.Duplicate {
		l.duplicates.Add(1)
	}
}

func (l *steadyLoad) config() loadgen.Config {
	const forever = 365 * 24 * time.Hour
	cfg := loadgen.DefaultConfig()
	cfg.Workload.Events = 0
	cfg.Workload.Topics = []string{steadyTopic}
	cfg.Workload.Seed = rand.Uint64()
	cfg.Workload.Start = time.Now().UTC().Truncate(time.Millisecond)
	cfg.Rate = steadyRate
	cfg.Batch = 10
	cfg.Concurrency = 8
	// The nodes may be down for as long as the audience has questions.
	cfg.Duration, cfg.Patience = forever, forever
	cfg.Verify = true
	cfg.History = l.record
	return cfg
}

// start turns the load on. It waits for the first receipts, so that a script's next fault hits a busy cluster.
func (l *steadyLoad) start(ctx context.Context, readers []loadgen.Node) error {
	baseline, err := loadgen.Baseline(ctx, readers)
	if err != nil {
		return err
	}
	publisher, err := l.nodes.Client()
	if err != nil {
		return err
	}
	load, err := loadgen.New(l.config(), publisher)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	run := &loadRun{load: load, baseline: baseline, cancel: cancel, ended: make(chan struct{})}
	l.running = run
	go func() {
		defer close(run.ended)
		defer publisher.Close()
		run.report = load.Run(ctx)
	}()

	waiting, stopWaiting := context.WithTimeout(ctx, 30*time.Second)
	defer stopWaiting()
	if err := l.meter.WaitAcked(waiting, l.meter.Acked()+1); err != nil {
		l.stop()
		return fmt.Errorf(`the nodes don't accept the load; "oncelog publish --topic %s {}" shows why`, steadyTopic)
	}
	return nil
}

// stop turns the load off. Requests in progress get a moment to finish, which they can't without a majority.
func (l *steadyLoad) stop() {
	if !l.isOn() {
		return
	}
	run := l.running
	run.load.Finish()
	select {
	case <-run.ended:
	case <-time.After(3 * time.Second):
	}
	run.cancel()
	<-run.ended
	l.finished = append(l.finished, run)
	l.running = nil
}

// verify compares the nodes with each other, and with all receipts. It returns the first verdict that is
// bad, or the last one. The load must be off.
func (l *steadyLoad) verify(ctx context.Context, readers []loadgen.Node) (verdict loadgen.Verdict, err error) {
	// A load that never ran has no baseline, so its checks cover the whole log.
	wholeLog, err := loadgen.New(l.config(), nil)
	if err != nil {
		return verdict, err
	}
	for _, run := range append(slices.Clone(l.finished), &loadRun{load: wholeLog}) {
		verdict, err = run.load.Verify(ctx, readers, run.baseline, run.report)
		if err != nil {
			return verdict, err
		}
		// People send duplicates by hand next to the load, so the nodes may have received more than it sent.
		verdict.Checks = slices.DeleteFunc(verdict.Checks, func(c loadgen.Check) bool {
			return strings.HasSuffix(c.Name, " received")
		})
		verdict.OK = !slices.ContainsFunc(verdict.Checks, func(c loadgen.Check) bool { return !c.OK })
		if !verdict.OK {
			break
		}
	}
	return verdict, ctx.Err()
}
