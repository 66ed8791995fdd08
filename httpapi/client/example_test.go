package client_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// The examples that need nodes are in docs/examples/client.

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
