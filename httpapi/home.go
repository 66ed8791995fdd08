package httpapi

import (
	_ "embed"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/ui"
)

const homeText = `This is oncelog, node %q. It stores each event exactly once, no matter how often you send it.

Publish an event, and read it back:

  curl %[2]s/publish -H 'Content-Type: application/json' \
    -d '{"topic":"order","event_id":"1","timestamp":"2025-12-19T06:36:16Z","source":"me","payload":{"total":5}}'
  curl %[2]s/events

Events
  POST /publish                         store one event
  POST /publish/batch                   store an array of events, or one event per line
  POST /inbox/{name}                    store a webhook
  GET /events, /events/{id}             read, filter and search events
  GET /aggregate                        count and sum them, by field and by time
  GET /topics, /stats                   count the events of each topic

Meters, which keep totals ready and enforce an event's "limits"
  GET /meters                           list them
  GET, PUT, DELETE /meters/{name}       show, create and remove one
  GET, DELETE /meters/{name}/totals     read its rows, or forget some
  PUT /meters/{name}/keep               set how long it keeps its rows
  PUT /meters/{name}/thresholds         store notices at thresholds
  DELETE /meters/{name}/thresholds      remove its thresholds
  GET /meters/{name}/statement          read a month of a balance
  GET /meters/{name}/history            explain one customer's balance
  POST, DELETE /holds                   reserve an event's amount, or release it
  POST /holds/batch                     reserve for several events
  POST /refunds                         take back what an event has charged
  POST /refunds/batch                   refund several events

Logs from shippers
  POST /v1/logs                         OpenTelemetry's protocol
  POST /elasticsearch/_bulk, /_bulk     Elasticsearch's bulk API
  POST /elasticsearch/{index}/_bulk     the same, with a default topic
  GET /elasticsearch/{api}              what shippers ask Elasticsearch first

Consumers, which share events between workers
  GET /consumers                        list them
  GET, PUT, DELETE /consumers/{name}    show, create or change, and remove one
  POST /consumers/{name}/claim          get events to process
  POST /consumers/{name}/ack            report which ones are done
  POST /consumers/{name}/seek           move to another position
  POST /consumers/{name}/pause          stop delivering events
  POST /consumers/{name}/resume         continue after a pause
  GET /consumers/{name}/dead            list the events that it stopped retrying
  POST /consumers/{name}/dead/retry     give them back to the workers
  DELETE /consumers/{name}/dead/{id}    remove one of them

Operations
  GET /cluster, /livez, /readyz, /healthz, /metrics, /backup
  POST /cluster/transfer-leadership, /cluster/leave, /cluster/unfence
  POST /cluster/dismiss, /backup/reports, /export/reports
  GET, POST /test/clock                 let time pass on a node for tests
  POST /test/lose-next-reply            make such a node lose a reply
  GET, PUT, DELETE /retention           rules that remove old events
  GET /retention/cutoff                 the first event that an age would keep
  GET /retention/keys, /retention/future  when a topic's keys can expire
  GET, PUT, DELETE /schemas             which payloads a topic accepts
  GET, POST /erasures                   erase events from the files of all nodes
  GET  /erasures/position               the position of an erased event
  GET /audit                            who has changed what
  GET, POST /tokens; DELETE /tokens/{id}

GET /openapi.json describes all of them in detail.
`

// home handles GET /. It returns the web page to browsers, and a short help text to other clients.
func (s *Server) home(w http.ResponseWriter, r *http.Request) error {
	media, err := accept(r.Header, mediaText, mediaHTML)
	if err != nil {
		return err
	}
	w.Header()["Vary"] = varyHome
	if media == mediaHTML {
		s.writeFile(w, r, ui.Open(ui.Index))
		return nil
	}
	s.write(w, http.StatusOK, textType, fmt.Appendf(nil, homeText, s.cfg.Node, s.cfg.Access.curl(s.addrOf(r))))
	return nil
}

// plainAddr matches a host and a path that are safe in a command that someone copies.
var plainAddr = regexp.MustCompile(`^[\w.:/-]+$`)

// addrOf returns the address of the API for the sender of a request to its home page.
func (s *Server) addrOf(r *http.Request) string {
	// Another server may run the handler at any address, and under a prefix.
	_, hasServer := r.Context().Value(http.ServerContextKey).(*http.Server)
	asked := r.Host + strings.TrimSuffix(r.RequestURI, "/")
	if hasServer && peerOf(r) == nil && plainAddr.MatchString(asked) {
		return asked
	}
	return s.cfg.Addr
}

// uiFile handles GET /ui/{file}. It returns a file that the web page loads.
func (s *Server) uiFile(w http.ResponseWriter, r *http.Request) error {
	f := ui.Open(r.PathValue("file"))
	if f == nil {
		return oncelog.ErrNotFound
	}
	w.Header()["Vary"] = varyEncoding
	s.writeFile(w, r, f)
	return nil
}

// openAPIText describes the API for programs. A test compares it with the server's responses.
//
//go:embed openapi.json
var openAPIText []byte

// openAPI handles GET /openapi.json.
func (s *Server) openAPI(w http.ResponseWriter, r *http.Request) error {
	if _, err := accept(r.Header, mediaJSON); err != nil {
		return err
	}
	s.write(w, http.StatusOK, jsonType, openAPIText)
	return nil
}

// pagePolicy lets the page load files and data only from its own node, and run no inline scripts.
// So an event that contains HTML does no harm.
var pagePolicy = []string{"default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
	"connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"}

var (
	varyHome     = []string{"Accept, Accept-Encoding"}
	varyEncoding = []string{"Accept-Encoding"}
	// noCache makes browsers check each time whether a file has changed, because a node can be
	// updated at any time.
	noCache = []string{"no-cache"}
)

// writeFile sends a file, or a 304 if the browser already has it.
func (s *Server) writeFile(w http.ResponseWriter, r *http.Request, f *ui.File) {
	h := w.Header()
	h["Content-Security-Policy"] = pagePolicy
	h["Cache-Control"] = noCache
	h.Set("ETag", f.ETag)
	if known := r.Header.Get("If-None-Match"); known == "*" || strings.Contains(known, f.ETag) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	body := f.Body
	if quality(strings.Split(r.Header.Get("Accept-Encoding"), ","), encodeGzip) > 0 {
		h.Set("Content-Encoding", encodeGzip)
		body = f.Gzip
	}
	s.write(w, http.StatusOK, []string{f.ContentType}, body)
}
