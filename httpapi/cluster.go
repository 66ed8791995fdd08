package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// cluster handles GET /cluster.
func (s *Server) cluster(w http.ResponseWriter, r *http.Request) error {
	media, err := accept(r.Header, mediaJSON, mediaStream)
	if err != nil {
		return err
	}
	w.Header()["Vary"] = varyAccept
	if media == mediaStream {
		return s.watchCluster(w, r)
	}
	return respond(s, w, r, func(ctx context.Context, _ *call) (oncelog.Cluster, error) { return s.log.Cluster(ctx) })
}

// transferLeadership handles POST /cluster/transfer-leadership.
func (s *Server) transferLeadership(ctx context.Context, c *call, t wire.Transfer) (wire.Transferred, error) {
	leader, err := s.log.TransferLeadership(ctx, t.To)
	c.subject = cmp.Or(leader, t.To)
	c.audit(err == nil, "to", leader)
	return wire.Transferred{Leader: leader}, err
}

// leave handles POST /cluster/leave.
func (s *Server) leave(ctx context.Context, c *call, l wire.Leave) (oncelog.Departure, error) {
	departed, err := s.log.Leave(ctx, l.Node, l.Force)
	c.subject = cmp.Or(departed.Name, l.Node)
	c.audit(err == nil, "node", departed.Name, "id", departed.ID, "force", l.Force)
	return departed, err
}

// unfence handles POST /cluster/unfence.
func (s *Server) unfence(ctx context.Context, c *call, request wire.Unfence) (oncelog.Unfenced, error) {
	u, err := s.log.Unfence(ctx, request.Force)
	c.audit(u.InsteadOf != "", "instead_of", u.InsteadOf, "force", request.Force)
	return u, err
}

// dismiss handles POST /cluster/dismiss.
func (s *Server) dismiss(ctx context.Context, c *call, d wire.Dismiss) (wire.Dismissed, error) {
	left, err := s.log.Dismiss(ctx, d.Changes)
	c.audit(err == nil, "changes", d.Changes)
	return wire.Dismissed{Left: left}, err
}

// maxWatchers limits the streams of GET /cluster, each of which holds a connection.
const maxWatchers = 64

// watchCluster handles GET /cluster with Accept: text/event-stream. It sends the history that the
// node remembers, and then each new frame, until the client disconnects or the node stops. A client
// that is too slow skips frames.
func (s *Server) watchCluster(w http.ResponseWriter, r *http.Request) error {
	if !s.watchers.enter() {
		return newProblem(http.StatusServiceUnavailable, codeTooManyStreams,
			"%d clients watch the cluster through this node already; ask another one", maxWatchers)
	}
	defer s.watchers.leave()
	// Don't use the request's context, which ends when the client closes its sending side. The next
	// frame shows whether the client has disconnected.
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	defer cancel()
	defer context.AfterFunc(s.stopping, cancel)()
	out := s.newStreamWriter(w, r, streamType)
	out.peer.Start(r.Context(), cancel)

	past, frames := s.log.Watch(ctx)
	err := out.sendEvent("history", &past)
	if err != nil || r.Method == http.MethodHead {
		return err
	}
	for f := range frames {
		if err := out.sendEvent("frame", &f); err != nil {
			return err
		}
	}
	return nil
}

// sendEvent sends a server-sent event with one line of data.
func (o *chunkWriter) sendEvent(name string, document any) error {
	data, err := wire.Encode(document)
	if err != nil {
		return err
	}
	o.buf = fmt.Appendf(o.buf[:0], "event: %s\ndata: %s\n\n", name, data)
	o.flush()
	return nil
}
