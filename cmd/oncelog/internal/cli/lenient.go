package cli

import (
	"net/http"

	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// OpenLenient is like [Targets.Open], and asks the nodes to store usage that a balance can't count. It's for events that a
// log has accepted before, and that nobody can correct now.
func (t Targets) OpenLenient(options ...client.Option) (*client.Client, error) {
	return t.open(func(next transport) transport { return lenientTransport{next} }, options)
}

// OpenLenient is [Targets.OpenLenient] with the timeout.
func (q *ClientOptions) OpenLenient() (*client.Client, error) {
	return q.open(q.Targets.OpenLenient, nil)
}

type lenientTransport struct{ transport }

// RoundTrip implements [http.RoundTripper].
func (t lenientTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Add("Prefer", wire.Lenient)
	return t.transport.RoundTrip(r)
}
