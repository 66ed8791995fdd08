package client

import (
	"context"
	"fmt"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// AllowedTopics returns the topics that the client's token is limited to, or nil if it has no such limit.
// Reads leave out the events of other topics without an error. If the cluster needs a token and the node
// doesn't know this one, the error is an [oncelog.ErrUnauthorized].
func (c *Client) AllowedTopics(ctx context.Context) (oncelog.TopicPatterns, error) {
	session, err := c.permissions(ctx)
	return session.Topics, err
}

// Rights returns what the client may do. [access.Admin] includes every other right, even one that isn't listed. The
// errors are those of [Client.AllowedTopics].
func (c *Client) Rights(ctx context.Context) ([]access.Right, error) {
	session, err := c.permissions(ctx)
	return session.Can, err
}

func (c *Client) permissions(ctx context.Context) (wire.Permissions, error) {
	session, err := ask(ctx, c, request{method: http.MethodGet, path: "/session"}, wire.Decode[wire.Permissions])
	if err != nil {
		return session, err
	}
	// The node responds to an unknown token with no rights and no topics, which must not pass for "no limit".
	if len(session.Can) == 0 {
		return session, fmt.Errorf("%w: the node doesn't know the token", oncelog.ErrUnauthorized)
	}
	return session, nil
}
