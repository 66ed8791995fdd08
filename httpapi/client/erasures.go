package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

const erasuresPath = "/erasures"

// Erase permanently erases events. When it returns, no linearizable read returns them. They are gone
// from the nodes' files once [Client.Erasures] has no pending node.
//
// The error is an [oncelog.ErrCursorAhead] if e names another log, or a position beyond the newest
// event. The client retries if a response is lost, and the count then lacks what the first attempt
// erased.
func (c *Client) Erase(ctx context.Context, e oncelog.Erasure) (oncelog.Erased, error) {
	if err := e.Validate(); err != nil {
		return oncelog.Erased{}, err
	}
	return ask(ctx, c, request{method: http.MethodPost, path: erasuresPath, document: e}, wire.Decode[oncelog.Erased])
}

// Erasures returns how many events were erased, the nodes whose files may still contain some, and the
// last requests.
func (c *Client) Erasures(ctx context.Context) (oncelog.Erasures, error) {
	return ask(ctx, c, request{method: http.MethodGet, path: erasuresPath}, wire.Decode[oncelog.Erasures])
}

// ErasedPosition returns the position of the erased event with a key. The error is an [oncelog.ErrNotFound] if no
// such event was erased.
func (c *Client) ErasedPosition(ctx context.Context, key oncelog.Key) (uint64, error) {
	query := url.Values{"topic": {key.Topic}, "event_id": {key.EventID}}
	r := request{method: http.MethodGet, path: erasuresPath + "/position?" + query.Encode()}
	position, err := ask(ctx, c, r, wire.Decode[wire.ErasedPosition])
	return position.ID, err
}
