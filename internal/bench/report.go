package bench

import (
	"maps"
	"slices"

	"github.com/oncelog/oncelog/loadgen"
)

// Report is the result of a benchmark.
type Report struct {
	Machine Machine `json:"machine"`
	// Rounds, Seed and Events are copied from the options.
	Rounds int    `json:"rounds"`
	Seed   uint64 `json:"seed"`
	Events int64  `json:"events"`
	// Elections counts how many measurements were repeated because the leader changed.
	Elections int      `json:"elections"`
	Log       LogSize  `json:"log"`
	Cases     []Result `json:"cases"`
}

// Machine describes the machine that ran all nodes and the load generator.
type Machine struct {
	Cores   int    `json:"cores"`
	OS      string `json:"os"`
	Arch    string `json:"arch"`
	Go      string `json:"go"`
	Oncelog string `json:"oncelog"`
}

// LogSize is the size of the log.
type LogSize struct {
	// EventsBefore and EventsAfter count the unique events at the start and the end of the
	// benchmark.
	EventsBefore uint64 `json:"events_before"`
	EventsAfter  uint64 `json:"events_after"`
	// Nodes has the size of each node's data directory at the end.
	Nodes []NodeSize `json:"nodes"`
}

// NodeSize is the size of a node's data directory.
type NodeSize struct {
	Node  string `json:"node"`
	Bytes int64  `json:"bytes"`
}

// Result is a case with its rounds and a summary of them.
type Result struct {
	Case
	PerSecond Spread `json:"per_second"`
	// P50, P99 and P999 are latencies in milliseconds, or nil for a case that makes a single
	// request.
	P50  *Spread `json:"p50_ms,omitempty"`
	P99  *Spread `json:"p99_ms,omitempty"`
	P999 *Spread `json:"p99_9_ms,omitempty"`
	// NodesCPU and LoadCPU are as in [Round], or nil on systems that don't report them.
	NodesCPU *Spread `json:"nodes_cpu_us,omitempty"`
	LoadCPU  *Spread `json:"load_cpu_us,omitempty"`
	// MostRSS and MostAnon are the largest RSSBytes and AnonBytes of any [NodeUse].
	MostRSS  uint64  `json:"most_rss_bytes,omitempty"`
	MostAnon uint64  `json:"most_anon_bytes,omitempty"`
	Rounds   []Round `json:"rounds"`
}

// Round is the measurement of a case in one round.
type Round struct {
	// LogEvents is how many unique events the log had before the round.
	LogEvents uint64 `json:"log_events"`
	// Count is the number of events or reads.
	Count   int64   `json:"count"`
	Seconds float64 `json:"seconds"`
	// PerSecond is Count divided by Seconds.
	PerSecond float64          `json:"per_second"`
	Latency   *loadgen.Latency `json:"latency_ms,omitempty"`
	// Resent counts retried requests.
	Resent int64 `json:"resent"`
	// Refused counts the responses that a node's queue was full.
	Refused int64 `json:"refused,omitempty"`
	// NodesCPU is the CPU time per event or read, in microseconds, of all nodes together. LoadCPU
	// is that of the load generator. Other programs on the machine disturb these numbers less than
	// all others.
	NodesCPU float64   `json:"nodes_cpu_us,omitempty"`
	LoadCPU  float64   `json:"load_cpu_us,omitempty"`
	Nodes    []NodeUse `json:"nodes,omitempty"`
}

// NodeUse is the CPU time and memory that a node used in a round.
type NodeUse struct {
	Node       string  `json:"node"`
	Leads      bool    `json:"leads"`
	CPUSeconds float64 `json:"cpu_seconds"`
	// RSSBytes is the resident memory after the round. AnonBytes is the part that isn't mapped from
	// files. The kernel can drop the mapped part when it needs memory.
	RSSBytes  uint64 `json:"rss_bytes"`
	AnonBytes uint64 `json:"anon_bytes"`
}

// addUse adds what the processes used between two calls of benchmark.use.
func (r *Round) addUse(leader string, before, after map[string]processUse) {
	for _, name := range slices.Sorted(maps.Keys(after)) {
		cpu := (after[name].cpu - before[name].cpu).Seconds()
		perUnit := cpu * 1e6 / float64(r.Count)
		if name == "" {
			r.LoadCPU = perUnit
			continue
		}
		r.NodesCPU += perUnit
		r.Nodes = append(r.Nodes, NodeUse{
			Node: name, Leads: name == leader, CPUSeconds: cpu, RSSBytes: after[name].rss, AnonBytes: after[name].anon,
		})
	}
}

// Spread is the median and the range of a set of numbers.
type Spread struct {
	Median   float64 `json:"median"`
	Least    float64 `json:"least"`
	Greatest float64 `json:"greatest"`
}

// SpreadOf returns the spread of at least one number. For an even count, the median is the mean of
// the middle two.
func SpreadOf(numbers []float64) Spread {
	sorted := slices.Sorted(slices.Values(numbers))
	n := len(sorted)
	return Spread{Median: (sorted[(n-1)/2] + sorted[n/2]) / 2, Least: sorted[0], Greatest: sorted[n-1]}
}

// summarize computes the summary of the rounds.
func (r *Result) summarize() {
	over := func(value func(Round) float64) *Spread {
		numbers := make([]float64, len(r.Rounds))
		for i, round := range r.Rounds {
			numbers[i] = value(round)
		}
		s := SpreadOf(numbers)
		return &s
	}
	r.PerSecond = *over(func(b Round) float64 { return b.PerSecond })
	if r.Rounds[0].Latency != nil {
		r.P50 = over(func(b Round) float64 { return b.Latency.P50 })
		r.P99 = over(func(b Round) float64 { return b.Latency.P99 })
		r.P999 = over(func(b Round) float64 { return b.Latency.P999 })
	}
	if r.Rounds[0].Nodes != nil {
		r.NodesCPU = over(func(b Round) float64 { return b.NodesCPU })
		r.LoadCPU = over(func(b Round) float64 { return b.LoadCPU })
	}
	for _, round := range r.Rounds {
		for _, n := range round.Nodes {
			r.MostRSS = max(r.MostRSS, n.RSSBytes)
			r.MostAnon = max(r.MostAnon, n.AnonBytes)
		}
	}
}
