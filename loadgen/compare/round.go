package main

import (
	"context"
	"errors"
	"os"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/loadgen"
)

// eventLog is a running cluster.
type eventLog interface {
	loadgen.Publisher
	// Readers returns what reads the stored events back.
	Readers() []loadgen.Node
	// Consume makes the workers of a team get and acknowledge all events. It calls work with the
	// number of events of each batch, and work reports whether there are more.
	Consume(ctx context.Context, work func(events int) (more bool)) error
	// PIDs returns the process ids of the servers.
	PIDs() []int
	// Close stops the cluster and waits for its processes.
	Close() error
}

// system is one of the logs to compare.
type system struct {
	name string
	// start starts a new cluster in an empty directory, for the given load.
	start func(ctx context.Context, dir string, cfg loadgen.Config) (eventLog, error)
	// consumes is set to measure how fast a team consumes the events, instead of how fast they are
	// published.
	consumes bool
}

// round is the result of one log in one round.
type round struct {
	Log   string `json:"log"`
	Round int    `json:"round"`
	loadgen.Report
	// CPUSeconds is the CPU time of the servers while a team consumed the events.
	CPUSeconds float64 `json:"cpu_seconds,omitempty"`
	// Faults has the reasons why the round is invalid. If it's valid, Faults is empty.
	Faults []string `json:"faults,omitempty"`
}

func (r round) valid() bool { return len(r.Faults) == 0 }

// run runs a round in a new directory below parent. If the round is invalid, run keeps the
// directory, which has the data and the output of the processes.
func (c system) run(ctx context.Context, parent string, number int, cfg loadgen.Config) round {
	r := round{Log: c.name, Round: number}
	dir, err := os.MkdirTemp(parent, c.name+"-")
	if err == nil {
		err = r.run(ctx, c, dir, cfg)
	}
	if err != nil {
		r.Faults = append(r.Faults, err.Error())
	}
	if r.valid() || ctx.Err() != nil {
		_ = os.RemoveAll(dir)
		return r
	}
	r.Faults = append(r.Faults, "its data and logs are in "+dir)
	return r
}

func (r *round) run(ctx context.Context, c system, dir string, cfg loadgen.Config) (err error) {
	log, err := c.start(ctx, dir, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	var before oncelog.Stats
	if cfg.Workload.Customers > 0 { // oncelog already has their grants
		if before, err = loadgen.Baseline(ctx, log.Readers()); err != nil {
			return err
		}
	}
	var watch stopwatch
	if cfg.Rate > 0 {
		cfg.History = watch.record
	}
	load, err := loadgen.New(cfg, log)
	if err != nil {
		return err
	}
	r.Report = load.Run(ctx)
	if cfg.Rate > 0 {
		r.Latency = watch.latency()
	}
	verdict, err := load.Verify(ctx, log.Readers(), before, r.Report)
	if err != nil {
		return err
	}
	for _, check := range verdict.Checks {
		if !check.OK {
			r.Faults = append(r.Faults, check.Name+": "+check.Detail)
		}
	}
	if c.consumes && r.valid() {
		return r.consume(ctx, log, r.Stored)
	}
	return nil
}
