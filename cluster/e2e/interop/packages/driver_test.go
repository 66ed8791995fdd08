//go:build long

package packages

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// driver is a process that makes calls with one of the clients. It reads a request per line, works
// on all requests at the same time, and writes a response per line. Names are Python's.
type driver struct {
	name, language string
	args           []string

	once sync.Once
	err  error
	// mu guards the fields below.
	mu      sync.Mutex
	in      *json.Encoder
	waiting []chan response
}

var drivers = []*driver{
	{name: "Client", language: "python", args: []string{"testdata/driver.py", "Client"}},
	{name: "AsyncClient", language: "python", args: []string{"testdata/driver.py", "AsyncClient"}},
	{name: "TypeScript", language: "node", args: []string{"testdata/driver.mjs"}},
}

type request struct {
	ID int `json:"id"`
	// Object is a client, a hold, a reader or a worker from an earlier response, or 0 for the driver.
	Object  int    `json:"object"`
	Call    string `json:"call"`
	Args    []any  `json:"args"`
	Options with   `json:"options"`
}

type response struct {
	ID int
	// Error is the name of the package's error, "other", or "" after a success.
	Error, Message string
	// Result is what the call has returned, or the error's fields.
	Result json.RawMessage
}

// with has the options of a call.
type with map[string]any

// exact is a number that the driver passes as a Decimal in Python. In TypeScript, an integer becomes a bigint.
func exact(number string) obj { return obj{"$number": number} }

// moment is a time that the driver passes as a datetime or a Date.
func moment(rfc3339 string) obj { return obj{"$time": rfc3339} }

func (d *driver) start(program string) error {
	cmd := exec.CommandContext(context.Background(), program, d.args...)
	cmd.Env, cmd.Stderr = environment(), os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	d.in = json.NewEncoder(in)
	closeAtExit(func() {
		_ = in.Close()
		_ = cmd.Wait()
	})
	go func() {
		for responses := json.NewDecoder(out); ; {
			var r response
			if responses.Decode(&r) != nil {
				return
			}
			d.mu.Lock()
			d.waiting[r.ID] <- r
			d.mu.Unlock()
		}
	}()
	return nil
}

// object is something in a driver that has methods.
type object struct {
	t      testing.TB
	driver *driver
	id     int
}

// begin starts a call, and returns a function that waits for its outcome. A last argument of type
// [with] has the options.
func (o object) begin(method string, args ...any) func() outcome {
	o.t.Helper()
	r := request{Object: o.id, Call: method, Args: append([]any{}, args...), Options: with{}}
	if last := len(args) - 1; last >= 0 {
		if options, ok := args[last].(with); ok {
			r.Args, r.Options = r.Args[:last], options
		}
	}
	responded, begun := make(chan response, 1), time.Now()
	o.driver.mu.Lock()
	r.ID, o.driver.waiting = len(o.driver.waiting), append(o.driver.waiting, responded)
	o.driver.mu.Unlock()
	require.NoError(o.t, o.driver.send(r))
	return func() outcome {
		o.t.Helper()
		select {
		case r := <-responded:
			return outcome{o, r, time.Since(begun)}
		case <-time.After(patience):
			require.FailNow(o.t, "the call doesn't return", method)
			return outcome{}
		}
	}
}

// sending isn't a driver's mu, which the reader of its responses needs while a request is written.
var sending sync.Mutex

func (d *driver) send(r request) error {
	sending.Lock()
	defer sending.Unlock()
	return d.in.Encode(r)
}

func (o object) call(method string, args ...any) outcome {
	o.t.Helper()
	return o.begin(method, args...)()
}

// outcome is how a call has ended.
type outcome struct {
	of object
	response
	took time.Duration
}

func (o outcome) ok() outcome {
	o.of.t.Helper()
	require.Empty(o.of.t, o.Error, o.Message)
	return o
}

// returns requires a result that has everything in want, which is JSON.
func (o outcome) returns(want string) outcome {
	o.of.t.Helper()
	return o.ok().has(want)
}

// stores requires the receipt of a stored event. If a busy node has made the client retry, that's a duplicate.
func (o outcome) stores() outcome {
	o.of.t.Helper()
	require.Regexp(o.of.t, `"status": ?"(stored|duplicate)"`, string(o.ok().Result))
	return o
}

// fails requires an error of the package whose message contains a text.
func (o outcome) fails(kind, message string) outcome {
	o.of.t.Helper()
	require.Equal(o.of.t, kind, o.Error, "%s %s", o.Message, o.Result)
	require.Contains(o.of.t, o.Message, message)
	return o
}

// has requires that the result or the error has everything in want, which is JSON.
func (o outcome) has(want string) outcome {
	o.of.t.Helper()
	wanted := decode[any](o.of.t, []byte(want))
	require.Equal(o.of.t, wanted, only(decode[any](o.of.t, o.Result), wanted), "%.2000s", o.Result)
	return o
}

// object returns the client, hold, reader or worker that the call has returned.
func (o outcome) object() object {
	o.of.t.Helper()
	return object{o.of.t, o.of.driver, decode[struct{ Object int }](o.of.t, o.ok().Result).Object}
}

func decode[T any](t require.TestingT, text []byte) (value T) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	require.NoError(t, d.Decode(&value), "%.2000s", text)
	return value
}

// only returns got without the fields that want doesn't mention.
func only(got, want any) any {
	switch got := got.(type) {
	case obj:
		wanted, _ := want.(obj)
		kept := obj{}
		for name := range wanted {
			kept[name] = only(got[name], wanted[name])
		}
		return kept
	case []any:
		wanted, _ := want.([]any)
		for i := range min(len(got), len(wanted)) {
			got[i] = only(got[i], wanted[i])
		}
	}
	return got
}

// scene is one scenario with one of the clients.
type scene struct {
	*testing.T
	driver object
	nodes  nodes
	// name is unique, for the scene's topics, keys, customers and consumers.
	name string
	// front has the proxies between the clients and the shared nodes, and log is a client that uses them.
	front *front
	log   object
}

var scenes atomic.Int64

// root starts the driver unless it's running, and returns the object that creates clients.
func (d *driver) root(t testing.TB) object {
	t.Helper()
	path := program(t, d.language)
	d.once.Do(func() { d.err = d.start(path) })
	require.NoError(t, d.err)
	return object{t: t, driver: d}
}

func newScene(t *testing.T, d *driver, n nodes) *scene {
	t.Helper()
	return &scene{T: t, driver: d.root(t), nodes: n, name: text("s%d", scenes.Add(1))}
}

// each runs a scenario with each client, on the shared cluster.
func each(t *testing.T, scenario func(*scene)) {
	t.Helper()
	t.Parallel()
	for _, d := range drivers {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			program(t, d.language)
			s := newScene(t, d, sharedNodes(t))
			defer s.removeMeter()
			s.front = newFront(t, s.nodes.Targets())
			s.setHedging(false)
			defer s.setHedging(true) // Another test's server may get a proxy's port.
			s.log = s.client(patience / 2)
			scenario(s)
		})
	}
}

// removeMeter removes the meter with the scene's name, if there is one. All scenes together create more meters than
// the shared cluster has room for.
func (s *scene) removeMeter() {
	if err := s.nodes.log.RemoveMeter(s.Context(), s.name); !errors.Is(err, oncelog.ErrNotFound) {
		require.NoError(s, err)
	}
}

// setHedging decides whether the scene's clients send a slow request to another node too. That's off
// unless a scenario asks for it. On a busy machine, any request can be slow, and its extra attempts
// would open connections, and use up faults that are meant for the next call.
func (s *scene) setHedging(on bool) {
	s.Helper()
	s.driver.call("set_hedging", s.front.targets, on).ok()
}

// client returns another client that uses the proxies.
func (s *scene) client(timeout time.Duration) object {
	s.Helper()
	return s.driver.call("client", obj{}, with{"targets": s.front.targets, "timeout": timeout.Seconds()}).object()
}

// await polls a condition.
func (s *scene) await(what string, condition func() bool) {
	s.Helper()
	testenv.Eventually(s.T, condition, patience, 20*time.Millisecond, what)
}
