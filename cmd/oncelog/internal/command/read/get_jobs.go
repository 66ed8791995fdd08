package read

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
)

// job is what one consumer has done with the event.
type job struct {
	Consumer string `json:"consumer"`
	oncelog.Job
}

// jobsOf returns the job of each consumer that selects an event, and that the token may see.
func jobsOf(ctx context.Context, log *client.Client, r *oncelog.Record) ([]job, error) {
	consumers, err := log.Consumers(ctx)
	if err != nil {
		return nil, err
	}
	jobs := make([]job, len(consumers))
	var asking errgroup.Group
	asking.SetLimit(8)
	for i, c := range consumers {
		if len(c.Topics) > 0 && !c.Topics.Match(r.Topic) {
			continue
		}
		asking.Go(func() error {
			found, err := log.Job(ctx, c.Name, r.ID)
			if errors.Is(err, oncelog.ErrNotFound) { // Its source or its conditions leave the event out.
				return nil
			}
			jobs[i] = job{c.Name, found}
			return err
		})
	}
	err = asking.Wait()
	return slices.DeleteFunc(jobs, func(j job) bool { return j.Consumer == "" }), err
}

// showOnlyJobs is "oncelog get --jobs".
func showOnlyJobs(ctx context.Context, c *console.Console, output string, log *client.Client, r *oncelog.Record) error {
	jobs, err := jobsOf(ctx, log, r)
	if err != nil {
		return err
	}
	if output == cli.OutputJSON {
		return console.WriteJSON(c.Out, jobs)
	}
	if len(jobs) == 0 {
		c.Say("no consumer selects event %d", r.ID)
	}
	printJobs(c, jobs)
	return nil
}

// appendJobs shows the jobs below their event. They need a majority of the nodes, so it only waits briefly.
func appendJobs(ctx context.Context, c *console.Console, log *client.Client, r *oncelog.Record) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	jobs, err := jobsOf(ctx, log, r)
	if err != nil {
		c.Say("warning: the states of the event's consumers are missing; to wait for them, add --jobs: %v", err)
		return
	}
	if len(jobs) > 0 {
		c.Print("")
		printJobs(c, jobs)
	}
}

func printJobs(c *console.Console, jobs []job) {
	if len(jobs) == 0 {
		return
	}
	t := c.NewTable("consumer", "state", "due", "failed")
	for _, j := range jobs {
		row := []any{j.Consumer, string(j.State), "", ""}
		if !j.Due.IsZero() {
			row[2] = j.Due.UTC().Format(time.RFC3339)
		}
		if j.Attempts > 0 {
			row[3] = english.Count(j.Attempts, "attempt")
		}
		t.AppendRow(row)
	}
	t.Render()
	for _, j := range jobs {
		if j.Reason != "" { // A table would cut it off.
			c.Print("\n%s", c.Wrap(j.Consumer+": "+console.OneLine(j.Reason)))
		}
	}
}
