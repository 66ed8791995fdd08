package consume

import (
	"bytes"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// sorter assigns events to lanes. All nodes and all versions must assign an event to the same lane,
// because the state machine only knows each lane's position.
type sorter struct {
	lanes uint64
	key   string
	// pointer contains the unescaped parts of a key that is a pointer into the payload.
	pointer []string
}

func newSorter(s *oncelog.ConsumerSettings) sorter {
	k := sorter{lanes: uint64(s.Lanes), key: s.Key}
	if pointer, ok := strings.CutPrefix(s.Key, "/payload/"); ok {
		k.pointer = slices.Collect(jsontext.Pointer("/" + pointer).Tokens())
	}
	return k
}

// lane returns the lane of an event.
func (k *sorter) lane(r *oncelog.Record) int {
	if k.lanes == 1 {
		return 0
	}
	var value string
	switch k.key {
	case "event_id":
		value = r.EventID
	case "source":
		value = r.Source
	case "topic":
		value = r.Topic
	default:
		value = valueAt(r.Payload, k.pointer)
	}
	return int(xxhash.Sum64String(value) % k.lanes)
}

// valueAt returns the value at a pointer in a payload: the text of a string, or a number or literal
// as written. It returns "" for a missing value, an object or an array.
func valueAt(payload []byte, pointer []string) string {
	d := jsontext.NewDecoder(bytes.NewBuffer(payload),
		jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for _, part := range pointer {
		if !enter(d, part) {
			return ""
		}
	}
	if kind := d.PeekKind(); kind == '{' || kind == '[' {
		return ""
	}
	token, err := d.ReadToken()
	if err != nil {
		return ""
	}
	return token.String()
}

// enter moves to the value of an object member or array element, and reports whether it exists.
func enter(d *jsontext.Decoder, part string) bool {
	kind := d.PeekKind()
	if kind != '{' && kind != '[' {
		return false
	}
	if _, err := d.ReadToken(); err != nil {
		return false
	}
	for i := 0; ; i++ {
		name := strconv.Itoa(i)
		if next := d.PeekKind(); next == '}' || next == ']' || next == jsontext.KindInvalid {
			return false
		}
		if kind == '{' {
			token, err := d.ReadToken()
			if err != nil {
				return false
			}
			name = token.String()
		}
		if name == part {
			return true
		}
		if err := d.SkipValue(); err != nil {
			return false
		}
	}
}
