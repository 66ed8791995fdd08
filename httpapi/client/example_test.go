package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// These examples only compile. They must not import a node, or "go mod tidy" would download Pebble and Raft for
// every user. The examples that start nodes are in docs/examples/client.

// This client is for a cluster with a secret. No call takes longer than five seconds.
func ExampleNew() {
	authority, err := os.ReadFile("ca.crt") // what "oncelog secret ca" prints
	if err != nil {
		panic(err)
	}
	log, err := client.New([]string{"n1.example:8080", "n2.example:8080", "n3.example:8080"},
		client.WithAuthority(authority),
		client.WithToken(os.Getenv("ONCELOG_TOKEN")),
		client.WithTimeout(5*time.Second),
		client.WithLogger(slog.Default()))
	if err != nil {
		panic(err)
	}
	defer log.Close()
}

// Take the event_id from your own data, such as an order's number. The log then recognizes a retry,
// even from another process.
func ExampleClient_Publish() {
	log, err := client.New([]string{"http://localhost:8080", "http://localhost:8081", "http://localhost:8082"})
	if err != nil {
		panic(err)
	}
	defer log.Close()

	event, err := oncelog.NewEvent("order", map[string]int{"cents": 1999})
	if err != nil {
		panic(err)
	}
	event.EventID = "A1"
	receipt, err := log.Publish(context.Background(), event)
	switch {
	case errors.Is(err, oncelog.ErrOutcomeUnknown):
		fmt.Println("the order may be stored, so retry with the same event")
	case errors.Is(err, oncelog.ErrConflict):
		fmt.Println("this event_id is already stored with another payload")
	case err != nil:
		fmt.Println("not stored:", err)
	default:
		fmt.Println(receipt.Status, "at position", receipt.ID) // "stored" at first, and "duplicate" for a retry
	}
}

// Each customer may use 100,000 tokens per month. A request reserves its estimate, does the work, and
// then publishes what it really used.
func ExampleClient_Hold() {
	log, err := client.New([]string{"http://localhost:8080", "http://localhost:8081", "http://localhost:8082"})
	if err != nil {
		panic(err)
	}
	defer log.Close()
	ctx := context.Background()
	generate := func() (tokens int, err error) { return 1250, nil } // your work

	// Create the meter once, when your service starts.
	meter := oncelog.Meter{Name: "tokens", Topics: []string{"usage"}, Sum: "tokens", By: []string{"customer"}, Window: "month"}
	if _, err := log.CreateMeter(ctx, meter); err != nil {
		panic(err)
	}

	estimate, err := oncelog.NewEvent("usage", map[string]any{"customer": "acme", "tokens": 4000})
	if err != nil {
		panic(err)
	}
	estimate.EventID = "request-7"
	hold := oncelog.NewHold(estimate, oncelog.Limits{"tokens": "100000"})
	if _, err := log.Hold(ctx, hold); err != nil {
		// For example, ErrOverLimit means that the estimate doesn't fit, and ErrAlreadyStored that the work is done.
		fmt.Println("don't do the work:", err)
		return
	}

	tokens, err := generate()
	if err != nil {
		fmt.Println("the work failed:", err)
		_ = log.Release(ctx, hold.Key(), hold.Holder) // if this fails too, the hold expires
		return
	}
	settlement, err := hold.Settlement(map[string]any{"customer": "acme", "tokens": tokens})
	if err != nil {
		panic(err)
	}
	if _, err := log.Publish(ctx, settlement); err != nil {
		// Don't release the hold now, or another holder could repeat the work.
		fmt.Println("keep the settlement, and retry it:", err)
	}
}

// This worker sends an email for each order until it's told to stop. To share the orders among
// several workers, run more copies of the program.
func ExampleConsumer_Run() {
	log, err := client.New([]string{"http://localhost:8080", "http://localhost:8081", "http://localhost:8082"})
	if err != nil {
		panic(err)
	}
	defer log.Close()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	send := func(_ context.Context, to, idempotencyKey string) error { // your work
		fmt.Println("email to", to, "about", idempotencyKey)
		return nil
	}

	mailer, err := log.Consumer(ctx, "mailer", oncelog.ConsumerSettings{Topics: []string{"order"}})
	if err != nil {
		panic(err)
	}
	err = mailer.Run(ctx, func(ctx context.Context, d client.Delivery) error {
		var order struct{ Email string }
		if err := json.Unmarshal(d.Payload, &order); err != nil {
			return oncelog.GiveUp(err) // a retry can't help, so the event becomes a dead letter
		}
		// An event is redelivered after an error or a crash, so the work must be safe to repeat.
		return send(ctx, order.Email, d.EventID)
	})
	if err != nil {
		panic(err)
	}
}

// This view counts the votes for each option. Create a view once, and share it among your goroutines.
func ExampleNewView() {
	log, err := client.New([]string{"http://localhost:8080", "http://localhost:8081", "http://localhost:8082"})
	if err != nil {
		panic(err)
	}
	defer log.Close()

	query := oncelog.Query{Topics: []string{"vote"}}
	votes := client.NewView(log, query, func(counts *map[string]int, r oncelog.Record) {
		var vote struct{ Option string }
		if json.Unmarshal(r.Payload, &vote) != nil {
			return // skip an event that you can't use, because a panic would repeat in every Read
		}
		if *counts == nil { // the state starts as its type's zero value
			*counts = make(map[string]int)
		}
		(*counts)[vote.Option]++
	})

	// Read includes every vote that was acknowledged before the call. Copy what you need, and don't keep the map.
	var yes int
	if err := votes.Read(context.Background(), func(counts *map[string]int) { yes = (*counts)["yes"] }); err != nil {
		panic(err)
	}
	fmt.Println(yes, "in favor")
}

// An event that can't be stored now is kept for later. If the log rejects it, a retry doesn't help.
func ExampleRetryable() {
	var log *client.Client
	var outbox []oncelog.Event
	event, err := oncelog.NewEvent("order", map[string]int{"value": 100})
	if err != nil {
		panic(err)
	}
	_, err = log.Publish(context.Background(), event)
	switch {
	case client.Retryable(err):
		outbox = append(outbox, event)
	case err != nil:
		fmt.Println("rejected:", err)
	}
	fmt.Println(len(outbox), "events to publish later")
}

// With [oncelog.Newest], a reader gets only new events.
func ExampleClient_Follow_newEvents() {
	c, err := client.New([]string{"http://10.0.0.1:8080", "http://10.0.0.2:8080", "http://10.0.0.3:8080"})
	if err != nil {
		panic(err)
	}
	defer c.Close()
	for record, err := range c.Follow(context.Background(), oncelog.Query{Topics: []string{"order"}, After: oncelog.Newest}) {
		if err != nil {
			panic(err)
		}
		fmt.Println(record.ID, record.EventID)
	}
}
