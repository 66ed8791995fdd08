package clustertest_test

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
)

// This test checks that an order is charged once, even if the reply is lost and the leader crashes before the retry.
func ExampleStart() {
	var t *testing.T // in your test, use the test function's parameter

	c := clustertest.Start(t) // three nodes, which stop when the test ends
	log := c.Client()
	charge := func(order string) error { // the code under test
		event, err := oncelog.NewEvent("charge", map[string]int{"cents": 1999})
		if err != nil {
			return err
		}
		event.EventID = order // without this line, the test fails
		_, err = log.Publish(t.Context(), event)
		return err
	}

	c.LoseNextReply()
	if err := charge("A1"); !errors.Is(err, oncelog.ErrOutcomeUnknown) {
		t.Fatalf("got %v, want an unknown outcome", err)
	}
	c.Crash(c.Leader())
	if err := charge("A1"); err != nil {
		t.Fatal(err)
	}
	if charges := c.Events("charge"); len(charges) != 1 {
		t.Errorf("got %d charges, want 1", len(charges))
	}
}
