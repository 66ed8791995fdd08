package store

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

const (
	benchBatch = 1_000
	// benchStored is how many events the store contains in the benchmarks of a large store.
	benchStored = 5_000_000
)

// generator encodes events of about 300 bytes in four topics. Event number k is the same each time.
// A third of each event is random text, which is hard to compress.
type generator struct {
	noise   string
	records []byte
	payload []byte
	// stamp returns the timestamp of event number k, in nanoseconds since 1970.
	stamp func(k uint64) int64
	// customers is the number of values of the field c. With 0, the events have neither c nor n.
	customers uint64
	// spent is the CPU time that was used to generate events.
	spent time.Duration
}

func newGenerator() *generator {
	random := rand.New(rand.NewPCG(1, 2))
	noise := make([]byte, 1<<20)
	for i := range noise {
		noise[i] = byte(random.Uint32())
	}
	return &generator{noise: hex.EncodeToString(noise), stamp: func(k uint64) int64 { return int64(k) }}
}

// batch returns the records of benchBatch events. They are valid until the next call.
func (g *generator) batch(number func(i int) uint64) []byte {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	start := cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)
	g.records = g.records[:0]
	for i := range benchBatch {
		g.records = g.append(g.records, number(i))
	}
	g.spent += cpuTime(unix.CLOCK_THREAD_CPUTIME_ID) - start
	return g.records
}

func (g *generator) append(dst []byte, k uint64) []byte {
	topics := [...]string{"login", "order", "payment", "sensor"}
	scrambled := (k + 1) * 0x9e3779b97f4a7c15
	p := append(g.payload[:0], `{"message":"an event of the benchmark","sequence":`...)
	p = strconv.AppendUint(p, k, 10)
	p = append(p, `,"user":"user-`...)
	p = strconv.AppendUint(p, k%1000, 10)
	if g.customers > 0 {
		p = strconv.AppendUint(append(p, `","c":"customer-`...), scrambled>>20%g.customers, 10)
		p = strconv.AppendUint(append(p, `","n":"`...), k%100, 10)
	}
	p = append(p, `","noise":"`...)
	p = append(p, g.noise[scrambled%(1<<20):][:90]...)
	g.payload = append(p, `","status":"accepted","region":"eu-west"}`...)
	var id [16]byte
	binary.BigEndian.PutUint64(id[:], scrambled)
	binary.BigEndian.PutUint64(id[8:], k)
	e := oncelog.Event{
		Topic: topics[k%4], EventID: hex.EncodeToString(id[:]), Source: "bench",
		Timestamp: time.Unix(0, g.stamp(k)), Payload: g.payload,
	}
	return AppendRecord(dst, &e)
}

// cpuTime returns the user and system time of this process or thread. Other programs on the machine
// affect it less than the elapsed time.
func cpuTime(clock int32) time.Duration {
	var used unix.Timespec
	if err := unix.ClockGettime(clock, &used); err != nil {
		panic(err)
	}
	return time.Duration(used.Nano())
}

// stopwatch measures the store including its work in the background, which is the whole process except
// the generator. A benchmark that reports events/s runs with GOMAXPROCS=1, so the rate is that of a
// single core.
type stopwatch struct {
	generator *generator
	start     time.Time
	cpu, made time.Duration
	events    int
}

func (g *generator) stopwatch() *stopwatch {
	return &stopwatch{generator: g, start: time.Now(), cpu: cpuTime(unix.CLOCK_PROCESS_CPUTIME_ID), made: g.spent}
}

func (m *stopwatch) report(b *testing.B) {
	made := m.generator.spent - m.made
	cpu := cpuTime(unix.CLOCK_PROCESS_CPUTIME_ID) - m.cpu - made
	wall := time.Since(m.start) - made
	b.ReportMetric(float64(m.events)/wall.Seconds(), "events/s")
	b.ReportMetric(float64(cpu.Nanoseconds())/float64(m.events), "cpu-ns/event")
	b.ReportMetric(float64(residentBytes(b))/(1<<20), "MiB-rss")
}

// benchStore opens a store on disk.
func benchStore(b *testing.B) *Store {
	s, err := Open(b.TempDir(), Options{})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, s.Close()) })
	return s
}

// fill stores the events from number from up to number to, which must all be new.
func (g *generator) fill(b *testing.B, s *Store, from, to int) {
	for ; from < to; from += benchBatch {
		outcomes := benchApply(b, s, g.batch(func(i int) uint64 { return uint64(from + i) }))
		if outcomes[0].Duplicate {
			b.Fatal("a duplicate")
		}
	}
}

func benchApply(b *testing.B, s *Store, records []byte) []Outcome {
	var outcomes []Outcome
	step := Step{Records: records, ProcessedAt: 1, IDs: new(Range), Outcomes: &outcomes}
	if err := s.Write(RaftPosition{Index: s.Applied().Index + 1, Term: 1}, []Step{step}, noMeta); err != nil {
		b.Fatal(err)
	}
	return outcomes
}

// BenchmarkMeter measures batches of 1,000 usage events without a meter, and with one. Use -benchtime 1000x
// or more, as for BenchmarkApply.
func BenchmarkMeter(b *testing.B) {
	for _, bench := range []struct {
		name      string
		meters    uint32
		customers int
		limit     uint64
	}{
		{"meters=0", 0, 10_000, 0},
		{"meters=1/customers=10000", 1, 10_000, 0},
		{"meters=1/customers=1/limits", 1, 1, math.MaxInt32},
		{"meters=1/customers=1000000", 1, 1_000_000, 0},
		{"meters=3/customers=1000000", 3, 1_000_000, 0},
		{"meters=1/customers=10000000", 1, 10_000_000, 0},
	} {
		b.Run(bench.name, func(b *testing.B) {
			s, g := benchStore(b), newGenerator()
			g.customers = uint64(bench.customers)
			for i := range bench.meters {
				play(b, s, changing(MeterChange{Create: newMeter(b, i+1)}))
			}
			var limits meter.Limits
			for i := 0; i < benchBatch && bench.limit > 0; i++ {
				limits = limits.Append([]meter.Limit{{Meter: 1, Most: eval.AmountOf(bench.limit)}})
			}
			m := g.stopwatch()
			for ; b.Loop(); m.events += benchBatch {
				play(b, s, Step{Records: g.batch(func(i int) uint64 { return uint64(m.events + i) }), Limits: limits})
			}
			m.report(b)
		})
	}
}

// BenchmarkApply measures batches of 1,000 events: new events in an empty store and in a store with
// millions of events, and then duplicates. The results include flushes and compactions. There's
// only one flush for about 45 batches, so use -benchtime 1000x or more.
func BenchmarkApply(b *testing.B) {
	s, g := benchStore(b), newGenerator()
	stored := 0
	measureNew := func(b *testing.B) {
		m := g.stopwatch()
		for b.Loop() {
			g.fill(b, s, stored, stored+benchBatch)
			stored += benchBatch
			m.events += benchBatch
		}
		m.report(b)
	}
	b.Run("new/stored=0", measureNew)
	g.fill(b, s, stored, benchStored)
	stored = max(stored, benchStored)
	b.Run(fmt.Sprintf("new/stored=%d", benchStored), measureNew)
	random := rand.New(rand.NewPCG(1, 2))
	sent := 0
	for _, bench := range []struct {
		name   string
		number func(int) uint64
	}{
		{fmt.Sprintf("newest=%d", benchStored), func(int) uint64 { return uint64(stored - 1 - random.IntN(benchStored)) }},
		{"newest=100000", func(int) uint64 { return uint64(stored - 1 - random.IntN(100_000)) }},
		{"in-order", func(int) uint64 { sent++; return uint64(sent % (benchStored / 2)) }},
	} {
		b.Run("duplicates/"+bench.name, func(b *testing.B) {
			m := g.stopwatch()
			for b.Loop() {
				if !benchApply(b, s, g.batch(bench.number))[0].Duplicate {
					b.Fatal("not a duplicate")
				}
				m.events += benchBatch
			}
			m.report(b)
		})
	}
}

// BenchmarkMixed measures a load in which three of ten events are duplicates. Half of the
// duplicates are among the newest 1,000 events, and the others are of any age.
func BenchmarkMixed(b *testing.B) {
	s, g := benchStore(b), newGenerator()
	random := rand.New(rand.NewPCG(1, 2))
	fresh := uint64(0)
	next := func(int) uint64 {
		old := random.Uint64N(20)
		switch {
		case fresh == 0 || old >= 6:
			fresh++
			return fresh - 1
		case old < 3:
			return fresh - 1 - random.Uint64N(min(fresh, 1_000))
		}
		return random.Uint64N(fresh)
	}
	m := g.stopwatch()
	for b.Loop() {
		benchApply(b, s, g.batch(next))
		m.events += benchBatch
	}
	m.report(b)
}

// BenchmarkSlowReads measures new events with and without 1 ms added to each read of a table, including the
// reads of compactions. Use -benchtime 3000x. ONCELOG_STORE can name the directory "store" of a large log.
// It must be a copy, because no node can use it afterwards.
func BenchmarkSlowReads(b *testing.B) {
	var delay atomic.Int64
	slow := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt {
			time.Sleep(time.Duration(delay.Load()))
		}
		return nil
	})
	s, err := Open(cmp.Or(os.Getenv("ONCELOG_STORE"), b.TempDir()), Options{FS: errorfs.Wrap(vfs.Default, slow)})
	require.NoError(b, err)
	defer func() { require.NoError(b, s.Close()) }()
	// Keys are sorted by topic, so the keys of a new topic would need no reads.
	topic := "usage"
	if len(s.topics) > 0 {
		topic = s.topics[0].Name
	}
	var records []byte
	publishBatch := func() {
		records = records[:0]
		for i := range uint64(benchBatch) {
			records = AppendRecord(records, event(topic, fmt.Sprint("slow", s.applied.Unique+i), `{"tokens":1}`))
		}
		benchApply(b, s, records)
	}
	for _, added := range []time.Duration{time.Millisecond, 0} {
		delay.Store(int64(added))
		b.Run(fmt.Sprint("added=", added), func(b *testing.B) {
			for b.Loop() {
				publishBatch()
			}
			b.ReportMetric(benchBatch*float64(b.N)/b.Elapsed().Seconds(), "events/s")
		})
	}
}

// residentBytes returns the process's resident memory, according to Linux.
func residentBytes(b *testing.B) int {
	data, err := os.ReadFile("/proc/self/status")
	require.NoError(b, err)
	_, rest, _ := strings.Cut(string(data), "VmRSS:")
	kib, err := strconv.Atoi(strings.Fields(rest)[0])
	require.NoError(b, err)
	return kib << 10
}

// BenchmarkEvents measures queries over stored events.
func BenchmarkEvents(b *testing.B) {
	const stored = 200_000
	s := benchStore(b)
	newGenerator().fill(b, s, 0, stored)
	for _, bench := range []struct {
		name string
		oncelog.Query
	}{
		{"all", oncelog.Query{}},
		{"descending", oncelog.Query{Order: oncelog.ByIDDescending}},
		{"topic", oncelog.Query{Topics: []string{"order"}}},
		{"page", oncelog.Query{After: stored / 2, Limit: 100}},
		{"key", oncelog.Query{Topics: []string{"login"}, EventID: "9e3779b97f4a7c150000000000000000"}},
	} {
		b.Run(bench.name, func(b *testing.B) {
			n := 0
			start := time.Now()
			for b.Loop() {
				for _, err := range s.Events(b.Context(), bench.Query) {
					if err != nil {
						b.Fatal(err)
					}
					n++
				}
			}
			b.ReportMetric(float64(n)/time.Since(start).Seconds(), "events/s")
		})
	}
}

// BenchmarkPage reads one event from a store that has several levels of tables and its newest
// events in a memtable.
func BenchmarkPage(b *testing.B) {
	const stored = 320_000
	s := benchStore(b)
	newGenerator().fill(b, s, 0, stored)
	at := uint64(37)
	order := []string{"order"}
	random := rand.New(rand.NewPCG(1, 2))
	for _, bench := range []struct {
		name string
		next func() oncelog.Query
	}{
		{"first", func() oncelog.Query { return oncelog.Query{Topics: order, Limit: 2} }},
		{"last", func() oncelog.Query { return oncelog.Query{Topics: order, Limit: 2, Order: oncelog.ByIDDescending} }},
		{"middle", func() oncelog.Query { return oncelog.Query{Topics: order, Limit: 2, After: stored / 2} }},
		{"random", func() oncelog.Query {
			return oncelog.Query{Topics: order, Limit: 2, After: 1 + random.Uint64N(stored)}
		}},
		{"nothing-new", func() oncelog.Query { return oncelog.Query{Topics: order, Limit: 2, After: stored - 2} }},
		{"id", func() oncelog.Query { return oncelog.Query{After: stored / 2, Before: stored/2 + 2, Limit: 1} }},
		{"event_id", func() oncelog.Query {
			return oncelog.Query{Topics: []string{"login"}, EventID: "9e3779b97f4a7c150000000000000000"}
		}},
		{"random-event_id", func() oncelog.Query {
			k := 4 * random.Uint64N(stored/4)
			return oncelog.Query{Topics: []string{"login"}, EventID: fmt.Sprintf("%016x%016x", (k+1)*0x9e3779b97f4a7c15, k)}
		}},
		{"live", func() oncelog.Query { return oncelog.Query{After: stored - benchBatch, Limit: 1} }},
		{"pages", func() oncelog.Query {
			at = (at + 100) % (stored - 1000)
			return oncelog.Query{After: at, Limit: 100}
		}},
		{"random-id", func() oncelog.Query {
			id := 2 + random.Uint64N(stored-2)
			return oncelog.Query{After: id - 1, Before: id + 1, Limit: 1}
		}},
	} {
		b.Run(bench.name, func(b *testing.B) {
			b.ReportAllocs()
			start, n := cpuTime(unix.CLOCK_PROCESS_CPUTIME_ID), 0
			for b.Loop() {
				for _, err := range s.Events(b.Context(), bench.next()) {
					if err != nil {
						b.Fatal(err)
					}
					n++
				}
			}
			b.ReportMetric(float64((cpuTime(unix.CLOCK_PROCESS_CPUTIME_ID)-start).Nanoseconds())/float64(b.N), "cpu-ns/op")
			b.ReportMetric(float64(n)/float64(b.N), "events/op")
		})
	}
	b.Log(s.gen.db.Metrics().String())
}
