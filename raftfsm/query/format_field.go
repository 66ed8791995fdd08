package query

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// origin is the part of an event that a field is in.
type origin uint8

const (
	inTopic origin = iota
	inEventID
	inSource
	// A dotted path matches nested objects and names that contain dots. A pointer matches each name
	// exactly, and also array indexes.
	atDottedPath
	atPointer
	// A path into lists is a dotted path with brackets. Only conditions have one; see format_list.go.
	inList
)

// field is a parsed field. Different spellings of the same field are equal.
type field struct {
	origin origin
	// path is "user.country" for a dotted path, "items/0/sku" for a pointer, and "items[].sku" for a
	// path into lists.
	path string
}

var ownFields = map[string]origin{"topic": inTopic, "event_id": inEventID, "source": inSource}

func parseField(text string) (field, error) {
	if origin, ok := ownFields[text]; ok {
		return field{origin: origin}, nil
	}
	switch {
	case text == "":
		return field{}, errors.New("the field is missing; name one, such as tokens or user.country")
	case !utf8.ValidString(text):
		return field{}, errors.New("the field isn't valid UTF-8")
	case text == "timestamp" || text == "processed_at":
		return field{}, fmt.Errorf("%s isn't a field; select events by time with since and until, "+
			"or write payload.%[1]s for the payload's field", text)
	case text == "payload" || text == "payload.":
		return field{}, errors.New("name a field of the payload, such as payload.tokens, " +
			"or use search to look at all of them")
	case text[0] == '.':
		return field{}, fmt.Errorf("a field doesn't start with a dot; leave it out, "+
			"or write payload.%s if it's part of the name", text)
	case text[0] == '/':
		return parsePointer(text)
	}
	return field{atDottedPath, strings.TrimPrefix(text, "payload.")}, nil
}

var pointerEscapes = strings.NewReplacer("~1", "/", "~0", "~")

func parsePointer(text string) (field, error) {
	path, ok := strings.CutPrefix(text, "/payload/")
	if !ok {
		return field{}, errors.New("a JSON pointer must start with /payload/, as in /payload/items/0/sku")
	}
	for i := range len(path) {
		if path[i] == '~' && !isPointerEscape(path[i:]) {
			return field{}, errors.New("in a JSON pointer, write ~0 for ~ and ~1 for /, as in /payload/a~1b")
		}
	}
	if !strings.ContainsAny(path, "/.") {
		// The payload is an object, so both kinds of path find the same member.
		return field{atDottedPath, pointerEscapes.Replace(path)}, nil
	}
	return field{atPointer, path}, nil
}

func isPointerEscape(text string) bool {
	return strings.HasPrefix(text, "~0") || strings.HasPrefix(text, "~1")
}

// fieldSet contains all fields of a query. A field's index in list is its slot.
type fieldSet struct {
	list []field
	// dotted and pointers are the roots of two trees with the paths into the payload. They are nil
	// if there are no such paths.
	dotted, pointers *step
}

// add adds a field unless the set has it, and returns its slot.
func (s *fieldSet) add(f field) (slot int) {
	slot = slices.Index(s.list, f)
	if slot >= 0 {
		return slot
	}
	slot = len(s.list)
	s.list = append(s.list, f)
	switch f.origin {
	case atDottedPath:
		s.dotted = s.dotted.with(strings.Split(f.path, "."), slot)
	case atPointer:
		names := strings.Split(f.path, "/")
		for i := range names {
			names[i] = pointerEscapes.Replace(names[i])
		}
		s.pointers = s.pointers.with(names, slot)
	case inTopic, inEventID, inSource, inList:
	}
	return slot
}

// step is a node in a tree of paths.
type step struct {
	name string
	// slot belongs to the field whose path ends here, or is noSlot.
	slot int
	next []*step
	// initials has the bit c%64 set if a member whose name starts with c may match one of next. It
	// rules out most members without comparing their names.
	initials uint64
}

const noSlot = -1

// with adds a path to the tree at s, which may be nil, and returns the tree.
func (s *step) with(names []string, slot int) *step {
	if s == nil {
		s = &step{slot: noSlot}
	}
	at := s
	for _, name := range names {
		next := at.exact([]byte(name))
		if next == nil {
			next = &step{name: name, slot: noSlot}
			at.next = append(at.next, next)
			at.initials |= 1 << ((name + ".")[0] % 64) // the member ".a" matches the names "" and "a"
		}
		at = next
	}
	at.slot = slot
	return s
}

// mayHave reports whether a member with this name may match one of the next steps.
func (s *step) mayHave(name []byte) bool {
	return s != nil && (len(name) == 0 || s.initials&(1<<(name[0]%64)) != 0)
}

// exact returns the next step with this name, or nil.
func (s *step) exact(name []byte) *step {
	for _, next := range s.next {
		if next.name == string(name) {
			return next
		}
	}
	return nil
}

// across returns the step that a member's name leads to, or nil. Each dot in the name is one more
// step.
func (s *step) across(name []byte) *step {
	for _, next := range s.next {
		n := len(next.name)
		switch {
		case len(name) == n && next.name == string(name):
			return next
		case len(name) > n && name[n] == '.' && next.name == string(name[:n]):
			return next.across(name[n+1:])
		}
	}
	return nil
}
