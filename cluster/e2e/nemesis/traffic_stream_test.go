package nemesis

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/sleep"
)

// linePause is the longest pause between two lines of a stream.
const linePause = 20 * time.Millisecond

// stream sends events as one stream of lines. Each event is an operation that starts with its line
// and ends with its response. If a line gets no response, its outcome is unknown. Lines that
// weren't sent aren't recorded.
func (a *asker) stream(ctx context.Context, n *cluster.Node, size int) {
	ops, events := a.compose(n, size, 0, 1)
	// Two goroutines must not use the random source at the same time.
	pauses := make([]time.Duration, size)
	for i := range pauses {
		pauses[i] = rig.Between(a.random, 0, linePause)
	}
	body, lines := io.Pipe()
	var calls []time.Duration
	var saying sync.WaitGroup
	saying.Go(func() { calls = a.say(ctx, lines, events, pauses) })
	answered := a.hear(ctx, n, body, ops)
	_ = body.Close()
	saying.Wait()
	end := a.Now()
	for i := range calls {
		ops[i].Call = calls[i]
		if i >= answered {
			ops[i].Outcome, ops[i].Back = history.Unknown, end
		}
	}
	a.Add(ops[:len(calls)]...)
}

// say writes the lines until the node stops reading, and returns when it wrote each line.
func (a *asker) say(ctx context.Context, lines *io.PipeWriter, events []oncelog.Event, pauses []time.Duration) (calls []time.Duration) {
	for i := range events {
		text, err := wire.AppendEvent(nil, &events[i])
		if err != nil {
			a.fault(err)
			break
		}
		calls = append(calls, a.Now())
		if _, err := lines.Write(append(text, '\n')); err != nil {
			break
		}
		sleep.For(ctx, pauses[i])
	}
	_ = lines.Close()
	return calls
}

// hear sends the request, reads the responses to the lines, and returns their number.
func (a *asker) hear(ctx context.Context, n *cluster.Node, body io.Reader, ops []history.Operation) (answered int) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, n.URL()+"/publish/batch", body)
	if err != nil {
		a.fault(err)
		return 0
	}
	r.Header.Set("Content-Type", "application/x-ndjson")
	answer, err := a.lines.Do(r)
	if err != nil {
		return 0
	}
	defer func() { _ = answer.Body.Close() }()
	switch answer.StatusCode {
	case http.StatusOK:
	case http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusInsufficientStorage:
		return 0
	default:
		a.fault(fmt.Errorf("an answer to a stream: %s", answer.Status))
		return 0
	}
	var d wire.Decoder
	for texts := bufio.NewReader(answer.Body); answered < len(ops); answered++ {
		// An incomplete line means that the node has ended.
		text, err := texts.ReadBytes('\n')
		if err != nil || bytes.Contains(text, []byte(`"status":"error"`)) {
			break
		}
		receipt, err := d.Receipt(text)
		if err != nil || receipt.Key != ops[answered].Key {
			a.fault(fmt.Errorf("the response to line %d of a stream, %v: %q, %w", answered+1, ops[answered].Key, text, err))
			break
		}
		ops[answered].Back = a.Now()
		a.acknowledge(&ops[answered], receipt)
	}
	return answered
}
