package httpapi

import (
	_ "embed"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
	"github.com/oncelog/oncelog/httpapi/internal/ui"
)

const homeText = `This is oncelog, node %q. It stores each event exactly once, no matter how often you send it.

Publish an event, and read it back:

  curl %[2]s/publish -H 'Content-Type: application/json' \
    -d '{"topic":"order","event_id":"1","timestamp":"2025-12-19T06:36:16Z","source":"me","payload":{"total":5}}'
  curl %[2]s/events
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
	text := fmt.Appendf(nil, homeText, s.cfg.Node, s.cfg.Access.curl(s.addrOf(r)))
	for _, section := range s.routes() {
		text = fmt.Appendf(text, "\n%s\n", section.heading)
		for _, rt := range section.routes {
			text = fmt.Appendf(text, "  %-38s %s\n", strings.Replace(rt.pattern, "...", "", 1), rt.summary)
		}
	}
	s.write(w, http.StatusOK, textType, text)
	return nil
}

// plainAddr matches a host and a path that are safe in a command that someone copies.
var plainAddr = regexp.MustCompile(`^[\w.:/-]+$`)

// addrOf returns the address of the API for the sender of a request to its home page.
func (s *Server) addrOf(r *http.Request) string {
	// Another server may run the handler at any address, and under a prefix.
	_, hasServer := r.Context().Value(http.ServerContextKey).(*http.Server)
	asked := r.Host + strings.TrimSuffix(r.RequestURI, "/")
	if hasServer && conns.PeerOf(r) == nil && plainAddr.MatchString(asked) {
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
