package duckdb

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

// A call of an API as an event, as a line of CSV, and as a table.
const (
	callJSON = `,{"topic":"usage","source":"api","event_id":"%s","timestamp":"%s","payload":{"customer":"cus_%06d",` +
		`"user":"u%d-%d","model":"model-%d","path":"%s","region":"%s","status":%d,"latency_ms":%d,` +
		`"input_tokens":%d,"output_tokens":%d,"usd":"0.%06d"}}`
	callCSV  = "%s,%s,cus_%06d,u%d-%d,model-%d,%s,%s,%d,%d,%d,%d,0.%06d\n"
	callsSQL = `CREATE TABLE calls (event_id UUID, timestamp TIMESTAMP, customer TEXT, "user" TEXT, model TEXT, path TEXT,
		region TEXT, status INTEGER, latency_ms INTEGER, input_tokens INTEGER, output_tokens INTEGER, usd DECIMAL(18, 6))`
)

var (
	paths   = []string{"/v1/chat/completions", "/v1/embeddings", "/v1/responses"}
	regions = []string{"eu-west-1", "us-east-1", "us-west-2", "ap-south-1"}
)

// randomCall returns the values for callJSON and callCSV.
func randomCall(r *rand.Rand, at time.Time) []any {
	id := fmt.Sprintf("%08x-%04x-4%03x-%04x-%012x", r.Uint32(), r.IntN(1<<16), r.IntN(1<<12), 1<<15|r.IntN(1<<14), r.Int64N(1<<48))
	customer, status := r.IntN(10_000), http.StatusOK
	if r.IntN(100) < 4 {
		status = []int{http.StatusTooManyRequests, http.StatusInternalServerError}[r.IntN(2)]
	}
	return []any{
		id, at.Format("2006-01-02T15:04:05.000Z"), customer, customer, r.IntN(100), r.IntN(8), paths[r.IntN(len(paths))],
		regions[r.IntN(len(regions))], status, r.IntN(5000), r.IntN(8000), r.IntN(2000), r.IntN(1_000_000),
	}
}

// publishCalls publishes the calls of 60 days, and also writes them to a CSV file.
func publishCalls(b *testing.B, n *node, events int, path string) {
	const batch = 1000
	start, apart := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC), 60*24*time.Hour/time.Duration(events)
	file, err := os.Create(path)
	check(b, err)
	var publishers errgroup.Group
	publishers.SetLimit(4)
	for first := 0; first < events; first += batch {
		publishers.Go(func() error {
			r := rand.New(rand.NewPCG(1, uint64(first)))
			body, lines := make([]byte, 0, 400*batch), make([]byte, 0, 200*batch)
			for i := first; i < min(first+batch, events); i++ {
				call := randomCall(r, start.Add(time.Duration(i)*apart))
				body = fmt.Appendf(body, callJSON, call...)
				lines = fmt.Appendf(lines, callCSV, call...)
			}
			if _, err := file.Write(lines); err != nil {
				return err
			}
			body[0] = '['
			_, err := n.request(b, http.MethodPost, "/publish/batch", append(body, ']'))
			return err
		})
	}
	check(b, publishers.Wait())
	check(b, file.Close())
}

// node is a process that can restart with other flags.
type node struct {
	*exec.Cmd
	program, dir, url string
}

func (n *node) start(b *testing.B, flags ...string) {
	n.Cmd, n.url = serveFrom(b, n.program, n.dir, flags...)
	for begun := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		_, err := n.request(b, http.MethodGet, "/readyz", nil)
		if err == nil {
			return
		}
		if time.Since(begun) > time.Minute {
			b.Fatal(err)
		}
	}
}

// restart returns when the node has built what its new flags ask for.
func (n *node) restart(b *testing.B, flags ...string) {
	check(b, n.Process.Signal(os.Interrupt))
	check(b, n.Wait())
	n.start(b, flags...)
	n.awaitIdle(b)
}

// awaitIdle waits for the columns and for compactions, whose CPU time would count as that of a total.
func (n *node) awaitIdle(b *testing.B) {
	const pause = 1500 * time.Millisecond // the node looks for new events once per second
	for {
		if used := measure(b, n.Process.Pid, func() { time.Sleep(pause) }); used.cpu < used.wall/20 {
			return
		}
	}
}

func (n *node) aggregate(b *testing.B, query string) []byte {
	result, err := n.request(b, http.MethodGet, "/aggregate?topic=usage&format=csv&"+query, nil)
	check(b, err)
	return result
}

func (n *node) request(b *testing.B, method, path string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(b.Context(), method, n.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept-Encoding", "identity")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, res.Status, text)
	}
	return text, err
}

func (n *node) indexBytes(b *testing.B) (sum float64) {
	files, err := os.ReadDir(filepath.Join(n.dir, "store", "index"))
	check(b, err)
	for _, file := range files {
		info, err := file.Info()
		check(b, err)
		sum += float64(info.Size())
	}
	return sum
}

func (n *node) peakMiB(b *testing.B) float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Process.Pid))
	check(b, err)
	kib, err := strconv.ParseFloat(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]), 64)
	check(b, err)
	return kib / 1024
}
