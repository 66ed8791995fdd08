package client

import (
	"bytes"
	"context"
	"net/http"
	"net/url"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

const schemasPath = "/schemas"

func schemaPath(topic string) string { return schemasPath + "?topic=" + url.QueryEscape(topic) }

// Schemas returns all schemas, sorted by topic.
func (c *Client) Schemas(ctx context.Context) ([]oncelog.Schema, error) {
	return ask(ctx, c, request{method: http.MethodGet, path: schemasPath}, wire.Decode[[]oncelog.Schema])
}

// Schema returns the schema that was set for a topic, or for a prefix followed by *. The error is an
// [oncelog.ErrNotFound] if there is none.
func (c *Client) Schema(ctx context.Context, topic string) (oncelog.Schema, error) {
	get := request{method: http.MethodGet, path: schemaPath(topic)}
	return ask(ctx, c, get, func(text []byte) (oncelog.Schema, error) {
		return oncelog.Schema{Topic: topic, Document: bytes.Clone(text)}, nil
	})
}

// SetSchema adds or replaces a schema. Stored events aren't checked. It returns the names of the
// nodes that haven't applied the change within 3 s. If the schema is invalid, the error is an
// [*oncelog.ValidationError] with pointers into it.
func (c *Client) SetSchema(ctx context.Context, s oncelog.Schema) (pending []string, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	put := request{method: http.MethodPut, path: schemaPath(s.Topic), body: s.Document}
	change, err := ask(ctx, c, put, wire.Decode[wire.SchemaChange])
	return change.Pending, err
}

// RemoveSchema removes a schema. It returns the names of the nodes that haven't applied the change
// within 3 s. The error is an [oncelog.ErrNotFound] if there is no such schema.
func (c *Client) RemoveSchema(ctx context.Context, topic string) (pending []string, err error) {
	change, err := ask(ctx, c, request{method: http.MethodDelete, path: schemaPath(topic)}, wire.Decode[wire.SchemaChange])
	return change.Pending, err
}
