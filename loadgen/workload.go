package loadgen

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
)

// Workload defines which events to publish. Workloads that differ in Seed, Topics, PayloadBytes,
// Start or Customers have no events in common.
type Workload struct {
	// Events is the number of events, including repeats. 0 means no limit, for a run that ends
	// after a duration.
	Events int64
	// Duplicates is the share of events that repeat an earlier event, at least 0 and less than 1.
	Duplicates float64
	// Topics are the events' topics. Each event gets one of them at random.
	Topics []string
	// PayloadBytes is the exact size of each payload, at least 96.
	PayloadBytes int
	// Seed initializes all random choices.
	Seed uint64
	// Start is the first event's timestamp. Each further event's timestamp is a millisecond later.
	Start time.Time
	// Customers is 0 unless the events are usage, see [Workload.UsageOf].
	Customers int
}

const (
	minPayloadBytes = 96
	// unlimited is the number of events if there is no limit. A float64 can represent it exactly.
	unlimited = int64(1) << 52
)

// DefaultWorkload returns a workload of 20,000 events. 30% of them repeat an earlier event.
func DefaultWorkload() Workload {
	return Workload{
		Events:       20_000,
		Duplicates:   0.3,
		Topics:       []string{"login", "order", "payment", "sensor"},
		PayloadBytes: 300,
		Seed:         1,
		Start:        time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC),
	}
}

func (w Workload) validate() error {
	switch {
	case w.Events < 0:
		return fmt.Errorf("events %d: must be 0 or more", w.Events)
	case !(w.Duplicates >= 0 && w.Duplicates < 1):
		return fmt.Errorf("duplicates %v: must be 0 or more and less than 1", w.Duplicates)
	case len(w.Topics) == 0:
		return errors.New("topics: there must be at least one")
	case w.PayloadBytes < minPayloadBytes || w.PayloadBytes > oncelog.MaxPayloadBytes:
		return fmt.Errorf("payload-bytes %d: must be %d to %d",
			w.PayloadBytes, minPayloadBytes, oncelog.MaxPayloadBytes)
	case w.Customers > 0 && w.PayloadBytes < minUsageBytes:
		return fmt.Errorf("payload-bytes %d: must be %d or more for usage", w.PayloadBytes, minUsageBytes)
	}
	for _, topic := range w.Topics {
		sample := newCatalogue(w).event(0)
		sample.Topic = topic
		if err := sample.Validate(); err != nil {
			return fmt.Errorf("topics %q: %w", topic, err)
		}
	}
	return nil
}

// Repeats returns the number of events that repeat an earlier event.
func (w Workload) Repeats() int64 {
	n := cmp.Or(w.Events, unlimited)
	return min(int64(math.Round(float64(n)*w.Duplicates)), max(n-1, 0))
}

// Unique returns the number of different events.
func (w Workload) Unique() int64 { return w.Events - w.Repeats() }

// sequence generates the indexes of the events to send: 0, 1, 2 and so on for new events, with
// earlier indexes in between for repeats.
type sequence struct {
	// mu guards the fields below.
	mu  sync.Mutex
	rng *rand.Rand
	// left is how many indexes are still to be generated, and repeats is how many of them are
	// repeats. Invariant: repeats < left until the first index was generated.
	left    int64
	repeats int64
	// nextNew is the next new index.
	nextNew int64
}

func newSequence(w Workload) *sequence {
	return &sequence{rng: rand.New(rand.NewPCG(w.Seed, 0)), left: cmp.Or(w.Events, unlimited), repeats: w.Repeats()}
}

// next appends up to n indexes to dst. At the end of the sequence, it appends none.
func (s *sequence) next(dst []int64, n int) []int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; n > 0 && s.left > 0; n-- {
		dst = append(dst, s.draw())
	}
	return dst
}

// draw returns the next index. It uses selection sampling, which produces exactly the required
// number of repeats (Knuth, TAOCP vol. 2, algorithm 3.4.2 S).
func (s *sequence) draw() int64 {
	repeat := s.nextNew > 0 && s.rng.Int64N(s.left) < s.repeats
	s.left--
	if !repeat {
		s.nextNew++
		return s.nextNew - 1
	}
	s.repeats--
	return s.earlier()
}

// earlier returns an earlier index. Half of the time, it's one of the last 1,000, as when a
// publisher retries. Otherwise it's any of them, as when an old source is read again.
func (s *sequence) earlier() int64 {
	const recent = 1000
	if span := min(s.nextNew, recent); s.rng.Uint64()&1 == 0 {
		return s.nextNew - 1 - s.rng.Int64N(span)
	}
	return s.rng.Int64N(s.nextNew)
}

// catalogue creates the event for an index, and finds the index for an event id.
type catalogue struct {
	w Workload
	// prefix starts every event id of this workload, and no event id of other workloads.
	prefix string
}

// indexDigits is the number of hexadecimal digits of the index, which ends the event id.
const indexDigits = 12

func newCatalogue(w Workload) *catalogue {
	h := fnv.New64a()
	h.Write(binary.BigEndian.AppendUint64(nil, w.Seed))
	h.Write(binary.BigEndian.AppendUint64(nil, uint64(w.PayloadBytes)))
	h.Write(binary.BigEndian.AppendUint64(nil, uint64(w.Start.UnixNano())))
	h.Write([]byte(strings.Join(w.Topics, "\x00")))
	tag := h.Sum64() + uint64(w.Customers)
	// This is a version 8 UUID (RFC 9562), whose bits can be chosen freely.
	prefix := fmt.Sprintf("%08x-%04x-8%03x-8%03x-", tag>>32, tag>>16&0xffff, tag>>4&0xfff, tag&0xf)
	return &catalogue{w: w, prefix: prefix}
}

// events returns the events with the given indexes. Their payloads share one block of memory.
func (c *catalogue) events(indexes []int64) []oncelog.Event {
	events := make([]oncelog.Event, len(indexes))
	memory := make([]byte, 0, len(indexes)*c.w.PayloadBytes)
	for i, index := range indexes {
		events[i], memory = c.appendEvent(memory, index)
	}
	return events
}

// event returns the event with the given index.
func (c *catalogue) event(index int64) oncelog.Event {
	e, _ := c.appendEvent(make([]byte, 0, c.w.PayloadBytes), index)
	return e
}

// appendEvent returns the event with the given index. It appends the payload to memory.
func (c *catalogue) appendEvent(memory []byte, index int64) (oncelog.Event, []byte) {
	chance := rand.NewPCG(c.w.Seed, uint64(index)+1)
	start := len(memory)
	e := oncelog.Event{
		Topic:     c.w.Topics[below(chance, len(c.w.Topics))],
		EventID:   c.eventID(index),
		Timestamp: c.w.Start.Add(time.Duration(index) * time.Millisecond),
		Source:    sources[below(chance, len(sources))],
	}
	memory = c.appendPayload(memory, index, chance)
	e.Payload = memory[start:len(memory):len(memory)]
	return e, memory
}

// below returns a random number from 0 to n-1.
func below(chance *rand.PCG, n int) int {
	high, _ := bits.Mul64(chance.Uint64(), uint64(n))
	return int(high)
}

// appendPayload appends a compact JSON object of exactly PayloadBytes.
func (c *catalogue) appendPayload(b []byte, index int64, chance *rand.PCG) []byte {
	if c.w.Customers > 0 {
		return c.appendUsage(b, chance)
	}
	end := len(b) + c.w.PayloadBytes - len(`"}`)
	b = append(b, `{"n":`...)
	b = strconv.AppendInt(b, index, 10)
	b = append(b, `,"user":"u`...)
	b = strconv.AppendInt(b, int64(below(chance, 10_000)), 10)
	b = append(b, `","value":`...)
	b = strconv.AppendInt(b, int64(below(chance, 1000)), 10)
	b = append(b, '.', '0'+byte(below(chance, 10)), '0'+byte(below(chance, 10)))
	b = append(b, `,"note":"`...)
	b = appendWords(b, end, chance)
	return append(b, `"}`...)
}

// appendWords appends random words until b has the length end. It may cut the last word. One random
// number selects a dozen words.
func appendWords(b []byte, end int, chance *rand.PCG) []byte {
	const wordBits = 5
	var drawn uint64
	for left := 0; len(b) < end; left-- {
		if left == 0 {
			drawn = chance.Uint64()
			left = 64 / wordBits
		}
		word := words[drawn%(1<<wordBits)]
		drawn >>= wordBits
		b = append(b, word[:min(len(word), end-len(b))]...)
	}
	return b
}

// IsGenerated reports whether an event has one of the sources that workloads use.
func IsGenerated(e *oncelog.Event) bool { return slices.Contains(sources[:], e.Source) }

// sources are the sources of the events.
var sources = [...]string{"load-0", "load-1", "load-2", "load-3", "load-4", "load-5", "load-6", "load-7"}

// words fill the payloads. They compress about as well as normal text.
var words = [1 << 5]string{
	"accepted ", "account ", "after ", "amount ", "before ", "button ", "cart ", "checkout ",
	"client ", "confirmed ", "customer ", "delivery ", "device ", "discount ", "email ", "gateway ",
	"invoice ", "item ", "limit ", "order ", "page ", "pending ", "price ", "queue ", "region ",
	"retry ", "session ", "signal ", "stock ", "token ", "update ", "voltage ",
}

// eventID returns the id of the event with the given index.
func (c *catalogue) eventID(index int64) string {
	var digits [indexDigits]byte
	for i := range digits {
		digits[i] = "0123456789abcdef"[index>>(4*(indexDigits-1-i))&0xf]
	}
	return c.prefix + string(digits[:])
}

// index returns the index of an event id. It returns false if the id doesn't belong to the
// workload.
func (c *catalogue) index(eventID string) (int64, bool) {
	digits, ok := strings.CutPrefix(eventID, c.prefix)
	if !ok || len(digits) != indexDigits {
		return 0, false
	}
	index, err := strconv.ParseInt(digits, 16, 64)
	if err != nil || c.eventID(index) != eventID {
		return 0, false
	}
	return index, true
}
