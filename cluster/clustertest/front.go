package clustertest

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/httpapi/wire"
)

// front stands between the clients and the API of all nodes.
type front struct {
	// readOnly is set when the test has ended.
	readOnly atomic.Bool

	// mu guards toLose, the number of replies that are still to be lost.
	mu     sync.Mutex
	toLose int
}

func (f *front) wrap(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case f.readOnly.Load() && r.Method != http.MethodGet:
			writeProblem(w, wire.Problem{
				Status: http.StatusServiceUnavailable, Code: wire.CodeClosed, Outcome: wire.OutcomeNotApplied,
				Detail: "the test has ended",
			})
		case f.losesReply() && publishes(r):
			f.serveWithoutReply(api, w, r)
		default:
			api.ServeHTTP(w, r)
		}
	})
}

func publishes(r *http.Request) bool {
	return r.Method == http.MethodPost &&
		(strings.HasPrefix(r.URL.Path, "/publish") || strings.HasPrefix(r.URL.Path, "/inbox/"))
}

func (f *front) serveWithoutReply(api http.Handler, w http.ResponseWriter, r *http.Request) {
	reply := httptest.NewRecorder()
	api.ServeHTTP(reply, r)
	// A request that failed doesn't count. And while this one ran, another may have lost its reply.
	isLost := false
	if reply.Code < http.StatusMultipleChoices {
		isLost = f.takeLoss()
	}
	if !isLost {
		maps.Copy(w.Header(), reply.Header())
		w.WriteHeader(reply.Code)
		_, _ = reply.Body.WriteTo(w)
		return
	}
	if r.UserAgent() != "oncelog-client" {
		panic(http.ErrAbortHandler)
	}
	// After a broken connection, the Go client would retry, and the service under test would notice
	// nothing. It doesn't retry after this status.
	writeProblem(w, wire.Problem{
		Status: http.StatusFailedDependency, Code: wire.CodeOutcomeUnknown, Outcome: wire.OutcomeUnknown,
		Detail: "clustertest has lost the reply",
	})
}

func writeProblem(w http.ResponseWriter, p wire.Problem) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(p.Status)
	_, _ = w.Write(wire.AppendProblem(nil, &p))
}

func (f *front) loseReply() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.toLose++
}

func (f *front) losesReply() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.toLose > 0
}

// takeLoss reports whether the caller must lose its reply.
func (f *front) takeLoss() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.toLose == 0 {
		return false
	}
	f.toLose--
	return true
}
