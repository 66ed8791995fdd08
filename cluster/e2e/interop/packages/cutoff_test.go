package packages

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
)

// cutter is the worst proxy: it ends a response early, and gives it a Content-Length that fits. It asks the
// node only once for each URL, so a repeated call has the same result, and is cheap.
type cutter struct {
	// mu guards the fields below.
	mu        sync.Mutex
	responses map[string]*httptest.ResponseRecorder
	// first is the body of the first response.
	first []byte
	// end is where the next response ends if cuts is set.
	end  int
	cuts bool
}

func newCutter(f *front) *cutter {
	c := &cutter{responses: map[string]*httptest.ResponseRecorder{}}
	f.set(c.handle)
	return c
}

func (c *cutter) handle(w http.ResponseWriter, r *http.Request, node http.Handler) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := r.Method + " " + r.URL.String()
	if c.responses[key] == nil {
		c.responses[key] = httptest.NewRecorder()
		node.ServeHTTP(c.responses[key], r)
	}
	whole := c.responses[key]
	body := whole.Body.Bytes()
	if c.first == nil {
		c.first = body
	}
	// Checks of a node and releases of holds happen in the background, and must not use up the cut.
	if c.cuts && bytes.Equal(body, c.first) {
		body, c.cuts = body[:c.end], false
	}
	maps.Copy(w.Header(), whole.Header())
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(whole.Code)
	_, _ = w.Write(body)
}

// each prepares one cut of the first response after the other: at every step bytes, and wherever a value or a
// line ends. With ONCELOG_CUTS=all, it cuts at every byte.
func (c *cutter) each(t *testing.T, step int) iter.Seq[int] {
	return func(yield func(int) bool) {
		c.mu.Lock()
		body := c.first
		c.mu.Unlock()
		require.NotEmpty(t, body)
		isText := body[0] == '{' || body[0] == '[' || bytes.HasSuffix(body, []byte("\n\n"))
		for end := range body {
			isBoundary := end == 0 || end == len(body)-1 || isText && bytes.ContainsAny(body[end-1:end], "}]\n")
			if !isBoundary && end%step != 0 && os.Getenv("ONCELOG_CUTS") != "all" {
				continue
			}
			c.mu.Lock()
			c.end, c.cuts = end, true
			c.mu.Unlock()
			if !yield(end) {
				return
			}
			c.mu.Lock()
			wasCut := !c.cuts
			c.mu.Unlock()
			require.True(t, wasCut)
		}
	}
}

// fillBalance creates a balance with the given name, in which acme has used all its credit in three events.
func fillBalance(t *testing.T, n nodes, name string) {
	t.Helper()
	balance := oncelog.Meter{Name: name, Topics: []string{name}, Sum: "tokens", By: []string{"customer"}, Grants: name + ".grant"}
	require.NoError(t, n.createMeter(t.Context(), balance))
	grant, err := oncelog.NewEvent(balance.Grants, obj{"customer": "acme", "tokens": 3, "expires": "never"})
	require.NoError(t, err)
	events := []oncelog.Event{grant}
	for range 3 {
		events = append(events, usageOf(t, name))
	}
	_, err = n.log.PublishBatch(t.Context(), events)
	require.NoError(t, err)
}

func usageOf(t *testing.T, topic string) oncelog.Event {
	t.Helper()
	e, err := oncelog.NewEvent(topic, obj{"customer": "acme", "tokens": 1, "items": []obj{{"id": "}]"}}})
	require.NoError(t, err)
	return e
}

// halve ends a response cleanly in its middle.
func halve(w http.ResponseWriter, r *http.Request, node http.Handler) {
	whole := httptest.NewRecorder()
	node.ServeHTTP(whole, r)
	w.Header()["Content-Type"] = whole.Header()["Content-Type"]
	_, _ = w.Write(whole.Body.Bytes()[:whole.Body.Len()/2])
}

// halveFirstClaim applies halve to the next claim.
func halveFirstClaim() fault {
	return when(func(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/claim") }, first(1, halve))
}

func TestAResponseThatEndsEarlyDoesNotFoolTheGoClient(t *testing.T) {
	t.Parallel()
	requireGoClientIsNotFooled(t, ownNodes(t, cluster.Options{Nodes: 1}), 10)
}

func collect[T any](all iter.Seq2[T, error]) (values []T, err error) {
	for value, err := range all {
		if err != nil {
			return values, err
		}
		values = append(values, value)
	}
	return values, nil
}

// goCalls returns a call for each kind of response, for nodes that have the balance "wallet".
func goCalls(t *testing.T) map[string]func(context.Context, *client.Client) (any, error) {
	t.Helper()
	type log = *client.Client
	const stale = oncelog.Stale
	wallet, acme := oncelog.Query{Topics: []string{"wallet"}}, []string{"customer=acme"}
	single, batch := usageOf(t, "other"), []oncelog.Event{usageOf(t, "other"), usageOf(t, "other")}
	over := usageOf(t, "wallet")
	over.Limits = oncelog.Limits{"wallet": "0"}
	events := func(q oncelog.Query) func(context.Context, log) (any, error) {
		return func(ctx context.Context, c log) (any, error) { return collect(c.Events(ctx, q, stale)) }
	}
	return map[string]func(context.Context, log) (any, error){
		"events":          events(wallet),
		"a filtered page": events(oncelog.Query{Topics: wallet.Topics, Where: acme, Limit: 2, Order: oncelog.ByTimeDescending}),
		"an event":        func(ctx context.Context, c log) (any, error) { return c.Event(ctx, 1) },
		"a live stream": func(ctx context.Context, c log) (any, error) {
			return collect(c.Follow(ctx, oncelog.Query{Topics: wallet.Topics, Before: 5}))
		},
		"totals": func(ctx context.Context, c log) (any, error) {
			return c.Aggregate(ctx, oncelog.Aggregation{Query: wallet, By: []string{"customer"}}, stale)
		},
		"a meter": func(ctx context.Context, c log) (any, error) {
			return c.MeterTotals(ctx, "wallet", oncelog.MeterQuery{}, stale)
		},
		"a statement": func(ctx context.Context, c log) (any, error) {
			return c.MeterStatement(ctx, "wallet", oncelog.StatementQuery{Month: "this-month"}, stale)
		},
		"a history": func(ctx context.Context, c log) (any, error) {
			return c.MeterHistory(ctx, "wallet", oncelog.HistoryQuery{Where: acme}, stale)
		},
		"topics":    func(ctx context.Context, c log) (any, error) { return c.Topics(ctx) },
		"a receipt": func(ctx context.Context, c log) (any, error) { return c.Publish(ctx, single) },
		"receipts":  func(ctx context.Context, c log) (any, error) { return c.PublishBatch(ctx, batch) },
		"a refusal": func(ctx context.Context, c log) (any, error) {
			receipt, err := c.Publish(ctx, over)
			if errors.Is(err, oncelog.ErrOverLimit) {
				return receipt, nil
			}
			return receipt, err
		},
	}
}

// requireGoClientIsNotFooled cuts each kind of response at every step bytes.
func requireGoClientIsNotFooled(t *testing.T, n nodes, step int) {
	t.Helper()
	fillBalance(t, n, "wallet")
	// With three targets, the client retries without much of a pause.
	through := func(t *testing.T) (*front, *client.Client) {
		t.Helper()
		f := newFront(t, []string{n.Targets()[0], n.Targets()[0], n.Targets()[0]})
		c, err := client.New(f.targets, client.WithTimeout(patience))
		require.NoError(t, err)
		t.Cleanup(c.Close)
		return f, c
	}
	for name, call := range goCalls(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, c := through(t)
			proxy := newCutter(f)
			want, err := call(t.Context(), c)
			require.NoError(t, err)
			require.NotEmpty(t, want)
			for end := range proxy.each(t, step) {
				got, err := call(t.Context(), c)
				require.NoError(t, err, "cut after %d bytes", end)
				require.Equal(t, want, got, "cut after %d bytes", end)
			}
		})
	}
	t.Run("a backup", func(t *testing.T) {
		t.Parallel()
		f, c := through(t)
		proxy := newCutter(f)
		download := func() (content []byte, size int64, err error) {
			backup, size, err := c.Backup(t.Context(), oncelog.Stale)
			require.NoError(t, err)
			content, err = io.ReadAll(backup)
			return content, size, errors.Join(err, backup.Close())
		}
		want, size, err := download()
		require.NoError(t, err)
		require.Len(t, want, int(size))
		for end := range proxy.each(t, 10*step) {
			// No other node can continue a backup, so the client only retries until it has returned.
			if got, _, err := download(); err == nil {
				require.Len(t, got, len(want), "cut after %d bytes", end)
			} else {
				require.ErrorIs(t, err, io.ErrUnexpectedEOF)
			}
		}
	})
	t.Run("a claim", func(t *testing.T) {
		t.Parallel()
		f, c := through(t)
		f.set(halveFirstClaim())
		consumer, err := c.Consumer(t.Context(), "billing", oncelog.ConsumerSettings{Topics: []string{"wallet"}})
		require.NoError(t, err)
		for claim, err := range consumer.Claims(t.Context(), 10) {
			require.NoError(t, err)
			require.Len(t, claim.Events, 3)
			break
		}
	})
}
