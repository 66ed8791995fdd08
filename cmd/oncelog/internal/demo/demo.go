// Package demo shows that a cluster under load survives a kill -9 of its leader, and that its limits hold.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/loadgen"
)

// Options configures a demonstration.
type Options struct {
	// Binary is the oncelog program that runs the nodes.
	Binary string
	// Dir is an empty directory for the data of the three nodes.
	Dir string
	// Workload describes the events to publish, at least MinEvents.
	Workload loadgen.Workload
	// Rate is how many events to publish per second, or 0 for no limit.
	Rate float64
	// Narration receives a line for each step.
	Narration io.Writer
	// BeforeKill, if set, decides when to kill the leader. It's called with the leader's name, and
	// the leader is killed when it returns. Its context ends after half of the load.
	BeforeKill func(ctx context.Context, leader string)
}

// MinEvents is the smallest number of events. With fewer, the load would be over before the leader
// is killed.
const MinEvents = 1000

// Nodes is the number of nodes in a demonstration.
const Nodes = 3

// DefaultOptions returns options that publish 30,000 events in about ten seconds. You must still
// set Binary, Dir and Narration.
func DefaultOptions() Options {
	o := Options{Workload: loadgen.DefaultWorkload(), Rate: 3000}
	o.Workload.Events = 30_000
	return o
}

// Report is the result of a demonstration.
type Report struct {
	// Killed is the first leader's name, and Successor is the next leader's.
	Killed    string `json:"killed"`
	Successor string `json:"successor"`
	// AckedBefore is the number of events acknowledged before the leader was killed.
	AckedBefore int64 `json:"acked_before"`
	// ElectionSeconds is the time from the kill until the other nodes followed the successor.
	// GapSeconds is the longest time without an acknowledgment. LevelSeconds is the time from the
	// killed node's restart until it was up to date.
	ElectionSeconds float64 `json:"election_seconds"`
	GapSeconds      float64 `json:"gap_seconds"`
	LevelSeconds    float64 `json:"level_seconds"`
	// Sum is the sum of a field of the published events, in which each key counts once. WrongSums is
	// the number of nodes whose aggregation failed or gave another sum.
	Sum       string `json:"sum"`
	WrongSums int    `json:"wrong_sums"`
	// Race is what publishers got who raced against limits during the load.
	Race Race `json:"race"`
	// Load is the load's report, including the verdict.
	Load loadgen.Report `json:"load"`
}

// OK reports whether all checks passed.
func (r Report) OK() bool { return r.Load.Verdict != nil && r.Load.OK() }

// demonstration is the state of one call of [Run].
type demonstration struct {
	Options
	*cluster.Cluster
	begin  time.Time
	load   *loadgen.Load
	books  *bookkeeper
	meter  loadgen.Meter
	report Report
}

// Run starts three nodes and publishes events. While it publishes, it kills the leader and restarts
// it. Then it checks the events, a sum and a meter at each node. An error means that the demonstration
// couldn't finish; the report shows whether the checks passed.
func Run(ctx context.Context, o Options) (report Report, err error) {
	if o.Workload.Events < MinEvents {
		return Report{}, fmt.Errorf("%w: a demonstration with %d events; it takes %d",
			cluster.ErrOptions, o.Workload.Events, MinEvents)
	}
	c, err := cluster.NewProcesses(o.Binary, cluster.Options{Nodes: Nodes, Dir: o.Dir, SlowHandover: true})
	if err != nil {
		return Report{}, err
	}
	d := &demonstration{Options: o, Cluster: c, begin: time.Now()}
	defer func() { err = errors.Join(err, c.Close()) }()
	err = d.run(ctx)
	return d.report, err
}

// say writes a line to Options.Narration.
func (d *demonstration) say(format string, args ...any) {
	_, _ = fmt.Fprintf(d.Narration, "%5.1f s  %s\n", time.Since(d.begin).Seconds(), fmt.Sprintf(format, args...))
}

// run starts the nodes, publishes, and verifies.
func (d *demonstration) run(ctx context.Context) error {
	if err := d.Start(ctx); err != nil {
		return err
	}
	leader, err := d.Leader(ctx)
	if err != nil {
		return err
	}
	survivor := d.Nodes()[0]
	if survivor == leader {
		survivor = d.Nodes()[1]
	}
	d.say("three nodes are up, %s leads: watch them at %s", leader.Name(), survivor.PageURL())
	if err := createMeter(ctx, leader.Client()); err != nil {
		return err
	}
	baseline, err := loadgen.Baseline(ctx, d.Readers())
	if err != nil {
		return err
	}
	if err := d.publish(ctx, leader); err != nil {
		return err
	}
	d.say("the load is over; reading all events back from each node")
	verdict, err := d.load.Verify(ctx, d.Readers(), baseline, d.report.Load)
	if err == nil {
		d.checkSums(ctx, &verdict)
		d.checkRace(ctx, &verdict)
	}
	d.report.Load.Verdict = &verdict
	return err
}

// publish runs the load and the race while it kills and restarts the leader. If one of these fails, it
// ends the others.
func (d *demonstration) publish(ctx context.Context, leader *cluster.Node) error {
	all, err := d.Client()
	if err != nil {
		return err
	}
	defer all.Close()
	cfg := loadgen.DefaultConfig()
	// With large batches, the gap between acknowledgments would look longer than it is.
	cfg.Concurrency = 32
	cfg.Batch = 20
	cfg.Rate = d.Rate
	cfg.Workload = d.Workload
	cfg.Verify = true
	cfg.History = d.meter.Record
	d.books = &bookkeeper{Client: all, seen: make(map[oncelog.Key]bool)}
	if d.load, err = loadgen.New(cfg, d.books); err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	during, end := context.WithCancelCause(ctx)
	defer end(nil)
	var publishers sync.WaitGroup
	publishers.Go(func() {
		d.report.Load = d.load.Run(during)
		end(errLoadOver)
	})
	publishers.Go(func() {
		var fault error
		d.report.Race, fault = d.race(ctx, during.Done())
		if fault != nil {
			fail(fault)
		}
	})
	fault := d.failover(ctx, during, leader)
	if fault == nil {
		fault = d.bringBack(ctx, leader)
	}
	if fault != nil {
		fail(fault)
	}
	publishers.Wait()
	return context.Cause(ctx)
}

// errLoadOver means that the load ended before the leader was killed, or soon after that.
var errLoadOver = errors.New("the load was over too soon; it needs more events or a lower rate")

// failover kills the leader, waits for the next one, and returns after two thirds of the load.
// during ends with the load, which may be over before the nodes name the next leader.
func (d *demonstration) failover(ctx, during context.Context, leader *cluster.Node) error {
	if err := d.awaitKill(during, leader.Name()); err != nil {
		return err
	}
	d.report.Killed = leader.Name()
	d.report.AckedBefore = d.meter.ResetGap()
	killed := time.Now()
	if err := leader.Kill(); err != nil {
		return err
	}
	next, err := d.Leader(ctx)
	if err != nil {
		return err
	}
	d.report.Successor = next.Name()
	d.report.ElectionSeconds = time.Since(killed).Seconds()
	// The gap ends when events are acknowledged again.
	if err := d.meter.WaitAcked(during, d.report.AckedBefore+d.Workload.Events/10); err != nil {
		return err
	}
	d.say("%s killed with kill -9, %s leads, %d ms without writes",
		leader.Name(), next.Name(), d.meter.LongestGap().Milliseconds())
	if err := d.meter.WaitAcked(during, d.Workload.Events*2/3); err != nil {
		return err
	}
	d.report.GapSeconds = d.meter.LongestGap().Seconds()
	return nil
}

// awaitKill waits until it's time to kill the leader: after a third of the load, unless BeforeKill
// decides.
func (d *demonstration) awaitKill(ctx context.Context, leader string) error {
	if d.BeforeKill == nil {
		return d.meter.WaitAcked(ctx, d.Workload.Events/3)
	}
	if err := d.meter.WaitAcked(ctx, d.Workload.Events/10); err != nil {
		return err
	}
	half, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		_ = d.meter.WaitAcked(half, d.Workload.Events/2)
	}()
	d.BeforeKill(half, leader)
	return context.Cause(ctx)
}

// bringBack restarts the killed node and waits until it's up to date.
func (d *demonstration) bringBack(ctx context.Context, killed *cluster.Node) error {
	started := time.Now()
	if err := killed.Start(); err != nil {
		return err
	}
	if err := d.WaitReady(ctx); err != nil {
		return err
	}
	d.report.LevelSeconds = time.Since(started).Seconds()
	d.say("%s is back, and up to date %.1f s later", killed.Name(), d.report.LevelSeconds)
	return nil
}
