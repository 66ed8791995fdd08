package raftfsm

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
)

// These limits are part of the log's format. The limits of the API are in package oncelog.
const (
	maxSchemas     = 1000
	maxSchemaBytes = 64 << 10
)

// ErrTooManySchemas means that a batch would result in more than 1,000 schemas. The batch changes
// nothing.
var ErrTooManySchemas = errors.New("there are 1,000 schemas already")

// schemas maps a topic, or a prefix followed by *, to its schema. It's never modified. The state
// machine only stores the schemas: if it validated events, a new version of the validator could
// make the nodes' states differ.
type schemas map[string][]byte

// metaSchema is the prefix of the metadata names of schemas. The topic follows it.
const metaSchema = "schema/"

// NewSchema returns the operation that sets the schema of a topic. An empty document removes the
// schema. The topic must have 1 to 255 bytes, and the document at most 64 KiB.
func NewSchema(topic string, document []byte) Operation {
	return Operation{Code: SetSchema, Argument: slices.Concat([]byte{byte(len(topic))}, []byte(topic), document)}
}

// decodeSchema decodes the argument of a SetSchema: the length of the topic as a u8, the topic and
// the document.
func decodeSchema(argument []byte) (topic string, document []byte, ok bool) {
	if len(argument) == 0 || argument[0] == 0 || len(argument) <= int(argument[0]) {
		return "", nil, false
	}
	end := 1 + int(argument[0])
	return string(argument[1:end]), argument[end:], len(argument)-end <= maxSchemaBytes
}

func checkSchema(o *Operation) error {
	if _, _, ok := decodeSchema(o.Argument); !ok {
		return o.malformed()
	}
	return nil
}

func (d *draft) applySchema(o *Operation) {
	topic, document, _ := decodeSchema(o.Argument) // check has accepted it
	d.schemas = maps.Clone(d.schemas)
	delete(d.schemas, topic)
	if len(document) > 0 {
		d.schemas[topic] = slices.Clone(document)
	}
	d.change(metaSchema+topic, d.schemas[topic])
	d.schemasChanged = true
}

// appendTo appends the schemas, sorted by topic, to the data for the digest: for each schema the
// length of its topic as a u8, the topic, the length of its document as a u32 and the document.
func (s schemas) appendTo(dst []byte) []byte {
	for _, topic := range slices.Sorted(maps.Keys(s)) {
		dst = append(append(dst, byte(len(topic))), topic...)
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(s[topic]))), s[topic]...)
	}
	return dst
}

// OnSchemas calls changed with all schemas by topic, now and after each change. changed must not
// modify them. Later calls come from the state machine's goroutine, before [FSM.Applied] includes
// the change, so changed must not block and must not call the state machine.
func (f *FSM) OnSchemas(changed func(map[string][]byte)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.onSchemas = changed
	changed(f.schemas)
}

// tellSchemas reports the schemas if they have changed since the last call.
func (f *FSM) tellSchemas() {
	if f.schemasChanged && f.onSchemas != nil {
		f.onSchemas(f.schemas)
	}
	f.schemasChanged = false
}
