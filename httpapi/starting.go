package httpapi

import (
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"github.com/oncelog/oncelog/httpapi/internal/conns"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// startingConnections is enough for health checks, and leaves the node the files that it needs to start.
const startingConnections = 64

// Anyone can get errStarting, so it gives no details.
var errStarting = notNow(http.StatusServiceUnavailable, wire.CodeNotReady,
	"the node is starting; its output shows the progress")

// ServeStarting stands in for the API of a node that has no log yet. It responds to /livez and /healthz with
// 200, and tells all other clients to retry. config is the node's [Access.TLS]. stop closes l and all connections.
func ServeStarting(l net.Listener, config *tls.Config) (stop func()) {
	defaults := Config{}.withDefaults()
	open := conns.NewSet(startingConnections)
	server := &http.Server{
		Handler:        http.HandlerFunc(respondStarting),
		ReadTimeout:    defaults.StallTimeout,
		WriteTimeout:   defaults.StallTimeout,
		MaxHeaderBytes: defaults.MaxHeaderBytes,
		ConnContext:    open.Add,
		ConnState:      open.SetState,
		ErrorLog:       slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug),
	}
	// A request on a connection that stop has just closed would have an unknown outcome.
	server.SetKeepAlivesEnabled(false)
	var serving sync.WaitGroup
	serving.Go(func() { _ = open.Serve(server, l, config) })
	return func() {
		open.Close()
		_ = server.Close()
		serving.Wait()
	}
}

func respondStarting(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/livez" || r.URL.Path == "/healthz" {
		w.Header()["Content-Type"] = jsonType
		_, _ = w.Write(okAnswer)
		return
	}
	w.Header()["Content-Type"] = problemType
	w.Header().Set("Retry-After", retryAfter(errStarting))
	w.WriteHeader(errStarting.Status)
	_, _ = w.Write(wire.AppendProblem(nil, errStarting))
}
