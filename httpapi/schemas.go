package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/textfile"
)

// Schemas manages the schemas of topics. The [Log] enforces them, except in [Publisher.PublishWebhook].
//
// Each change returns the names of the nodes that haven't applied it after a few seconds. The error
// is an [oncelog.ErrNotFound] if a schema doesn't exist.
type Schemas interface {
	// Schemas returns all schemas, sorted by topic.
	Schemas(ctx context.Context) ([]oncelog.Schema, error)
	Schema(ctx context.Context, topic string) (oncelog.Schema, error)
	// SetSchema returns an [oncelog.ValidationError] with pointers into an invalid schema, and an
	// [oncelog.ErrRefused] if there are too many schemas.
	SetSchema(ctx context.Context, s oncelog.Schema) (pending []string, err error)
	RemoveSchema(ctx context.Context, topic string) (pending []string, err error)
	// SchemaWarnings returns the places where a valid schema probably doesn't check what its author thinks.
	SchemaWarnings(document []byte) []oncelog.Warning
}

const mediaSchema = "application/schema+json"

// schemas handles GET /schemas, which returns one schema or the list of all.
func (s *Server) schemas(ctx context.Context, c *call) (any, error) {
	if c.URL.RawQuery == "" {
		return s.cfg.Schemas.Schemas(ctx)
	}
	topic, err := schemaTopic(c.Request)
	if err != nil {
		return nil, err
	}
	found, err := s.cfg.Schemas.Schema(ctx, topic)
	return encoded(found.Document), err
}

// setSchema handles PUT /schemas.
func (s *Server) setSchema(w http.ResponseWriter, r *http.Request) error {
	topic, err := schemaTopic(r)
	if err != nil {
		return err
	}
	if _, err := contentType(r.Header, mediaJSON, mediaSchema); err != nil {
		return err
	}
	r.Header.Del("Content-Type") // readJSON only knows the first of the two
	document, err := readJSON(s, w, r, decodeSchema)
	// Use the same status as for a schema that is only a little too large.
	if errors.Is(err, oncelog.ErrTooLarge) || errors.Is(err, textfile.ErrTooLarge) {
		return invalidSchema(fmt.Sprintf("must have at most %d bytes", oncelog.MaxSchemaBytes))
	}
	if err != nil {
		return err
	}
	return respond(s, w, r, func(ctx context.Context, c *call) (wire.SchemaChange, error) {
		c.subject = topic
		pending, err := s.cfg.Schemas.SetSchema(ctx, oncelog.Schema{Topic: topic, Document: document})
		if err != nil {
			return wire.SchemaChange{}, err
		}
		c.audit(true, "topic", topic, "bytes", len(document), "pending", pending)
		return wire.SchemaChange{Topic: topic, Pending: pending, Warnings: s.cfg.Schemas.SchemaWarnings(document)}, nil
	})
}

// decodeSchema returns the schema in a body, in UTF-8. People upload the file as their editor saved it.
func decodeSchema(_ *wire.Decoder, body []byte) ([]byte, error) {
	// Only Content-Encoding may compress a body, because readBody bounds the memory for that.
	if textfile.IsCompressed(body) {
		return nil, invalidSchema("is compressed; name the compression in Content-Encoding")
	}
	document, err := textfile.ReadAll(bytes.NewReader(body), oncelog.MaxSchemaBytes)
	if err != nil && !errors.Is(err, textfile.ErrTooLarge) {
		return nil, invalidSchema("can't be read: " + err.Error())
	}
	return document, err
}

func invalidSchema(detail string) error {
	return &oncelog.ValidationError{Fields: []oncelog.FieldError{{Detail: detail}}, What: "schema"}
}

// removeSchema handles DELETE /schemas.
func (s *Server) removeSchema(ctx context.Context, c *call) (wire.SchemaChange, error) {
	topic, err := schemaTopic(c.Request)
	if err != nil {
		return wire.SchemaChange{}, err
	}
	c.subject = topic
	pending, err := s.cfg.Schemas.RemoveSchema(ctx, topic)
	c.audit(err == nil, "topic", topic, "pending", pending)
	return wire.SchemaChange{Topic: topic, Pending: pending}, err
}

// schemaTopic returns the topic or the prefix that a request names.
func schemaTopic(r *http.Request) (topic string, err error) {
	p, err := newParams(r, "topic")
	if err != nil {
		return "", err
	}
	if len(p.values["topic"]) != 1 {
		return "", badRequest("give one topic, such as ?topic=usage, or a prefix, such as ?topic=usage.*")
	}
	err = p.name("topic", &topic)
	return topic, err
}
