package httpapi

import (
	"context"
	"net/http"

	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
)

// readWhileGranted handles a read, and cuts it off when the sender's token is revoked or expires, even in
// the middle of a long response.
func readWhileGranted(w http.ResponseWriter, r *http.Request, read handler) error {
	g := grantOf(r.Context())
	if g == nil {
		return read(w, r)
	}
	if p := conns.PeerOf(r); p != nil {
		stop := g.AfterEnd(p.Close)
		defer stop()
		return read(w, r)
	}
	// The connection belongs to another server. So make it look closed to the handler, and then have that
	// server close it, or the response could look complete.
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	stop := g.AfterEnd(cancel)
	defer stop()
	err := read(grantedWriter{w, g}, r.WithContext(ctx))
	if g.Ended() {
		panic(http.ErrAbortHandler)
	}
	return err
}

// grantedWriter fails once its grant has ended.
type grantedWriter struct {
	http.ResponseWriter
	grant *access.Grant
}

// Write implements [io.Writer].
func (w grantedWriter) Write(b []byte) (int, error) {
	if w.grant.Ended() {
		return 0, access.ErrEnded
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap returns the server's own writer to an [http.ResponseController].
func (w grantedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
