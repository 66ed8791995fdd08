//go:build long

package packages

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

const (
	customers, requests, threads = 50, 1500, 16
	// About half of the customers run into the allowance.
	allowance, maxTokens = 190, 12
	// holdSeconds is how long the killed process blocks its requests.
	holdSeconds = 15
)

// service is a process that serves docs/examples/usage.py.
type service struct {
	*exec.Cmd
	url, journal string
}

func startService(t *testing.T, python string, n nodes, crashes bool) *service {
	t.Helper()
	s := &service{journal: filepath.Join(t.TempDir(), "journal")}
	s.Cmd = exec.CommandContext(t.Context(), python, "testdata/serve_usage.py",
		s.journal, text("%d", allowance), text("%d", holdSeconds), text("%t", crashes))
	s.Env, s.Stderr = environment(n.targets()), t.Output()
	out, err := s.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, s.Start())
	t.Cleanup(func() { _ = s.Wait() }) // The end of the test kills it.
	port, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	s.url = "http://127.0.0.1:" + strings.TrimSpace(port)
	return s
}

// step is a line of a service's journal: it began to work, or it sent a settlement.
type step struct {
	Key     string
	Began   int64
	Settled *int
}

func (s *service) steps(t *testing.T) (steps []step) {
	t.Helper()
	journal, err := os.ReadFile(s.journal)
	require.NoError(t, err)
	for line := range bytes.Lines(journal) {
		steps = append(steps, decode[step](t, line))
	}
	return steps
}

// question is a customer's request, and what became of it.
type question struct {
	customer, key string
	// The prompt is the event_id, and then a word again and again.
	word  string
	words int
	// With lost, the first response counts as lost. With hangsUp, the customer only reads its beginning.
	lost, hangsUp bool

	// status is that of the last response, and complete whether any response had the whole answer.
	status   int
	complete bool
}

func (q *question) eventID() string { return q.customer + "/" + q.key }

// ask sends the question until it has a final response.
func (q *question) ask(t *testing.T, services []*service) {
	for begun, lost := time.Now(), q.lost; assert.Less(t, time.Since(begun), patience, q.key); {
		final, err := q.attempt(t, services[rand.N(len(services))].url)
		switch {
		case err != nil:
		case !final:
			time.Sleep(250 * time.Millisecond)
		case lost:
			lost = false
		default:
			return
		}
	}
}

func (q *question) attempt(t *testing.T, url string) (final bool, err error) {
	body := text(`{"prompt":%q,"max_tokens":%d}`, q.eventID()+strings.Repeat(" "+q.word, q.words-1), maxTokens)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url+"/answers", strings.NewReader(body))
	if err != nil {
		return false, err
	}
	r.Header = http.Header{"Content-Type": {"application/json"}, "Customer": {q.customer}, "Idempotency-Key": {q.key}}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return false, err
	}
	defer func() { _ = response.Body.Close() }()
	if q.status = response.StatusCode; q.status == http.StatusOK && q.hangsUp {
		_, err = response.Body.Read(make([]byte, 1))
		return true, err
	}
	answer, err := io.ReadAll(response.Body)
	if q.status == http.StatusOK && err == nil {
		q.complete = assert.Len(t, strings.Fields(string(answer)), q.words)
	}
	return response.Header.Get("Retry-After") == "", err
}

// Customers retry and hang up, while one of two services and the leader are killed.
func TestTheExampleBillsCorrectly(t *testing.T) {
	t.Parallel()
	python := program(t, "python")
	skipUnless(t, canImport(t, python, "fastapi", "uvicorn"))
	n := ownNodes(t, cluster.Options{})
	services := []*service{startService(t, python, n, true), startService(t, python, n, false)}
	questions := make([]question, requests)
	for i := range questions {
		// All customers use the same keys, and several threads work for one customer at a time.
		customer := text("c%d", i/4%customers)
		questions[i] = question{customer: customer, key: text("r%d", i/(4*customers)*4+i%4), word: "word"}
		questions[i].words = 1 + rand.N(maxTokens)
		questions[i].lost, questions[i].hangsUp = rand.N(10) == 0, rand.N(10) == 0
	}

	var next atomic.Int64
	var asking sync.WaitGroup
	for range threads {
		asking.Go(func() {
			for i := next.Add(1) - 1; i < requests; i = next.Add(1) - 1 {
				switch i {
				case requests / 4:
					if leader, err := n.Leader(t.Context()); assert.NoError(t, err) {
						assert.NoError(t, leader.Kill())
					}
				case requests / 3: // Nobody is near the allowance yet.
					// The process is killed in the middle of this answer, and of whichever others.
					questions[i].word, questions[i].words, questions[i].hangsUp = "crash", maxTokens, false
					if _, err := questions[i].attempt(t, services[0].url); err == nil {
						t.Error("the process has survived")
					}
				}
				questions[i].ask(t, services)
			}
		})
	}
	asking.Wait()

	used := awaitNothingHeld(t, services[1])
	bills := requireBills(t, n, services, questions)
	totals, err := n.log.MeterTotals(t.Context(), "tokens", oncelog.MeterQuery{}, oncelog.Linearizable)
	require.NoError(t, err)
	metered := make(map[string]int)
	for _, row := range totals.Rows {
		tokens := decode[int](t, []byte(row.Values[0].Text))
		require.LessOrEqual(t, tokens, allowance)
		metered[row.By[0].Text] += tokens
	}
	require.Len(t, metered, customers)
	require.Equal(t, bills, metered)
	if len(totals.Rows) == customers { // else the month has just ended
		require.Equal(t, bills, used)
	}
}

// awaitNothingHeld returns what each customer has used, according to the service.
func awaitNothingHeld(t *testing.T, s *service) map[string]int {
	t.Helper()
	used := make(map[string]int)
	for i := range customers {
		customer := text("c%d", i)
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.url+"/usage", http.NoBody)
			require.NoError(c, err)
			r.Header.Set("Customer", customer)
			response, err := http.DefaultClient.Do(r)
			require.NoError(c, err)
			defer func() { _ = response.Body.Close() }()
			require.Equal(c, http.StatusOK, response.StatusCode)
			var usage struct{ Used, Held json.Number }
			require.NoError(c, json.NewDecoder(response.Body).Decode(&usage))
			require.EqualValues(c, "0", usage.Held)
			used[customer] = decode[int](t, []byte(usage.Used))
		}, patience, 100*time.Millisecond)
	}
	return used
}

// requireBills compares the log with what the services did and the customers got. It returns each customer's sum.
func requireBills(t *testing.T, n nodes, services []*service, questions []question) map[string]int {
	t.Helper()
	stored := make(map[string]oncelog.Record)
	for _, record := range n.events(t, "usage") {
		stored[record.EventID] = record
	}
	settled, worked, interrupted := make(map[string][]int), make(map[string]int), 0
	for i, s := range services {
		unsettled := 0
		for _, step := range s.steps(t) {
			record, isStored := stored[step.Key]
			if step.Settled != nil {
				settled[step.Key], unsettled = append(settled[step.Key], *step.Settled), unsettled-1
				require.True(t, isStored || i == 0, "the settlement of %s is lost", step.Key)
				continue
			}
			unsettled++
			worked[text("%d %s", i, step.Key)]++
			require.Equal(t, 1, worked[text("%d %s", i, step.Key)], "only a killed process's work is repeated: %s", step.Key)
			require.False(t, isStored && step.Began > record.ProcessedAt.UnixNano(), "%s was worked on after it was stored", step.Key)
		}
		require.True(t, unsettled == 0 || i == 0, "%d streams were never settled", unsettled)
		interrupted += unsettled
	}

	bills, statuses, cutShort := make(map[string]int), make(map[int]int), 0
	for _, q := range questions {
		statuses[q.status]++
		record, isStored := stored[q.eventID()]
		if !isStored {
			abandoned := q.hangsUp && worked["0 "+q.eventID()] > 0 // by the customer, and by the killed process
			require.True(t, q.status == http.StatusPaymentRequired || abandoned, "%+v wasn't billed", q)
			continue
		}
		require.NotEqual(t, http.StatusPaymentRequired, q.status, "%+v was billed", q)
		tokens := decode[struct{ Tokens int }](t, record.Payload).Tokens
		require.Contains(t, settled[q.eventID()], tokens)
		if tokens != q.words {
			require.False(t, q.complete, "%+v was billed %d", q, tokens)
			cutShort++
		}
		bills[q.customer] += tokens
	}
	t.Logf("%d events stored; last responses by status: %v; %d streams cut short; %d interrupted by the kill", len(stored), statuses, cutShort, interrupted)
	require.Len(t, statuses, 3, "200, 402 and 409")
	require.Positive(t, cutShort)
	require.Positive(t, interrupted)
	return bills
}
