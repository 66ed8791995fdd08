package duckdb

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"fmt"
	"math"
	"math/big"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	duckdb "github.com/duckdb/duckdb-go-bindings"
	"golang.org/x/sys/unix"
)

// question is a total, as the query of GET /aggregate and in SQL. Both give the same rows in the same order.
type question struct{ name, query, sql string }

const (
	sums     = "sum=input_tokens&sum=output_tokens&sum=usd"
	sumsSQL  = "count(*), sum(input_tokens), sum(output_tokens), sum(usd) FROM calls"
	march    = "since=2026-03-01T00:00:00Z&until=2026-04-01T00:00:00Z"
	marchSQL = "timestamp >= '2026-03-01' AND timestamp < '2026-04-01'"
	daySQL   = "date_trunc('day', timestamp)"
)

var oneCustomer = question{
	"one customer by day", sums + "&window=day&where=customer%3Dcus_000123",
	"SELECT " + daySQL + ", " + sumsSQL + " WHERE customer = 'cus_000123' GROUP BY 1 ORDER BY 1",
}

var commonQuestions = []question{
	{
		"a month by customer", sums + "&by=customer&" + march,
		"SELECT customer, " + sumsSQL + " WHERE " + marchSQL + " GROUP BY 1 ORDER BY 1",
	},
	{
		"by day and model, status<400", sums + "&window=day&by=model&where=status%3C400",
		"SELECT " + daySQL + ", model, " + sumsSQL + " WHERE status < 400 GROUP BY 1, 2 ORDER BY 1, 2",
	},
	oneCustomer,
	{"a count by hour", "window=hour", "SELECT date_trunc('hour', timestamp), count(*) FROM calls GROUP BY 1 ORDER BY 1"},
	{
		"distinct customers per day", "window=day&distinct=customer",
		"SELECT " + daySQL + ", count(*), count(DISTINCT customer) FROM calls GROUP BY 1 ORDER BY 1",
	},
}

var questionsWithManyGroups = []question{
	{
		"a month by customer and model", sums + "&by=customer&by=model&" + march,
		"SELECT customer, model, " + sumsSQL + " WHERE " + marchSQL + " GROUP BY 1, 2 ORDER BY 1, 2",
	},
	{
		"the top 10 users", "sum=usd&by=user&top=10",
		`SELECT "user", count(*), sum(usd) FROM calls GROUP BY 1 ORDER BY 3 DESC, 1 LIMIT 10`,
	},
}

// DuckDB is quickest with one list of percentiles, because it then collects the values only once.
var latencyByModel = question{
	"p50, p95 and p99 by model", "p50=latency_ms&p95=latency_ms&p99=latency_ms&by=model",
	"SELECT model, n, p[1], p[2], p[3] FROM " +
		"(SELECT model, count(*) n, quantile_disc(latency_ms, [0.5, 0.95, 0.99]) p FROM calls GROUP BY 1) ORDER BY 1",
}

// A node with columns and DuckDB's own table answer the same questions about the same events, in turns. The node
// sends each result as CSV, while DuckDB only has to complete it in memory. Run it with -benchtime 1x.
func BenchmarkColumns(b *testing.B) {
	const six = "--columns=customer,model,status,input_tokens,output_tokens,usd"
	const eight = six + ",user,latency_ms"
	events, rounds := size(b, "ONCELOG_EVENTS", 10_000_000), size(b, "ONCELOG_ROUNDS", 5)
	n := &node{program: build(b), dir: b.TempDir()}
	b.Chdir(b.TempDir())
	n.start(b, six)
	publishCalls(b, n, events, "calls.csv")
	db := loadCalls(b, "calls.csv")
	n.awaitIdle(b)
	fmt.Printf("%d events; six columns take %.1f bytes per event\n", events, n.indexBytes(b)/float64(events))

	n.restart(b, six) // The first start after publishing replays entries, which would count as the columns' memory.
	peakWith := func(flags ...string) float64 {
		n.restart(b, flags...)
		for _, q := range commonQuestions {
			n.aggregate(b, q.query)
		}
		return n.peakMiB(b)
	}
	fmt.Printf("peak memory for the first 5: %.0f MiB with six columns, %.0f MiB without\n", peakWith(six), peakWith())

	n.restart(b, eight)
	questions := slices.Concat(commonQuestions, questionsWithManyGroups, []question{latencyByModel})
	fmt.Printf("%-30s %24s %24s\n", "", "CPU ms", "wall ms")
	fmt.Printf("%-30s%[2]s%[2]s\n", "medians", "  oncelog   DuckDB  ratio")
	cpuRatio, wallRatio := 1.0, 1.0
	for i, q := range questions {
		ours, theirs := compare(b, n, db, q, rounds)
		if i < len(commonQuestions) {
			cpuRatio *= ours.cpu / theirs.cpu
			wallRatio *= ours.wall / theirs.wall
		}
	}
	root := 1 / float64(len(commonQuestions))
	fmt.Printf("%-30s %24.2f %24.2f\n", "geometric mean of the first 5", math.Pow(cpuRatio, root), math.Pow(wallRatio, root))
	peakWithColumns := n.peakMiB(b)

	n.restart(b, eight, "--index=customer")
	compare(b, n, db, question{"one customer, with the index", oneCustomer.query, oneCustomer.sql}, rounds)

	n.restart(b)
	fmt.Println("without columns, once")
	for _, q := range questions {
		var result []byte
		scan := measure(b, n.Process.Pid, func() { result = n.aggregate(b, q.query) })
		db.requireResult(b, q, result)
		fmt.Printf("%-30s %8.1f %24.1f\n", q.name, scan.cpu, scan.wall)
	}
	fmt.Printf("peak memory: %.0f MiB to build and read eight columns, %.0f MiB without\n", peakWithColumns, n.peakMiB(b))
	b.ReportMetric(0, "ns/op")
}

func size(b *testing.B, variable string, otherwise int) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(variable), strconv.Itoa(otherwise)))
	if err != nil || n < 1 {
		b.Fatalf("%s must be a positive number", variable)
	}
	return n
}

// compare prints and returns the median costs of a question. Every other round is in reverse order.
func compare(b *testing.B, n *node, db database, q question, rounds int) (ours, theirs cost) {
	db.requireResult(b, q, n.aggregate(b, q.query)) // this also warms up both sides
	var ourCosts, theirCosts []cost
	turns := []func(){
		func() { ourCosts = append(ourCosts, measure(b, n.Process.Pid, func() { n.aggregate(b, q.query) })) },
		func() { theirCosts = append(theirCosts, measure(b, os.Getpid(), func() { db.run(b, q.sql) })) },
	}
	for range rounds {
		for _, turn := range turns {
			turn()
		}
		slices.Reverse(turns)
	}
	ours, theirs = medians(ourCosts), medians(theirCosts)
	fmt.Printf("%-30s %8.1f %8.1f %6.2f %8.1f %8.1f %6.2f\n",
		q.name, ours.cpu, theirs.cpu, ours.cpu/theirs.cpu, ours.wall, theirs.wall, ours.wall/theirs.wall)
	return ours, theirs
}

// cost is in milliseconds.
type cost struct{ cpu, wall float64 }

// measure returns what all threads of a process use while work runs.
func measure(b *testing.B, pid int, work func()) cost {
	before, begun := cpuTime(b, pid), time.Now()
	work()
	wall := time.Since(begun)
	return cost{cpu: 1000 * (cpuTime(b, pid) - before).Seconds(), wall: 1000 * wall.Seconds()}
}

// cpuTime reads the clock that clock_getcpuclockid(3) names, because /proc only counts in steps of 10 ms.
func cpuTime(b *testing.B, pid int) time.Duration {
	var used unix.Timespec
	check(b, unix.ClockGettime(int32(^pid<<3|2), &used))
	return time.Duration(used.Nano())
}

func medians(costs []cost) cost {
	var cpu, wall []float64
	for _, c := range costs {
		cpu = append(cpu, c.cpu)
		wall = append(wall, c.wall)
	}
	slices.Sort(cpu)
	slices.Sort(wall)
	return cost{cpu: cpu[len(cpu)/2], wall: wall[len(wall)/2]}
}

// database is a connection to DuckDB.
type database struct{ connection duckdb.Connection }

// loadCalls moves the events from the file of publishCalls into a database file.
func loadCalls(b *testing.B, path string) (db database) {
	var file duckdb.Database
	if duckdb.Open("calls.duckdb", &file) != duckdb.StateSuccess || duckdb.Connect(file, &db.connection) != duckdb.StateSuccess {
		b.Fatal("DuckDB doesn't start")
	}
	b.Cleanup(func() {
		duckdb.Disconnect(&db.connection)
		duckdb.Close(&file)
	})
	db.run(b, "SET autoinstall_known_extensions = false;"+callsSQL+"; COPY calls FROM '"+path+"' (HEADER false); CHECKPOINT")
	check(b, os.Remove(path))
	return db
}

func (db database) run(b *testing.B, sql string) {
	var result duckdb.Result
	defer duckdb.DestroyResult(&result)
	if duckdb.Query(db.connection, sql, &result) != duckdb.StateSuccess {
		b.Fatal(duckdb.ResultError(&result))
	}
}

// requireResult requires that DuckDB's result has the rows of a node's CSV.
func (db database) requireResult(b *testing.B, q question, ours []byte) {
	db.run(b, "COPY ("+q.sql+") TO 'result.csv'")
	theirs, err := os.ReadFile("result.csv")
	check(b, err)
	got, want := plainRows(b, ours), plainRows(b, theirs)
	if len(got) != len(want) || len(want) == 0 {
		b.Fatalf("%s: oncelog has %d rows, and DuckDB has %d", q.name, len(got), len(want))
	}
	for i := range want {
		if got[i] != want[i] {
			b.Fatalf("%s, row %d:\noncelog: %s\nDuckDB:  %s", q.name, i+1, got[i], want[i])
		}
	}
}

// plainRows returns the rows of a CSV file, with one spelling for each number and time.
func plainRows(t testing.TB, text []byte) (rows []string) {
	records, err := csv.NewReader(bytes.NewReader(text)).ReadAll()
	check(t, err)
	for _, cells := range records[1:] {
		for i, cell := range cells {
			cells[i] = plainCell(cell)
		}
		rows = append(rows, strings.Join(cells, " "))
	}
	return rows
}

func plainCell(cell string) string {
	if number, ok := new(big.Rat).SetString(cell); ok {
		return number.RatString()
	}
	for _, layout := range []string{time.RFC3339, time.DateOnly} {
		if at, err := time.Parse(layout, cell); err == nil {
			return at.Format(time.DateTime)
		}
	}
	return cell
}
