// These examples of package client run against real nodes. They aren't in that package, because "go mod tidy" fetches
// what the tests of an imported package need, and so every user of the client would download Pebble and Raft.
package client_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
)

// The client needs the addresses of all nodes, and sends each request to one that responds.
// Publishing an event again is safe.
func Example() {
	targets, stop := startNodes() // http://10.0.0.1:8080 and so on
	defer stop()
	c, err := client.New(targets)
	if err != nil {
		panic(err)
	}
	defer c.Close()

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	event, err := oncelog.NewEvent("order", map[string]int{"value": 100})
	if err != nil {
		panic(err)
	}
	for range 2 {
		receipt, err := c.Publish(ctx, event)
		if err != nil {
			panic(err)
		}
		fmt.Println(receipt.Status, receipt.ID)
	}
	for record, err := range c.Events(ctx, oncelog.Query{Topics: []string{"order"}}, oncelog.Linearizable) {
		if err != nil {
			panic(err)
		}
		fmt.Println(record.ID, record.Topic, string(record.Payload))
	}
	// Output:
	// stored 1
	// duplicate 1
	// 1 order {"value":100}
}

// Each handler of a server publishes its own event. The client combines concurrent events into one
// request.
func ExampleClient_Publish() {
	targets, stop := startNodes()
	defer stop()
	c, err := client.New(targets)
	if err != nil {
		panic(err)
	}
	defer c.Close()

	var handlers sync.WaitGroup
	for i := range 100 {
		handlers.Go(func() {
			_, err := c.Publish(context.Background(), oncelog.Event{
				Topic: "order", EventID: fmt.Sprint(i), Source: "shop", Timestamp: time.Now(), Payload: []byte(`{"value": 100}`),
			})
			if err != nil {
				panic(err)
			}
		})
	}
	handlers.Wait()
	stats, err := c.Stats(context.Background(), oncelog.Linearizable)
	if err != nil {
		panic(err)
	}
	fmt.Println(stats.Unique, "events stored")
	// Output: 100 events stored
}

// A reader gets the stored events, and then each new one. It remembers the id of the last event
// that it has processed, and continues after it the next time.
func ExampleClient_Follow() {
	targets, stop := startNodes()
	defer stop()
	c, err := client.New(targets)
	if err != nil {
		panic(err)
	}
	defer c.Close()

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	publish := func(id string) {
		event := oncelog.Event{Topic: "order", EventID: id, Source: "shop", Timestamp: time.Now(), Payload: []byte(`{"value": 100}`)}
		if _, err := c.Publish(ctx, event); err != nil {
			panic(err)
		}
	}
	publish("first")
	var last uint64
	for record, err := range c.Follow(ctx, oncelog.Query{Topics: []string{"order"}, After: last}) {
		if err != nil {
			panic(err)
		}
		last = record.ID
		fmt.Println(record.ID, record.EventID)
		if record.EventID == "second" {
			break
		}
		publish("second")
	}
	fmt.Println("the next time, begin after", last)
	// Output:
	// 1 first
	// 2 second
	// the next time, begin after 2
}

// Look up an event by its position, or by its topic and the event_id that its publisher chose.
func ExampleClient_EventByKey() {
	targets, stop := startNodes()
	defer stop()
	c, err := client.New(targets)
	if err != nil {
		panic(err)
	}
	defer c.Close()
	store(c, "A1")

	found, err := c.EventByKey(context.Background(), oncelog.Key{Topic: "order", EventID: "A1"})
	if err != nil {
		panic(err)
	}
	fmt.Println(found.ID, string(found.Payload))
	_, err = c.EventByKey(context.Background(), oncelog.Key{Topic: "order", EventID: "A2"})
	fmt.Println(errors.Is(err, oncelog.ErrNotFound))
	// Output:
	// 1 {}
	// true
}

// Run the same program any number of times to share the events among workers. After its context
// ends, Run finishes the events in progress, gives the others back, and returns.
func ExampleConsumer_Run() {
	targets, stop := startNodes()
	defer stop()
	c, err := client.New(targets)
	if err != nil {
		panic(err)
	}
	defer c.Close()
	store(c, "ada@example.com", "nobody", "grace@example.com")

	// Usually, this is signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM).
	ctx, cancel := context.WithCancel(context.Background())
	mailer, err := c.Consumer(ctx, "mailer", oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{"order"}})
	if err != nil {
		panic(err)
	}
	err = mailer.Run(ctx, func(_ context.Context, e client.Delivery) error {
		if e.EventID == "nobody" {
			return oncelog.GiveUp(errors.New("no such address")) // after any other error, the event is retried
		}
		fmt.Println("a mail to", e.EventID)
		if e.EventID == "grace@example.com" {
			cancel()
		}
		return nil
	}, client.Concurrency(1))
	if err != nil {
		panic(err)
	}
	for letter, err := range c.DeadLetters(context.Background(), "mailer") {
		if err != nil {
			panic(err)
		}
		fmt.Println(letter.EventID+":", letter.Reason)
	}
	// Output:
	// a mail to ada@example.com
	// a mail to grace@example.com
	// nobody: no such address
}

// After you have fixed the cause of dead letters, try them again. RunDead removes those that
// succeed.
func ExampleConsumer_RunDead() {
	targets, stop := startNodes()
	defer stop()
	c, err := client.New(targets)
	if err != nil {
		panic(err)
	}
	defer c.Close()
	store(c, "ada@example.com", "nobody", "grace@example.com")

	ctx, cancel := context.WithCancel(context.Background())
	mailer, err := c.Consumer(ctx, "mailer", oncelog.ConsumerSettings{})
	if err != nil {
		panic(err)
	}
	refuse := func(_ context.Context, e client.Delivery) error {
		if e.ID == 3 {
			cancel()
		}
		return oncelog.GiveUp(errors.New("the mail server refuses all"))
	}
	if err := mailer.Run(ctx, refuse, client.Concurrency(1), client.OnFailure(func(client.Delivery, error) {})); err != nil {
		panic(err)
	}
	err = mailer.RunDead(context.Background(), func(_ context.Context, e client.Delivery) error {
		if e.EventID == "nobody" {
			return errors.New("no such address")
		}
		fmt.Println("a mail to", e.EventID)
		return nil
	}, client.Concurrency(1), client.OnFailure(func(e client.Delivery, err error) { fmt.Println(e.EventID+":", err) }))
	if err != nil {
		panic(err)
	}
	for letter, err := range c.DeadLetters(context.Background(), "mailer") {
		if err != nil {
			panic(err)
		}
		fmt.Println("left:", letter.EventID, "after", letter.Attempts, "attempts")
	}
	// Output:
	// a mail to ada@example.com
	// nobody: no such address
	// a mail to grace@example.com
	// left: nobody after 2 attempts
}

// Some effects are cheaper in batches, such as writing rows to a database.
func ExampleConsumer_Claims() {
	targets, stop := startNodes()
	defer stop()
	c, err := client.New(targets)
	if err != nil {
		panic(err)
	}
	defer c.Close()
	store(c, "a", "b", "c")

	ctx := context.Background()
	report, err := c.Consumer(ctx, "report", oncelog.ConsumerSettings{})
	if err != nil {
		panic(err)
	}
	for claim, err := range report.Claims(ctx, 1000) {
		if err != nil {
			panic(err)
		}
		fmt.Println("one transaction for", len(claim.Events), "events")
		claim.Done()
		break
	}
	state, err := c.ConsumerState(ctx, "report")
	if err != nil {
		panic(err)
	}
	fmt.Println(state.Lag, "events to do")
	// Output:
	// one transaction for 3 events
	// 0 events to do
}

// A loop over claims can report that a single event has failed. It must then skip the later events
// in the same lane.
func ExampleClaim_Fail() {
	targets, stop := startNodes()
	defer stop()
	c, err := client.New(targets)
	if err != nil {
		panic(err)
	}
	defer c.Close()
	store(c, "ada@example.com", "nobody", "grace@example.com")

	ctx := context.Background()
	mailer, err := c.Consumer(ctx, "mailer", oncelog.ConsumerSettings{})
	if err != nil {
		panic(err)
	}
	for claim, err := range mailer.Claims(ctx, 0) {
		if err != nil {
			panic(err)
		}
		failed := make(map[int]bool)
		for _, e := range claim.Events {
			if failed[e.Lane] {
				continue // it is redelivered after the failed event
			}
			if e.EventID == "nobody" {
				claim.Fail(e.ID, oncelog.GiveUp(errors.New("no such address")))
				failed[e.Lane] = true
				continue
			}
			fmt.Println("a mail to", e.EventID)
		}
		claim.Done()
		break
	}
	state, err := c.ConsumerState(ctx, "mailer")
	if err != nil {
		panic(err)
	}
	fmt.Println(state.Lag, "events to do,", state.Dead, "dead letter")
	// Output:
	// a mail to ada@example.com
	// a mail to grace@example.com
	// 0 events to do, 1 dead letter
}

// store publishes events with these ids.
func store(c *client.Client, ids ...string) {
	events := make([]oncelog.Event, len(ids))
	for i, id := range ids {
		events[i] = oncelog.Event{Topic: "order", EventID: id, Source: "shop", Timestamp: time.Now(), Payload: []byte(`{}`)}
	}
	if _, err := c.PublishBatch(context.Background(), events); err != nil {
		panic(err)
	}
}

// startNodes starts three nodes in this process.
func startNodes() (targets []string, stop func()) {
	dir, err := os.MkdirTemp("", "oncelog")
	if err != nil {
		panic(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	nodes, err := cluster.StartInProcess(ctx, cluster.Options{Dir: dir})
	if err != nil {
		panic(err)
	}
	return nodes.Targets(), func() {
		_ = nodes.Close()
		_ = os.RemoveAll(dir)
	}
}
