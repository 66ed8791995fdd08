package oncelog_test

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// These examples must not import a node, or "go mod tidy" would download Pebble and Raft for every user.

// This program publishes an order, and then reads all orders. It needs a running cluster.
func Example() {
	log, err := client.New([]string{"http://localhost:8080", "http://localhost:8081", "http://localhost:8082"})
	if err != nil {
		panic(err)
	}
	defer log.Close()
	ctx := context.Background()

	event, err := oncelog.NewEvent("order", map[string]int{"cents": 1999})
	if err != nil {
		panic(err)
	}
	event.EventID = "A1" // with the order's number as the event_id, a second run stores nothing
	if _, err := log.Publish(ctx, event); err != nil {
		panic(err)
	}

	for record, err := range log.Events(ctx, oncelog.Query{Topics: []string{"order"}}, oncelog.Linearizable) {
		if err != nil {
			panic(err)
		}
		fmt.Println(record.ID, record.EventID, string(record.Payload))
	}
}

// A hold has an estimate, and its settlement has the same key and the real amount. The example of
// Client.Hold in package client sends both to a cluster.
func ExampleHold() {
	estimate, err := oncelog.NewEvent("usage", `{"customer": "acme", "tokens": 4000}`)
	if err != nil {
		panic(err)
	}
	estimate.EventID = "request-7"
	hold := oncelog.NewHold(estimate, oncelog.Limits{"tokens": "100000"})

	settlement, err := hold.Settlement(`{"customer": "acme", "tokens": 1250}`)
	if err != nil {
		panic(err)
	}
	fmt.Println(hold.EventID, string(hold.Payload))
	fmt.Println(settlement.EventID, string(settlement.Payload))
	// Output:
	// request-7 {"customer":"acme","tokens":4000}
	// request-7 {"customer":"acme","tokens":1250}
}
