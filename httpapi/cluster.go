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
		cluster, err := s.cfg.Log.Cluster(ctx)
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
		leader, err := s.cfg.Log.TransferLeadership(ctx, to)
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
		departed, err := s.cfg.Log.Leave(ctx, request.Node, request.Force)
		s.auditIfUnknown(r, err, "node removed", request.Node)
		if err == nil {
			s.auditChange(r, "node removed", departed.Name, "node", departed.Name, "id", departed.ID, "force", request.Force)
		}
		return &departed, err
	}, wire.AppendDeparture)
}
