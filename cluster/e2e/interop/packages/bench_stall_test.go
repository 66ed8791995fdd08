//go:build long

package packages

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
)

// BenchmarkStalledNode prints what a node that is cut off or frozen costs clients that have all three
// targets. Each kind of call has its own client, which starts at that node. For follow and consume, a call
// lasts from publishing an event at another node until the event arrives. With "cut", the node's connections
// to the others are reset. With "dropped", they fall silent.
//
//	go test -tags long ./cluster/e2e/interop/packages -run '^$' -bench StalledNode
func BenchmarkStalledNode(b *testing.B) {
	for _, fault := range []string{"cut", "dropped", "frozen"} {
		for _, role := range []string{"leader", "follower"} {
			b.Run(role+"-"+fault, func(b *testing.B) { measureStall(b, role, fault) })
		}
	}
}

func measureStall(b *testing.B, role, fault string) {
	n := ownNodes(b, cluster.Options{Links: true})
	links, err := n.Links(b.Context())
	require.NoError(b, err)
	leader, err := n.Leader(b.Context())
	require.NoError(b, err)
	all := n.Nodes()
	index := slices.Index(all, leader)
	if role == "follower" {
		index = (index + 1) % len(all)
	}
	targets := slices.Concat(n.Targets()[index:], n.Targets()[:index])
	s := &stall{B: b, targets: targets, feeder: goClient(b, targets[1:])}
	s.addGo()
	for _, d := range drivers {
		s.addPackage(d)
	}

	before := s.measure(2 * time.Second)
	time.Sleep(20 * time.Millisecond) // until the last reader waits for events again
	defer links.Heal()
	switch fault {
	case "cut":
		links.Isolate(all[index])
	case "dropped":
		for _, other := range slices.Concat(all[:index], all[index+1:]) {
			links.Silence(all[index], other)
			links.Silence(other, all[index])
		}
	default:
		require.NoError(b, all[index].Pause())
		defer func() { require.NoError(b, all[index].Continue()) }()
	}
	during, later := s.measure(3*time.Second), s.measure(5*time.Second)

	fmt.Printf("\n%-20s %8s %14s %13s %14s\n", role+" "+fault+", ms", "longest", "median before", "median later", "second longest")
	longest := 0.0
	for i, name := range s.names {
		// Go publishes to the leader, so it meets a stalled follower at any time, or never.
		times := slices.Concat(during[i], later[i])
		slices.Sort(times)
		slices.Reverse(times)
		longest = max(longest, times[0])
		fmt.Printf("%-20s %8.0f %14.1f %13.1f %14.0f\n", name, times[0], median(before[i]), median(later[i]), times[1])
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(longest, "longest-ms")
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// stall has the calls of one measurement.
type stall struct {
	*testing.B
	// targets begins with the node that stalls. feeder only uses the others.
	targets []string
	feeder  *client.Client
	names   []string
	calls   []func()
}

func (s *stall) add(name string, call func()) {
	s.names = append(s.names, name)
	s.calls = append(s.calls, call)
}

// measure repeats all calls for some time, and returns the milliseconds that each has taken.
func (s *stall) measure(d time.Duration) [][]float64 {
	times, end := make([][]float64, len(s.calls)), time.Now().Add(d)
	var callers sync.WaitGroup
	for i, call := range s.calls {
		callers.Go(func() {
			for time.Now().Before(end) {
				time.Sleep(time.Duration(90+i) * time.Millisecond) // so that the callers don't stay in step
				begun := time.Now()
				call()
				times[i] = append(times[i], 1000*time.Since(begun).Seconds())
			}
		})
	}
	callers.Wait()
	return times
}

func goClient(b *testing.B, targets []string) *client.Client {
	c, err := client.New(targets)
	require.NoError(b, err)
	b.Cleanup(c.Close)
	return c
}

var oneToken = obj{"customer": "acme", "tokens": 1}

func (s *stall) event(topic string) oncelog.Event {
	e, err := oncelog.NewEvent(topic, oneToken)
	require.NoError(s, err)
	return e
}

func (s *stall) must(_ any, err error) { require.NoError(s, err) }

// addReader adds a call that publishes an event, and calls next until that returns the event's position.
func (s *stall) addReader(name, topic string, next func() uint64) {
	s.add(name, func() {
		receipt, err := s.feeder.Publish(s.Context(), s.event(topic))
		require.NoError(s, err)
		for id := uint64(0); id < receipt.ID; {
			id = next()
		}
	})
}

func (s *stall) addGo() {
	ctx := s.Context()
	log := func() *client.Client { return goClient(s.B, s.targets) }
	publisher, reader, holder, follower := log(), log(), log(), log()
	s.add("Go publish", func() { s.must(publisher.Publish(ctx, s.event("order"))) })
	s.add("Go read", func() { s.must(reader.MeterTotals(ctx, "tokens", oncelog.MeterQuery{}, oncelog.Linearizable)) })
	s.add("Go hold", func() {
		s.must(holder.Hold(ctx, oncelog.NewHold(s.event("usage"), oncelog.Limits{"tokens": "1000000"})))
	})

	var readers sync.WaitGroup
	s.Cleanup(readers.Wait)
	followed, consumed := make(chan uint64, 100), make(chan uint64, 100)
	readers.Go(func() {
		for record, err := range follower.Follow(ctx, oncelog.Query{Topics: []string{"followed"}}) {
			require.NoError(s, err)
			followed <- record.ID
		}
	})
	s.addReader("Go follow", "followed", func() uint64 { return <-followed })
	consumer, err := log().Consumer(ctx, "consumed", oncelog.ConsumerSettings{Topics: []string{"consumed"}})
	require.NoError(s, err)
	readers.Go(func() {
		require.NoError(s, consumer.Run(ctx, func(_ context.Context, e client.Delivery) error {
			consumed <- e.ID
			return nil
		}))
	})
	s.addReader("Go consume", "consumed", func() uint64 { return <-consumed })
}

func (s *stall) addPackage(d *driver) {
	driver := d.root(s.B)
	log := func() object { return driver.call("client_in_order", s.targets).object() }
	publisher, reader, holder := log(), log(), log()
	s.add(d.name+" publish", func() { publisher.call("publish", "order", oneToken).stores() })
	s.add(d.name+" read", func() { reader.call("meter_totals", "tokens").ok() })
	s.add(d.name+" hold", func() { holder.call("hold", "usage", oneToken, with{"limits": obj{"tokens": 1000000}}).ok() })

	type event struct{ ID uint64 }
	followed, consumed := rand.Text(), rand.Text()
	events := log().call("events", with{"topics": followed, "follow": true}).object()
	// A reader only sends a request once it's asked for an event, and should be waiting when the node stalls.
	taken := events.begin("take", 1)
	s.addReader(d.name+" follow", followed, func() uint64 {
		id := decode[[]event](s, taken().ok().Result)[0].ID
		taken = events.begin("take", 1)
		return id
	})
	worker := driver.call("worker", log().id, consumed, with{"topics": []string{consumed}}).object()
	s.Cleanup(func() { worker.call("stop").ok() })
	s.addReader(d.name+" consume", consumed, func() uint64 {
		id := decode[event](s, worker.call("take").ok().Result).ID
		worker.call("finish", "").ok()
		return id
	})
}
