// Command worker is the worker of BenchmarkSlowJobs, which builds it with each version's Go client. It
// handles a number of jobs, or as many as it can in some time, and prints its figures as JSON.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

const handlers = 16

func main() {
	targets := flag.String("targets", "", "the nodes, separated by commas")
	name := flag.String("consumer", "", "the consumer")
	jobs := flag.Int64("jobs", 0, "stop after this many jobs")
	limit := flag.Duration("for", time.Minute, "stop after this time")
	isIdle := flag.Bool("idle", false, "do nothing for a job")
	length := flag.Duration("each", 0, "take this long for each job, and print its position when it starts")
	flag.Parse()
	nodes, err := client.New(strings.Split(*targets, ","))
	if err != nil {
		log.Fatal(err)
	}
	consumer, err := nodes.Consumer(context.Background(), *name, oncelog.ConsumerSettings{})
	if err != nil {
		log.Fatal(err)
	}
	r := record{begun: time.Now(), end: time.Now().Add(*limit)}
	ctx, stop := context.WithDeadline(context.Background(), r.end)
	defer stop()
	var done atomic.Int64
	err = consumer.Run(ctx, func(_ context.Context, e client.Delivery) error {
		if *length > 0 {
			fmt.Println(e.ID)
			time.Sleep(*length)
		} else if !*isIdle {
			r.work(e)
		}
		if done.Add(1) == *jobs {
			stop()
		}
		return nil
	}, client.Concurrency(handlers))
	if err != nil {
		log.Fatal(err)
	}
	if err := json.NewEncoder(os.Stdout).Encode(r.figures(done.Load())); err != nil {
		log.Fatal(err)
	}
}

// record has the times of the jobs.
type record struct {
	begun, end time.Time
	// mu guards the fields below.
	mu    sync.Mutex
	busy  time.Duration
	waits []time.Duration
}

// work takes 2 s for every hundredth job, and 10 ms for the others.
func (r *record) work(e client.Delivery) {
	start, length := time.Now(), 10*time.Millisecond
	if e.ID%100 == 0 {
		length = 2 * time.Second
	}
	time.Sleep(length)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.busy += max(min(time.Since(start), r.end.Sub(start)), 0)
	r.waits = append(r.waits, start.Sub(e.Timestamp))
}

func (r *record) figures(done int64) map[string]float64 {
	if len(r.waits) == 0 {
		return map[string]float64{"jobs/s": float64(done) / time.Since(r.begun).Seconds()}
	}
	slices.Sort(r.waits)
	return map[string]float64{
		"%-busy":         100 * r.busy.Seconds() / (handlers * r.end.Sub(r.begun).Seconds()),
		"ms-median-wait": r.waits[len(r.waits)/2].Seconds() * 1000,
	}
}
