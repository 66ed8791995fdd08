package eval

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// Origin is the part of an event that a field is in.
type Origin uint8

// The event's own fields come before those of the payload.
const (
	InTopic Origin = iota
	InEventID
	InSource
	// A dotted path matches nested objects and names that contain dots. A pointer matches each name
	// exactly, and also array indexes.
	AtDottedPath
	AtPointer
	// A path into lists is a dotted path with brackets. Only conditions have one; see list.go.
	InList
)

// Field is a parsed field. Different spellings of the same field are equal.
type Field struct {
	Origin Origin
	// Path is "user.country" for a dotted path, "items/0/sku" for a pointer, and "items[].sku" for a
	// path into lists.
	Path string
}

// Dotted returns the names and indexes of a path, joined by dots. A path into lists ends at its first list.
func (f Field) Dotted() string {
	switch f.Origin {
	case AtPointer:
		return pointerEscapes.Replace(strings.ReplaceAll(f.Path, "/", "."))
	case InList:
		return listStep.Split(f.Path, 2)[0]
	default:
		return f.Path
	}
}

// Pointer returns the JSON pointer to a field in an event. It takes each dot of a path for a step into an object.
func (f Field) Pointer() string {
	for name, origin := range ownFields {
		if f.Origin == origin {
			return "/" + name
		}
	}
	if f.Origin == AtPointer {
		return "/payload/" + f.Path
	}
	return "/payload/" + pathSteps.Replace(f.Path)
}

var pathSteps = strings.NewReplacer("~", "~0", "/", "~1", ".", "/", "[", "/", "]", "")

// HasBrackets reports whether the path would lead into a list if it were in a condition.
func (f Field) HasBrackets() bool { return listStep.MatchString(f.Path) }

var ownFields = map[string]Origin{"topic": InTopic, "event_id": InEventID, "source": InSource}

// ParseField parses the field of a group or a function. The error names the problem and the remedy.
func ParseField(text string) (Field, error) {
	if origin, ok := ownFields[text]; ok {
		return Field{Origin: origin}, nil
	}
	switch {
	case text == "":
		return Field{}, errors.New("the field is missing; name one, such as tokens or user.country")
	case !utf8.ValidString(text):
		return Field{}, errors.New("the field isn't valid UTF-8")
	case text == "timestamp" || text == "processed_at":
		return Field{}, fmt.Errorf("%s isn't a field; select events by time with since and until, "+
			"or write payload.%[1]s for the payload's field", text)
	case text == "payload" || text == "payload.":
		return Field{}, errors.New("name a field of the payload, such as payload.tokens, " +
			"or use search to look at all of them")
	case text[0] == '.':
		return Field{}, fmt.Errorf("a field doesn't start with a dot; leave it out, "+
			"or write payload.%s if it's part of the name", text)
	case text[0] == '/':
		return parsePointer(text)
	}
	return Field{AtDottedPath, strings.TrimPrefix(text, "payload.")}, nil
}

var pointerEscapes = strings.NewReplacer("~1", "/", "~0", "~")

func parsePointer(text string) (Field, error) {
	path, ok := strings.CutPrefix(text, "/payload/")
	if !ok {
		return Field{}, errors.New("a JSON pointer must start with /payload/, as in /payload/items/0/sku")
	}
	for i := range len(path) {
		if path[i] == '~' && !isPointerEscape(path[i:]) {
			return Field{}, errors.New("in a JSON pointer, write ~0 for ~ and ~1 for /, as in /payload/a~1b")
		}
	}
	if !strings.ContainsAny(path, "/.") {
		// The payload is an object, so both kinds of path find the same member.
		return Field{AtDottedPath, pointerEscapes.Replace(path)}, nil
	}
	return Field{AtPointer, path}, nil
}

func isPointerEscape(text string) bool {
	return strings.HasPrefix(text, "~0") || strings.HasPrefix(text, "~1")
}

// fieldSet contains all fields of a query. A field's index in list is its slot.
type fieldSet struct {
	list []Field
	// dotted and pointers are the roots of two trees with the paths into the payload. They are nil
	// if there are no such paths.
	dotted, pointers *step
}

// add adds a field unless the set has it, and returns its slot.
func (s *fieldSet) add(f Field) (slot int) {
	slot = slices.Index(s.list, f)
	if slot >= 0 {
		return slot
	}
	slot = len(s.list)
	s.list = append(s.list, f)
	switch f.Origin {
	case AtDottedPath:
		s.dotted = s.dotted.with(strings.Split(f.Path, "."), slot)
	case AtPointer:
		names := strings.Split(f.Path, "/")
		for i := range names {
			names[i] = pointerEscapes.Replace(names[i])
		}
		s.pointers = s.pointers.with(names, slot)
	case InTopic, InEventID, InSource, InList:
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
