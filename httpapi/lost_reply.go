package httpapi

import (
	"fmt"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/lostreply"
)

// loseNextReply handles POST /test/lose-next-reply.
func (s *Server) loseNextReply(w http.ResponseWriter, r *http.Request) error {
	if !s.cfg.MayLoseReplies {
		return fmt.Errorf(`%w: only a node from "oncelog serve --temporary" can lose a reply`, oncelog.ErrNotFound)
	}
	if err := needsContentType(w, r); err != nil {
		return err
	}
	// Ignoring a topic in the URL would lose the wrong reply.
	if r.URL.Query().Has("topic") {
		return badRequest(`name the topic in the body, as in {"topic": "usage"}`)
	}
	r.Header.Del("Accept") // any type will do, because the response has no body
	loss, err := readJSON(s, w, r, wire.DecodeRequest[wire.LostReply])
	if err != nil {
		return err
	}
	s.losses.Add(loss.Topic)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// serveOrLose is serveRoute for a test's node. It loses a reply if the test has asked for that.
func (s *Server) serveOrLose(w http.ResponseWriter, r *http.Request, e *endpoint) {
	serve := func(w http.ResponseWriter, r *http.Request) { s.serveRoute(w, r, e) }
	s.losses.Serve(w, r, http.HandlerFunc(serve), lostreply.Rules{AgentPrefix: "oncelog-", IsShared: true})
}
