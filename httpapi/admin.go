package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// stats handles GET /stats.
func (s *Server) stats(w http.ResponseWriter, r *http.Request) error {
	c, err := onlyConsistency(r)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (*oncelog.Stats, error) {
		stats, err := s.cfg.Log.Stats(ctx, c)
		return &stats, err
	}, wire.AppendStats)
}

// topics handles GET /topics.
func (s *Server) topics(w http.ResponseWriter, r *http.Request) error {
	c, err := onlyConsistency(r)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) ([]oncelog.TopicStats, error) {
		stats, err := s.cfg.Log.Stats(ctx, c)
		return stats.Topics, err
	}, wire.AppendTopics)
}

// withTimeout calls ask with a context that ends after the request's timeout.
func (s *Server) withTimeout(r *http.Request, ask func(context.Context) error) error {
	timeout, err := s.timeout(r.Header)
	if err != nil {
		return err
	}
	ctx, cancel := startWork(r, timeout)
	defer cancel()
	return asUnavailable(ask(ctx))
}

// readJSON decodes the body of a request that contains no events.
func readJSON[T any](
	s *Server, w http.ResponseWriter, r *http.Request, decode func(*wire.Decoder, []byte) (T, error),
) (doc T, err error) {
	if _, err := contentType(r.Header, mediaJSON); err != nil {
		return doc, err
	}
	if _, err := accept(r.Header, mediaJSON); err != nil {
		return doc, err
	}
	in, memory := s.getRequestBuffer(), reservation{budget: s.memory}
	defer s.putRequestBuffer(in)
	defer memory.release()
	if err := s.readBody(w, r, in, &memory, maxSettingsBytes); err != nil {
		return doc, err
	}
	if g := grantOf(r.Context()); g != nil && g.Refused() {
		return doc, endedError(g) // a body may take an hour to arrive
	}
	return decode(&in.decoder, in.body)
}

// optional makes a decoder for [readJSON] accept a request without a body.
func optional[T any](decode func(*wire.Decoder, []byte) (T, error)) func(*wire.Decoder, []byte) (T, error) {
	return func(d *wire.Decoder, text []byte) (none T, err error) {
		if len(text) == 0 {
			return none, nil
		}
		return decode(d, text)
	}
}

// answerWith calls ask within the request's timeout, and sends the result as JSON.
func answerWith[T any](
	s *Server, w http.ResponseWriter, r *http.Request,
	ask func(context.Context) (T, error), encode func([]byte, T) ([]byte, error),
) error {
	if _, err := accept(r.Header, mediaJSON); err != nil {
		return err
	}
	var got T
	err := s.withTimeout(r, func(ctx context.Context) (err error) {
		got, err = ask(ctx)
		return err
	})
	if err != nil {
		return err
	}
	return answer(s, w, http.StatusOK, got, encode)
}

// answer sends got as JSON.
func answer[T any](s *Server, w http.ResponseWriter, status int, got T, encode func([]byte, T) ([]byte, error)) error {
	text, err := encode(nil, got)
	if err != nil {
		return err
	}
	s.write(w, status, jsonType, text)
	return nil
}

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
		if err == nil {
			s.audit(r).Info("leadership transferred", "to", leader)
		}
		return leader, err
	}, func(dst []byte, leader string) ([]byte, error) { return wire.AppendLeader(dst, leader), nil })
}

var okAnswer = []byte(`{"status":"ok"}`)

// livez handles GET /livez. It shows that the process responds, not that the log works. Health
// checks only look at the status, so livez and readyz ignore the Accept header.
func (s *Server) livez(w http.ResponseWriter, _ *http.Request) error {
	s.write(w, http.StatusOK, jsonType, okAnswer)
	return nil
}

// readyz handles GET /readyz.
func (s *Server) readyz(w http.ResponseWriter, r *http.Request) error {
	err := errStopping
	if !s.draining.Load() {
		err = s.withTimeout(r, s.cfg.Log.Ready)
	}
	if err != nil && !s.maySeeReasons(r) {
		err = errNotReady
	}
	if err != nil {
		return notNow(http.StatusServiceUnavailable, wire.CodeNotReady, "%v", err)
	}
	s.write(w, http.StatusOK, jsonType, okAnswer)
	return nil
}

// retention handles GET /retention.
func (s *Server) retention(w http.ResponseWriter, r *http.Request) error {
	return answerWith(s, w, r, s.cfg.Log.Retention, wire.AppendRules)
}

// setRetention handles PUT /retention.
func (s *Server) setRetention(w http.ResponseWriter, r *http.Request) error {
	rule, err := readJSON(s, w, r, (*wire.Decoder).Rule)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (*oncelog.RetentionRule, error) {
		err := s.cfg.Log.SetRetention(ctx, rule)
		if err == nil {
			s.audit(r).Info("retention set",
				"topic", rule.Topic, "max_age", rule.MaxAge, "max_events", rule.MaxEvents, "max_bytes", rule.MaxBytes,
				"forever", rule.Forever)
		}
		return &rule, err
	}, wire.AppendRule)
}

// removeRetention handles DELETE /retention.
func (s *Server) removeRetention(w http.ResponseWriter, r *http.Request) error {
	p, err := newParams(r, "topic")
	if err != nil {
		return err
	}
	topic := ""
	if err := p.name("topic", &topic); err != nil {
		return err
	}
	if len(p.values["topic"]) > 1 {
		return badRequest("one rule is removed at a time: give one topic")
	}
	err = s.withTimeout(r, func(ctx context.Context) error { return s.cfg.Log.RemoveRetention(ctx, topic) })
	if err != nil {
		return err
	}
	s.audit(r).Info("retention removed", "topic", topic)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// Tokens manages the tokens of the cluster. Each change returns the names of the nodes that don't
// know about it after a few seconds.
type Tokens interface {
	// Grant returns the grant for the text of a token, or nil if this node doesn't know the token.
	// It never waits.
	Grant(text string) *access.Grant
	// GrantOf returns the grant for the token with an id, or nil.
	GrantOf(id string) *access.Grant
	// All returns all tokens.
	All(ctx context.Context) ([]access.Token, error)
	// Put adds a token that [access.New] has created.
	Put(ctx context.Context, id uint32, value []byte) (pending []string, err error)
	// Remove revokes a token. If the token doesn't exist, the error is an [oncelog.ErrNotFound].
	Remove(ctx context.Context, id uint32) (pending []string, err error)
}

// createToken handles POST /tokens.
func (s *Server) createToken(w http.ResponseWriter, r *http.Request) error {
	now := time.Now()
	settings, err := readJSON(s, w, r, func(d *wire.Decoder, text []byte) (access.Settings, error) {
		return d.TokenSettings(text, now)
	})
	if err != nil {
		return err
	}
	id, value, text, err := access.New(settings, now)
	if err != nil {
		return err
	}
	created := wire.NewToken{ID: access.FormatID(id), Text: text}
	err = s.withTimeout(r, func(ctx context.Context) (err error) {
		created.Pending, err = s.cfg.Access.Tokens.Put(ctx, id, value)
		return err
	})
	if err != nil {
		return err
	}
	s.audit(r).Info("token created", "token", created.ID, "name", settings.Name,
		"can", settings.Can, "topics", settings.Topics, "expires", settings.Expires)
	return answer(s, w, http.StatusCreated, &created, wire.AppendNewToken)
}

// listTokens handles GET /tokens.
func (s *Server) listTokens(w http.ResponseWriter, r *http.Request) error {
	return answerWith(s, w, r, s.cfg.Access.Tokens.All, wire.AppendTokens)
}

// revokeToken handles DELETE /tokens/{id}.
func (s *Server) revokeToken(w http.ResponseWriter, r *http.Request) error {
	revoked := wire.RevokedToken{ID: r.PathValue("id"), Pending: []string{}}
	id, ok := access.ParseID(revoked.ID)
	if !ok {
		return fmt.Errorf("%w: %q isn't the id of a token", oncelog.ErrNotFound, revoked.ID)
	}
	return answerWith(s, w, r, func(ctx context.Context) (*wire.RevokedToken, error) {
		pending, err := s.cfg.Access.Tokens.Remove(ctx, id)
		revoked.Pending = append(revoked.Pending, pending...)
		if err == nil {
			s.audit(r).Info("token revoked", "token", revoked.ID, "pending", revoked.Pending)
		}
		return &revoked, err
	}, wire.AppendRevokedToken)
}

const (
	mediaBinary = "application/octet-stream"

	codeBackupBusy wire.Code = "backup_busy"
)

// errBackupBusy rejects a second backup, because each backup keeps files that the store no longer
// needs.
var errBackupBusy = notNow(http.StatusServiceUnavailable, codeBackupBusy,
	"this node sends a backup already: wait until that has ended, or ask another node")

// backup handles GET /backup.
func (s *Server) backup(w http.ResponseWriter, r *http.Request) (err error) {
	if _, err := accept(r.Header, mediaBinary); err != nil {
		return err
	}
	c, err := onlyConsistency(r)
	if err != nil {
		return err
	}
	if !s.backups.enter() {
		return errBackupBusy
	}
	defer s.backups.leave()
	var content io.ReadCloser
	var size int64
	err = s.withTimeout(r, func(ctx context.Context) (err error) {
		content, size, err = s.cfg.Log.Backup(ctx, c)
		return err
	})
	if err != nil {
		return err
	}
	defer func() {
		if err := content.Close(); err != nil {
			s.cfg.Logger.LogAttrs(r.Context(), slog.LevelWarn, "what a backup needed was not removed",
				slog.Any("error", err))
		}
	}()
	w.Header()["Content-Length"] = []string{strconv.FormatInt(size, 10)}
	out := s.newChunkWriter(w, r, []string{mediaBinary}, nil)
	if r.Method == http.MethodHead {
		out.send()
		return nil
	}
	defer s.cutAtRefusal(r, c)()
	s.audit(r).Info("backup begun", "bytes", size)
	s.sendAll(r, out, content)
	return nil
}

// sendAll sends everything in content. It closes the connection if the client has disconnected or
// stalled, if the node stops, or after an error. The client notices, because it knows the length.
func (s *Server) sendAll(r *http.Request, out *chunkWriter, content io.Reader) {
	buffer := make([]byte, chunkBytes)
	for s.stopping.Err() == nil {
		n, err := io.ReadFull(content, buffer)
		out.buf = buffer[:n]
		out.send()
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return
		}
		if err != nil {
			s.cfg.Logger.LogAttrs(r.Context(), slog.LevelWarn, "a backup was cut", slog.Any("error", err))
			break
		}
	}
	panic(http.ErrAbortHandler)
}

// leave handles POST /cluster/leave. It requires the content type as protection against web pages:
// without the server's permission, a browser lets a page of another origin send a body without a
// content type, but not with application/json.
func (s *Server) leave(w http.ResponseWriter, r *http.Request) error {
	if isBlank(r.Header["Content-Type"]) {
		return newProblem(http.StatusUnsupportedMediaType, codeMediaType, "the content type is required: %s", mediaJSON)
	}
	request, err := readJSON(s, w, r, (*wire.Decoder).Leave)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (*oncelog.Departure, error) {
		departed, err := s.cfg.Log.Leave(ctx, request.Node, request.Force)
		if err == nil {
			s.audit(r).Info("node removed", "node", departed.Name, "id", departed.ID, "force", request.Force)
		}
		return &departed, err
	}, wire.AppendDeparture)
}
