// Package sample makes up the events of a small company that sells an API, so that newcomers have
// something to look at.
//
// The events of an hour depend only on that hour. So two samples that overlap in time have the same
// events there, and a log stores them once.
package sample

import (
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
)

// The topics of a sample.
const (
	// Usage has one event for each request that a customer pays for.
	Usage = "usage"
	// Logs has the messages of the company's services.
	Logs = "logs"
)

// One event in repeatEvery is sent twice.
const repeatEvery = 12

// Fields returns the fields of the payloads in [Usage] and [Logs].
func Fields() []string {
	return []string{"customer", "user", "model", "tokens", "cost", "region", "service", "level", "message", "status", "ms"}
}

// Batches yields the events from since to until, sorted by timestamp, in batches of about size
// events. Some events occur twice, as if their publisher had retried.
func Batches(since, until time.Time, size int) iter.Seq[[]oncelog.Event] {
	outside := func(e oncelog.Event) bool { return e.Timestamp.Before(since) || !e.Timestamp.Before(until) }
	return func(yield func([]oncelog.Event) bool) {
		var batch []oncelog.Event
		for start := since.UTC().Truncate(time.Hour); start.Before(until); start = start.Add(time.Hour) {
			batch = append(batch, slices.DeleteFunc(eventsOf(start), outside)...)
			if len(batch) < size {
				continue
			}
			if !yield(batch) {
				return
			}
			batch = nil
		}
		if len(batch) > 0 {
			yield(batch)
		}
	}
}

// Includes reports whether an event in [Usage] or [Logs] belongs to a sample. Its source wouldn't show that, because real
// events can have the same one.
func Includes(e *oncelog.Event) bool {
	sameHour := eventsOf(e.Timestamp.UTC().Truncate(time.Hour))
	return slices.ContainsFunc(sameHour, func(own oncelog.Event) bool { return own.Key() == e.Key() })
}

// hour collects the events of one hour.
type hour struct {
	*rand.Rand
	start  time.Time
	events []oncelog.Event
}

func eventsOf(start time.Time) []oncelog.Event {
	h := hour{Rand: rand.New(rand.NewPCG(uint64(start.Unix()), 0)), start: start}
	for i, c := range customers {
		for range int(c.requests*activity(start, i) + h.Float64()) {
			h.addUsage(c)
		}
	}
	for _, s := range services {
		h.addLogs(s)
	}
	slices.SortStableFunc(h.events, func(a, b oncelog.Event) int { return a.Timestamp.Compare(b.Timestamp) })
	return h.events
}

// add adds an event that happens at a random moment of a part of the hour.
func (h *hour) add(topic, source string, from, length time.Duration, payload []byte) {
	e := oncelog.Event{
		Topic: topic, Source: source, EventID: fmt.Sprintf("%016x", h.Uint64()), Payload: payload,
		Timestamp: h.start.Add(from + time.Duration(h.Int64N(int64(length)))).Truncate(time.Millisecond),
	}
	h.events = append(h.events, e)
	if h.IntN(repeatEvery) == 0 {
		h.events = append(h.events, e)
	}
}

// around returns a number that is usually near typical, and sometimes several times as large.
func (h *hour) around(typical float64) int { return 1 + int(typical*math.Exp(0.7*h.NormFloat64())) }

type customer struct {
	name, region string
	users        int
	// requests is the number of requests in an average hour of a working day.
	requests float64
	// plan and topUp are the dollars that it buys each month. They aren't enough for initech.
	plan, topUp int
}

var customers = []customer{
	{"acme", "eu-west", 40, 26, 250, 50},
	{"globex", "us-east", 25, 17, 100, 75},
	{"initech", "us-east", 12, 11, 25, 0},
	{"umbrella", "eu-west", 9, 7, 100, 0},
	{"hooli", "us-west", 6, 5, 25, 25},
	{"vandelay", "ap-south", 3, 2, 25, 0},
}

// activity returns how busy a customer is at a time, where 1 is average. People work in the
// afternoon and rest on weekends, and each customer has better and worse days.
func activity(at time.Time, customer int) float64 {
	const day = 24 * time.Hour
	busy := 1 + 0.7*math.Cos(2*math.Pi*float64(at.Hour()-14)/24)
	if weekday := at.Weekday(); weekday == time.Saturday || weekday == time.Sunday {
		busy *= 0.45
	}
	mood := rand.New(rand.NewPCG(uint64(at.Truncate(day).Unix()), uint64(customer)))
	return busy * (0.7 + 0.6*mood.Float64())
}

type model struct {
	name   string
	tokens float64
	// price is in millionths of a dollar per token.
	price int
}

// models has the popular ones more than once.
var models = []model{
	{"small", 600, 2}, {"small", 600, 2}, {"medium", 1400, 6}, {"medium", 1400, 6}, {"large", 2500, 15},
}

func (h *hour) addUsage(c customer) {
	const million = 1_000_000
	m := models[h.IntN(len(models))]
	tokens := h.around(m.tokens)
	cost := tokens * m.price
	h.add(Usage, "gateway", 0, time.Hour, fmt.Appendf(nil,
		`{"customer":%q,"user":"%s-%02d","model":%q,"tokens":%d,"cost":%d.%06d,"region":%q}`,
		c.name, c.name, 1+h.IntN(c.users), m.name, tokens, cost/million, cost%million, c.region))
}

type service struct {
	name, success, warning string
	errors                 []string
}

var services = []service{
	{"gateway", "request served", "rate limit reached", []string{"upstream timeout", "connection reset"}},
	{"billing", "invoice updated", "payment retried", []string{"payment provider timeout", "tax rate not found"}},
	{"search", "index refreshed", "slow query", []string{"shard unavailable", "query timeout"}},
}

// addLogs adds a service's messages. Each half of an hour has an error, so whenever someone looks
// for the errors of the last hour, there is one.
func (h *hour) addLogs(s service) {
	const half = time.Hour / 2
	for _, from := range []time.Duration{0, half} {
		log := func(level, message string, status int, ms float64) {
			const format = `{"service":%q,"level":%q,"message":%q,"customer":%q,"status":%d,"ms":%d}`
			h.add(Logs, s.name, from, half, fmt.Appendf(nil, format,
				s.name, level, message, customers[h.IntN(len(customers))].name, status, h.around(ms)))
		}
		for range 2 + h.IntN(4) {
			log("info", s.success, 200, 40)
		}
		for range h.IntN(2) {
			log("warn", s.warning, 429, 300)
		}
		log("error", s.errors[h.IntN(len(s.errors))], 503, 2000)
	}
}
