package clustertest_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/httpapi/client"
)

// TestTheDocumentsInAnotherModule also runs this file as a user's test, so it only imports what users have.
func TestEachFaultInsideSynctest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, clustertest.WithSlowHandover())
		log, err := client.New(c.URLs(), client.WithHTTPClient(c.HTTPClient()))
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		publish := func(number int) error {
			_, err := log.Publish(t.Context(), oncelog.Event{
				Topic: "order", EventID: fmt.Sprint(number), Source: "test", Timestamp: time.Now(), Payload: []byte(`{}`),
			})
			return err
		}

		faults := []func(*clustertest.Node){c.Slow, c.Crash, c.Stop, c.Restart, c.Isolate}
		for i, fault := range faults {
			former := c.Leader()
			fault(former)
			time.Sleep(10 * time.Second)
			if c.Leader() == former {
				t.Fatalf("%s still leads after fault %d", former, i)
			}
			if err := publish(i); err != nil {
				t.Fatalf("after fault %d: %v", i, err)
			}
			c.Heal()
		}
		c.LoseNextReply()
		if err := publish(len(faults)); err == nil {
			t.Fatal("the reply wasn't lost")
		}
		if events := c.Events(); len(events) != len(faults)+1 {
			t.Fatalf("%d events are stored", len(events))
		}
	})
}
