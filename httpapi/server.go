package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
	"github.com/oncelog/oncelog/httpapi/internal/pipes"
	"github.com/oncelog/oncelog/httpapi/internal/rejection"
	"github.com/oncelog/oncelog/httpapi/internal/spool"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/loglimit"
	"github.com/oncelog/oncelog/internal/lostreply"
	"github.com/oncelog/oncelog/internal/sleep"
)

// Server serves a [Log] over HTTP.
type Server struct {
	cfg  Config
	http *http.Server
	mux  http.ServeMux
	// endpoints has the table of routes by their paths.
	endpoints map[string]*endpoint
	// log and meters are limited to the grant of each request. Handlers must not use cfg.Log or cfg.Meters.
	log    grantedLog
	meters grantedMeters
	// memory limits all request bodies, and windows the part of it that zstd decoders use.
	memory, windows *semaphore.Weighted
	// smallBodies is a reserve for small requests with events, in case large uploads have used up memory.
	smallBodies *semaphore.Weighted
	// pages limits the memory for pages that wait for their clients to read them.
	pages *semaphore.Weighted
	// spool limits the files and the memory for the results of lines that wait for their clients.
	spool *spool.Space
	// inboxes has the inboxes for webhooks by name. webhooks limits the bodies of webhooks that
	// wait for the Log. This budget is separate, because anyone can send requests to an inbox.
	inboxes               map[string]*Inbox
	webhooks              *semaphore.Weighted
	conns                 *conns.Set
	requests, slowQueries *prometheus.CounterVec
	// local has the connections of DialLocal, whose first call starts to serve them.
	local      *pipes.Listener
	serveLocal sync.Once
	// rejections limits the lines that recordRejected logs. droppedRequests has a *loglimit.Limiter
	// for each status that warnOfDrop logs.
	rejections      loglimit.Limiter
	droppedRequests sync.Map
	// watchers limits the streams of GET /cluster, and backups the backups that are sent at the
	// same time. waitingReaders limits the live streams of events together with the requests that
	// wait for an event, to half of the connections.
	watchers, backups, waitingReaders seats
	// origins and names are used by guard.
	origins http.CrossOriginProtection
	names   []string
	// insecure counts the requests that only Access.Insecure allows.
	insecure loglimit.Limiter
	denials  denials
	losses   lostreply.Losses
	// scratch holds *scratch, which a request uses until its response is sent. requestBuffers holds
	// *requestBuffer, which a request uses only until it is decoded.
	scratch, requestBuffers sync.Pool

	// draining is set when the node begins to stop. Each response then ends its connection.
	draining atomic.Bool
	// stopping is canceled when Drain has moved the clients, or when Shutdown begins. Streams then
	// respond to the lines that they have received, and end.
	stopping context.Context
	stop     context.CancelFunc
	// aborted ends when Shutdown runs out of time.
	aborted context.Context
	abort   context.CancelFunc
	// closed is set when Shutdown returns.
	closed atomic.Bool
}

// New returns a server. Call Serve to accept connections.
func New(cfg Config) (*Server, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	s := &Server{
		cfg: cfg, log: grantedLog{cfg.Log}, meters: grantedMeters{cfg.Meters},
		memory: semaphore.NewWeighted(cfg.MaxBufferedBytes), windows: semaphore.NewWeighted(cfg.MaxBufferedBytes / 2),
		smallBodies: semaphore.NewWeighted(cfg.MaxBufferedBytes / 64),
		webhooks:    semaphore.NewWeighted(cfg.MaxBufferedBytes / 4),
		pages:       semaphore.NewWeighted(cfg.MaxBufferedBytes / 4), inboxes: make(map[string]*Inbox),
		conns: conns.NewSet(cfg.MaxConnections), requests: newRequestCounter(), local: pipes.Listen(),
		slowQueries: newSlowQueryCounter(),
		spool: spool.NewSpace(spool.Limits{
			Dir: cfg.TempDir, FreeBytes: cfg.TempSpace, Files: int64(max(cfg.MaxConnections/8, 1)), FileBytes: maxSpoolBytes,
			// This can't be a part of memory, because many uploads use all of that to read ahead.
			MemoryBytes: cfg.MaxBufferedBytes / 2,
		}),
		backups: make(seats, 1), watchers: make(seats, maxWatchers),
		waitingReaders: make(seats, max(cfg.MaxConnections/2, 1)),
	}
	for i := range cfg.Inboxes {
		s.inboxes[cfg.Inboxes[i].Name] = &cfg.Inboxes[i]
	}
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.aborted, s.abort = context.WithCancel(context.Background())
	s.scratch.New = func() any { return new(scratch) }
	s.requestBuffers.New = func() any { return new(requestBuffer) }
	s.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { s.serveRoute(w, r, nil) })
	serve := s.serveRoute
	if cfg.MayLoseReplies {
		serve = s.serveOrLose
	}
	s.endpoints = endpointsOf(s.routes())
	for path, e := range s.endpoints {
		pattern := path
		if pattern == "/" {
			pattern = "/{$}" // else it would match all paths
		}
		s.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { serve(w, r, e) })
		// Prometheus can't tell how much a metric has grown if it didn't exist before.
		s.requests.WithLabelValues(path, "200")
		s.requests.WithLabelValues(path, "401")
	}
	for _, name := range append([]string{"localhost", cfg.Addr}, cfg.Names...) {
		s.names = append(s.names, hostOf(name))
	}
	// ReadTimeout and WriteTimeout are not set, because they would end long streams. Instead, each
	// body and each response extends its own deadline while it makes progress.
	s.http = &http.Server{
		Handler:           cfg.Middleware(http.HandlerFunc(s.serveHTTP)),
		ReadHeaderTimeout: cfg.StallTimeout,
		IdleTimeout:       cfg.IdleTimeout,
		MaxHeaderBytes:    cfg.MaxHeaderBytes,
		ConnContext:       s.conns.Add,
		ConnState:         s.conns.SetState,
		ErrorLog:          slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug),
	}
	return s, nil
}

// Handler returns the API as a handler for another HTTP server.
func (s *Server) Handler() http.Handler { return s.http.Handler }

// Serve accepts connections on l until Shutdown, or until Drain has moved all clients, and closes l.
// You can call it for several listeners, which share the limit of connections.
func (s *Server) Serve(l net.Listener) error {
	err := s.conns.Serve(s.http, l, s.cfg.Access.TLS)
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, net.ErrClosed) && s.draining.Load() {
		return nil
	}
	return err
}

// Drain moves all clients to other nodes, so that the caller can then shut down the server without
// causing errors. GET /readyz fails, and each response ends its connection. After
// [Config.ShutdownDelay], Drain waits until all clients know, but at most for 2.3 s. The server
// then refuses new connections, ends the streams, and finishes the requests in progress.
//
// Clients of package client retry, so they need none of this. If there were no other clients
// recently, Drain returns right after the delay. It also returns when ctx ends.
func (s *Server) Drain(ctx context.Context) {
	s.draining.Store(true)
	// A load balancer may have no connection right now, so this wait doesn't depend on clients.
	sleep.For(ctx, s.cfg.ShutdownDelay)
	s.conns.Drain(ctx, s.stop)
}

// Shutdown stops listening, ends the streams of lines after the lines received so far, and waits
// for the other requests. If ctx ends first, it closes their connections and returns the context's
// error.
func (s *Server) Shutdown(ctx context.Context) error {
	defer s.closed.Store(true)
	s.stop()
	s.conns.Close()
	err := s.http.Shutdown(ctx)
	_ = s.local.Close() // in case Serve never got this listener
	if err != nil {
		s.abort()
		s.conns.CancelAll()
		err = errors.Join(err, s.http.Close())
	}
	return err
}

// seats limits how many requests do something at the same time.
type seats chan struct{}

// enter returns false if all seats are taken. After true, the request must call leave when it is done.
func (s seats) enter() bool {
	select {
	case s <- struct{}{}:
		return true
	default:
		return false
	}
}

func (s seats) leave() { <-s }

// requestBuffer holds the memory for reading and decoding a request.
type requestBuffer struct {
	decoder wire.Decoder
	body    []byte
}

// blame adds the topic of the first faulty event to the decoder's latest error, which may be nil.
func (in *requestBuffer) blame(err error) error {
	return rejection.InTopic(err, in.decoder.FaultyTopic())
}

// scratch holds the memory that a request uses until its response is sent.
type scratch struct {
	events []oncelog.Event
	// results has an entry for each line of the current batch of a stream, in order.
	results []lineResult
	out     []byte
}

// scratchBytes is the size of the largest body or response whose memory is reused.
const scratchBytes = 1 << 20

func (s *Server) getRequestBuffer() *requestBuffer { return s.requestBuffers.Get().(*requestBuffer) }

// putRequestBuffer makes in available to another request, unless it is too large.
func (s *Server) putRequestBuffer(in *requestBuffer) {
	if cap(in.body) <= scratchBytes {
		s.requestBuffers.Put(in)
	}
}

func (s *Server) getScratch() *scratch { return s.scratch.Get().(*scratch) }

// putScratch makes sc available to another request, unless it is too large.
func (s *Server) putScratch(sc *scratch) {
	const eventBytes = 96
	if max(cap(sc.out), cap(sc.events)*eventBytes) > scratchBytes {
		return
	}
	clear(sc.events)
	clear(sc.results)
	sc.events = sc.events[:0]
	sc.results = sc.results[:0]
	s.scratch.Put(sc)
}
