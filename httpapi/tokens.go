package httpapi

import (
	"context"
	"fmt"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
)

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
	// Expired returns the grant of a token that has expired, or nil.
	Expired(token string) *access.Grant
}

// createToken handles POST /tokens.
func (s *Server) createToken(w http.ResponseWriter, r *http.Request) error {
	now, _ := s.log.Now()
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
		s.auditIfUnknown(r, err, "token created", created.ID)
		return err
	})
	if err != nil {
		return err
	}
	s.auditChange(r, "token created", created.ID, "token", created.ID, "name", settings.Name,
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
		s.auditIfUnknown(r, err, "token revoked", revoked.ID)
		revoked.Pending = append(revoked.Pending, pending...)
		if err == nil {
			s.auditChange(r, "token revoked", revoked.ID, "token", revoked.ID, "pending", revoked.Pending)
		}
		return &revoked, err
	}, wire.AppendRevokedToken)
}
