//go:build long

package packages

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// attempts returns the requests whose method and path begin with a text.
func (f *front) attempts(line string) []attempt {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(f.seen), func(a attempt) bool { return !strings.HasPrefix(a.line, line) })
}

// drop closes the connection before the node gets the request.
func drop(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) }

// lose closes the connection after the node has responded.
func lose(_ http.ResponseWriter, r *http.Request, node http.Handler) {
	node.ServeHTTP(httptest.NewRecorder(), r)
	panic(http.ErrAbortHandler)
}

// cut closes the connection in the middle of the response.
func cut(w http.ResponseWriter, r *http.Request, node http.Handler) {
	whole := httptest.NewRecorder()
	node.ServeHTTP(whole, r)
	w.Header()["Link"] = whole.Header()["Link"]
	_, _ = w.Write(whole.Body.Bytes()[:whole.Body.Len()/2])
	_ = http.NewResponseController(w).Flush()
	panic(http.ErrAbortHandler)
}

// freeze never responds.
func freeze(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
	<-r.Context().Done()
	panic(http.ErrAbortHandler)
}

// trickle never ends its response, and is never silent for long.
func trickle(w http.ResponseWriter, r *http.Request, _ http.Handler) {
	for ; r.Context().Err() == nil; time.Sleep(50 * time.Millisecond) {
		_, _ = io.WriteString(w, " ")
		_ = http.NewResponseController(w).Flush()
	}
}

func delay(d time.Duration) fault {
	return func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		select {
		case <-time.After(d):
			node.ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	}
}

// noRowsAfter responds to a request for totals on its own, so a slow node can't add to the delay.
func noRowsAfter(d time.Duration) fault {
	noRows := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"rows":[],"warnings":[]}`)
	})
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) { delay(d)(w, r, noRows) }
}

func respond(status int, body string) fault {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		if status == http.StatusTooManyRequests {
			w.Header().Set("Retry-After", "1")
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}

// inTurn applies one fault after the other, and the last one to all further requests.
func inTurn(faults ...fault) fault {
	var count atomic.Int64
	return func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		faults[min(int(count.Add(1)), len(faults))-1](w, r, node)
	}
}

// oneNode applies a fault to all requests for the node that gets the next one.
func oneNode(f fault) fault {
	var proxy atomic.Value
	return when(func(r *http.Request) bool {
		proxy.CompareAndSwap(nil, r.Host)
		return proxy.Load() == r.Host
	}, f)
}

func isPublish(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/publish") }
