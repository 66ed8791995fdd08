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
	return respond(s, w, r, func(ctx context.Context, c *call) (wire.NewToken, error) {
		c.subject, c.status = access.FormatID(id), http.StatusCreated
		pending, err := s.cfg.Access.Tokens.Put(ctx, id, value)
		c.audit(err == nil, "token", c.subject, "name", settings.Name, "can", settings.Can, "topics", settings.Topics,
			"expires", settings.Expires)
		return wire.NewToken{ID: c.subject, Text: text, Pending: pending}, err
	})
}

// listTokens handles GET /tokens.
func (s *Server) listTokens(ctx context.Context, _ *call) ([]access.Token, error) {
	return s.cfg.Access.Tokens.All(ctx)
}

// revokeToken handles DELETE /tokens/{id}.
func (s *Server) revokeToken(ctx context.Context, c *call) (wire.RevokedToken, error) {
	c.subject = c.PathValue("id")
	id, ok := access.ParseID(c.subject)
	if !ok {
		return wire.RevokedToken{}, fmt.Errorf("%w: %q isn't the id of a token", oncelog.ErrNotFound, c.subject)
	}
	pending, err := s.cfg.Access.Tokens.Remove(ctx, id)
	c.audit(err == nil, "token", c.subject, "pending", append([]string{}, pending...))
	return wire.RevokedToken{ID: c.subject, Pending: pending}, err
}
