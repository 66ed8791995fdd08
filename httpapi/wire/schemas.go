package wire

import (
	"encoding/json"

	"github.com/oncelog/oncelog"
)

// schemaDocument is a schema in a list.
type schemaDocument struct {
	Topic    string          `json:"topic"`
	Document json.RawMessage `json:"schema"`
}

// AppendSchemas appends a list of schemas.
func AppendSchemas(dst []byte, schemas []oncelog.Schema) ([]byte, error) {
	return appendDocument(dst, schemas)
}

// DecodeSchemas decodes the text written by AppendSchemas.
func DecodeSchemas(text []byte) ([]oncelog.Schema, error) { return decode[[]oncelog.Schema](text) }

// SchemaChange is the response to the request to set or remove a schema.
type SchemaChange struct {
	Topic string `json:"topic"`
	// Pending has the names of the nodes that haven't applied the change yet.
	Pending []string `json:"pending"`
	// Warnings has the places where a new schema probably doesn't check what its author thinks.
	Warnings []oncelog.Warning `json:"warnings,omitempty"`
}

// AppendSchemaChange appends the response to the request to set or remove a schema.
func AppendSchemaChange(dst []byte, c *SchemaChange) ([]byte, error) { return appendDocument(dst, c) }

// DecodeSchemaChange decodes the text written by AppendSchemaChange.
func DecodeSchemaChange(text []byte) (SchemaChange, error) { return decode[SchemaChange](text) }
