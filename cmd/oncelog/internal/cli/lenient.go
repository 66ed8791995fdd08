package cli

import (
	"net/http"

	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Lenient asks the nodes to store usage that a balance can't count. It's for events that a log has accepted before, and that
// nobody can correct now.
func Lenient() client.Option {
	return client.WithTransport(func(t *http.Transport) http.RoundTripper { return lenientTransport{t} })
}

type lenientTransport struct{ *http.Transport }

// RoundTrip implements [http.RoundTripper].
func (t lenientTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Add("Prefer", wire.Lenient)
	return t.Transport.RoundTrip(r)
}
