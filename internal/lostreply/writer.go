package lostreply

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/oncelog/oncelog/httpapi/wire"
)

// replyWriter drops the rest of a response once its request has taken a loss.
type replyWriter struct {
	http.ResponseWriter
	takeLoss func() bool
	// isLive is set if the sender may wait for results before it ends its body. Any other response is held back until
	// its end, because a later line may take the loss, and our clients would retry a response that has begun.
	isLive bool
	status int
	held   bytes.Buffer
	// hasBegun is set once the client may have the status.
	hasBegun, hasTakenLoss bool
}

var errLost = errors.New("the test has asked to lose this reply")

// serve lets api write the reply. A handler aborts after errLost, but only breakOff knows how to end that request.
func (w *replyWriter) serve(api http.Handler, r *http.Request) {
	defer func() {
		if !w.hasTakenLoss {
			return
		}
		reason := recover()
		if err, _ := reason.(error); reason != nil && !errors.Is(err, http.ErrAbortHandler) {
			panic(reason)
		}
	}()
	api.ServeHTTP(w, r)
}

func (w *replyWriter) isLost() bool {
	if !w.hasTakenLoss && w.status < http.StatusBadRequest {
		w.hasTakenLoss = w.takeLoss()
	}
	return w.hasTakenLoss
}

func (w *replyWriter) WriteHeader(status int) {
	if status < http.StatusOK {
		w.ResponseWriter.WriteHeader(status)
		return
	}
	w.status = status
}

func (w *replyWriter) Write(p []byte) (int, error) { return w.held.Write(p) }

func (w *replyWriter) FlushError() error {
	if !w.isLive {
		return nil
	}
	if w.isLost() {
		return errLost // Otherwise, the handler would wait for more lines, while their sender waits for this result.
	}
	if err := w.sendHeld(); err != nil {
		return err
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}

func (w *replyWriter) sendHeld() error {
	if !w.hasBegun {
		w.hasBegun = true
		w.ResponseWriter.WriteHeader(w.status)
	}
	_, err := w.held.WriteTo(w.ResponseWriter)
	return err
}

func (w *replyWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// breakOff ends the request in a way that its client's library doesn't hide from the service under test.
func (w *replyWriter) breakOff(r *http.Request, rules Rules) {
	switch agent := r.UserAgent(); {
	case w.hasBegun:
		panic(http.ErrAbortHandler)
	case strings.HasPrefix(agent, rules.AgentPrefix):
		reportLoss(w.ResponseWriter)
	case strings.HasPrefix(agent, "Java/"):
		breakWithinStatusLine(w.ResponseWriter)
	default:
		panic(http.ErrAbortHandler)
	}
}

// reportLoss sends a status that our clients don't retry. They would retry after a broken connection.
func reportLoss(w http.ResponseWriter) {
	p := wire.Problem{
		Status: http.StatusFailedDependency, Code: wire.CodeOutcomeUnknown, Outcome: wire.OutcomeUnknown,
		Detail: errLost.Error(),
	}
	clear(w.Header())
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(p.Status)
	_, _ = w.Write(wire.AppendProblem(nil, &p))
}

// breakWithinStatusLine is for Java's HttpURLConnection, which silently repeats a POST whose response hasn't begun.
// The code is left out, because Java would accept even half a response with a code.
func breakWithinStatusLine(w http.ResponseWriter) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	_, _ = io.WriteString(conn, "HTTP/1.1 ")
	_ = conn.Close()
}
