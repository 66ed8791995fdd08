//go:build long

package packages

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const (
	customers, requests, threads = 50, 1500, 16
	// About half of the customers use up their allowance and their top-up.
	allowance, topUp, maxTokens = 150, 40, 12
	// holdSeconds is how long the killed process blocks its requests.
	holdSeconds = 15
)

// service is a process that serves docs/examples/usage.py.
type service struct {
	*exec.Cmd
	url, journal string
}

func startService(t *testing.T, python string, targets []string, crashes bool) *service {
	t.Helper()
	s := &service{journal: filepath.Join(t.TempDir(), "journal")}
	s.Cmd = exec.CommandContext(t.Context(), python, "testdata/serve_usage.py",
		s.journal, text("%d", allowance), text("%d", holdSeconds), text("%t", crashes))
	s.Env, s.Stderr = environment("ONCELOG_TARGETS="+strings.Join(targets, ",")), t.Output()
	out, err := s.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, s.Start())
	t.Cleanup(func() { _ = s.Wait() }) // The end of the test kills it.
	port, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	s.url = "http://127.0.0.1:" + strings.TrimSpace(port)
	return s
}

// sell gives each of the first n customers a subscription and a top-up.
func (s *service) sell(t *testing.T, n int) {
	t.Helper()
	for i := range n {
		post(t, s.url+"/periods", text(`{"customer":"c%d","starts":"2020-01-01T00:00:00Z","expires":"2120-01-01T00:00:00Z"}`, i))
		post(t, s.url+"/top-ups", text(`{"customer":"c%d","payment":"p%[1]d","tokens":%d}`, i, topUp))
	}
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
func (q *question) ask(t *testing.T, random testenv.Rand, services []*service) {
	for begun, lost := time.Now(), q.lost; assert.Less(t, time.Since(begun), patience, q.key); {
		final, err := q.attempt(t, services[random.IntN(len(services))].url)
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
	// The service promises nothing while other holds are open, but these customers keep asking.
	isOpen := q.status == http.StatusTooManyRequests || strings.Contains(string(answer), "still being answered")
	return !isOpen && response.Header.Get("Retry-After") == "", err
}

// Customers retry and hang up, while one of two services and the leader are killed.
func TestTheExampleBillsCorrectly(t *testing.T) {
	t.Parallel()
	python := program(t, "python")
	skipUnless(t, canImport(t, python, "fastapi", "uvicorn"))
	n := ownNodes(t, cluster.Options{})
	services := []*service{startService(t, python, n.Targets(), true), startService(t, python, n.Targets(), false)}
	for _, s := range services { // The second service's grants are duplicates.
		s.sell(t, customers)
	}
	random := testenv.NewRand(t)
	questions := make([]question, requests)
	for i := range questions {
		// All customers use the same keys, and several threads work for one customer at a time.
		customer := text("c%d", i/4%customers)
		questions[i] = question{customer: customer, key: text("r%d", i/(4*customers)*4+i%4), word: "word"}
		questions[i].words = 1 + random.IntN(maxTokens)
		questions[i].lost, questions[i].hangsUp = random.IntN(10) == 0, random.IntN(10) == 0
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
				case requests / 3: // Nobody is out of tokens yet.
					// The process is killed in the middle of this answer, and of whichever others.
					questions[i].word, questions[i].words, questions[i].hangsUp = "crash", maxTokens, false
					if _, err := questions[i].attempt(t, services[0].url); err == nil {
						t.Error("the process has survived")
					}
				}
				questions[i].ask(t, random, services)
			}
		})
	}
	asking.Wait()

	used := awaitNothingHeld(t, services[1])
	bills := requireBills(t, n, services, questions)
	totals, err := n.log.MeterTotals(t.Context(), "wallet", oncelog.MeterQuery{}, oncelog.Linearizable)
	require.NoError(t, err)
	metered := make(map[string]int)
	for _, row := range totals.Rows {
		tokens := decode[int](t, []byte(row.Values[0].Text))
		require.LessOrEqual(t, tokens, allowance+topUp)
		metered[row.By[0].Text] += tokens
	}
	require.Len(t, metered, customers)
	require.Equal(t, bills, metered)
	require.Equal(t, bills, used)
}

func TestTheExampleExplainsRefusalsAndLosesNoBillAtShutdown(t *testing.T) {
	t.Parallel()
	python := program(t, "python")
	skipUnless(t, canImport(t, python, "fastapi", "uvicorn"))
	n := ownNodes(t, cluster.Options{Nodes: 1})
	f := newFront(t, n.Targets())
	s := startService(t, python, f.targets, false)
	s.sell(t, threads+1)
	reserved := text("c%d", threads)
	post(t, f.targets[0]+"/holds", text(`{"topic":"usage","event_id":"all","timestamp":%q,"source":"test",
		"payload":{"customer":%q,"tokens":%d},"limits":{"wallet":0},"holder":"test"}`, march, reserved, allowance+topUp))
	for customer, status := range map[string]int{"stranger": http.StatusPaymentRequired, reserved: http.StatusTooManyRequests} {
		q := question{customer: customer, key: "r", words: 1}
		_, err := q.attempt(t, s.url)
		require.NoError(t, err)
		require.Equal(t, status, q.status)
	}

	// uvicorn doesn't wait for the settlement of a customer who has hung up.
	f.set(when(isPublish, delay(500*time.Millisecond)))
	var asked atomic.Int64
	var signalErr error
	var asking sync.WaitGroup
	for i := range threads {
		asking.Go(func() {
			for err := error(nil); err == nil; {
				number := asked.Add(1)
				if number == 5*threads {
					signalErr = s.Process.Signal(syscall.SIGTERM)
				}
				q := question{customer: text("c%d", i), key: text("r%d", number), word: "word", words: maxTokens, hangsUp: true}
				_, err = q.attempt(t, s.url)
			}
		})
	}
	asking.Wait()
	require.NoError(t, signalErr)
	_ = s.Wait() // The status depends on the version of uvicorn.
	var begun, stored []string
	for _, step := range s.steps(t) {
		if step.Settled != nil {
			begun = append(begun, step.Key)
		}
	}
	for _, record := range n.events(t, "usage") {
		stored = append(stored, record.EventID)
	}
	t.Logf("%d settlements begun, %d stored", len(begun), len(stored))
	require.NotEmpty(t, begun)
	require.ElementsMatch(t, begun, stored)
}

func TestTheExampleLimitsEachMinute(t *testing.T) {
	t.Parallel()
	python := program(t, "python")
	skipUnless(t, canImport(t, python, "fastapi"))
	n := ownNodes(t, cluster.Options{Nodes: 1})
	t.Log(run(t, "", environment(n.targets()), python, "testdata/usage_test.py", "-v"))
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
			var usage struct{ Used, Held, Balance json.Number }
			require.NoError(c, json.NewDecoder(response.Body).Decode(&usage))
			require.EqualValues(c, "0", usage.Held)
			used[customer] = decode[int](c, []byte(usage.Used))
			require.EqualValues(c, text("%d", allowance+topUp-used[customer]), usage.Balance)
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
