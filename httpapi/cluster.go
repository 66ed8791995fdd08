package httpapi

import (
	"context"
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
	return answerWith(s, w, r, func(ctx context.Context) (*oncelog.Cluster, error) {
		cluster, err := s.log.Cluster(ctx)
		return &cluster, err
	}, wire.AppendCluster)
}

// transferLeadership handles POST /cluster/transfer-leadership.
func (s *Server) transferLeadership(w http.ResponseWriter, r *http.Request) error {
	to, err := readJSON(s, w, r, optional((*wire.Decoder).Transfer))
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (string, error) {
		leader, err := s.log.TransferLeadership(ctx, to)
		s.auditIfUnknown(r, err, "leadership transferred", to)
		if err == nil {
			s.auditChange(r, "leadership transferred", leader, "to", leader)
		}
		return leader, err
	}, func(dst []byte, leader string) ([]byte, error) { return wire.AppendLeader(dst, leader), nil })
}

// leave handles POST /cluster/leave.
func (s *Server) leave(w http.ResponseWriter, r *http.Request) error {
	if err := requireContentType(r); err != nil {
		return err
	}
	request, err := readJSON(s, w, r, (*wire.Decoder).Leave)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (*oncelog.Departure, error) {
		departed, err := s.log.Leave(ctx, request.Node, request.Force)
		s.auditIfUnknown(r, err, "node removed", request.Node)
		if err == nil {
			s.auditChange(r, "node removed", departed.Name, "node", departed.Name, "id", departed.ID, "force", request.Force)
		}
		return &departed, err
	}, wire.AppendDeparture)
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
	out.peer.start(r.Context(), cancel)

	past, frames := s.log.Watch(ctx)
	err := out.sendEvent("history", func(dst []byte) ([]byte, error) { return wire.AppendHistory(dst, &past) })
	if err != nil || r.Method == http.MethodHead {
		return err
	}
	for f := range frames {
		err := out.sendEvent("frame", func(dst []byte) ([]byte, error) { return wire.AppendFrame(dst, &f) })
		if err != nil {
			return err
		}
	}
	return nil
}

// sendEvent sends a server-sent event with one line of data.
func (o *chunkWriter) sendEvent(name string, data func(dst []byte) ([]byte, error)) (err error) {
	o.buf = append(append(append(o.buf[:0], "event: "...), name...), "\ndata: "...)
	if o.buf, err = data(o.buf); err != nil {
		return err
	}
	o.buf = append(o.buf, "\n\n"...)
	o.flush()
	return nil
}
