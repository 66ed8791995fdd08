// Callers makes calls through one shared client. clients_linux_test.go describes its arguments and its output.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

var job struct {
	Targets, Call     string
	Rate, Callers, MS int
	Payload           json.RawMessage
	Limits            oncelog.Limits
}

var (
	mu    sync.Mutex
	times = make(map[string][]float64)
)

// note records a call's time, and reports whether it has succeeded.
func note(name string, begun time.Time, err error) bool {
	if err != nil {
		name = "failed"
	}
	mu.Lock()
	defer mu.Unlock()
	times[name] = append(times[name], time.Since(begun).Seconds()*1000)
	return err == nil
}

func call(c *client.Client) {
	ctx, begun := context.Background(), time.Now()
	e := oncelog.Event{Topic: "usage", EventID: rand.Text(), Source: "api", Timestamp: begun, Payload: []byte(job.Payload)}
	switch job.Call {
	case "settlement":
		if _, err := c.Hold(ctx, oncelog.NewHold(e, job.Limits)); !note("hold", begun, err) {
			return
		}
		begun = time.Now()
	case "check":
		e.Limits = job.Limits
	}
	_, err := c.Publish(ctx, e)
	note(job.Call, begun, err)
}

func main() {
	if err := json.Unmarshal([]byte(os.Args[1]), &job); err != nil {
		log.Fatal(err)
	}
	c, err := client.New(strings.Split(job.Targets, ","), client.WithTimeout(10*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	var calls sync.WaitGroup
	begun := time.Now()
	for range job.Callers {
		calls.Go(func() {
			for time.Since(begun) < time.Duration(job.MS)*time.Millisecond {
				call(c)
			}
		})
	}
	for i := range job.Rate * job.MS / 1000 {
		time.Sleep(time.Duration(i)*time.Second/time.Duration(job.Rate) - time.Since(begun))
		calls.Go(func() { call(c) })
	}
	calls.Wait()
	note("all", begun, nil)
	text, _ := json.Marshal(times)
	fmt.Printf("%s\n", text)
}
