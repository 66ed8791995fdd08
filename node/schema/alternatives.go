package schema

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
)

// alternative is a subschema of an anyOf or a oneOf that a value doesn't match. Its details show
// whether the sender can have meant it.
type alternative struct {
	mismatch *jsonschema.ValidationError
	// wrongType and wrongValue are set if the value itself has another type, or fails an enum or a const.
	wrongType, wrongValue string
	// wrongMembers has the members that fail a const, by name.
	wrongMembers map[string]string
	// missing has the required members that the value lacks.
	missing map[string]bool
}

// inspect notes the faults in e. depth is the length of the value's path.
func (a *alternative) inspect(e *jsonschema.ValidationError, depth int) {
	below := e.InstanceLocation[min(depth, len(e.InstanceLocation)):]
	switch k := e.ErrorKind.(type) {
	case *kind.Schema, *kind.Group, *kind.Reference, *kind.AllOf:
		// Nested alternatives are left out, so that each error is inspected only once.
		for _, cause := range e.Causes {
			a.inspect(cause, depth)
		}
	case *kind.Required:
		if len(below) == 0 {
			for _, name := range k.Missing {
				a.missing[name] = true
			}
		}
	default:
		switch {
		case len(below) == 0 && fails[wrongType, *kind.Type](k):
			a.wrongType = describe(k)
		case len(below) == 0 && fails[wrongValue, *kind.Enum](k):
			a.wrongValue = describe(k)
		case len(below) == 1 && failsConst(k):
			a.wrongMembers[below[0]] = describe(k)
		}
	}
}

// fails reports whether an error is of a keyword. A guard reports the keyword as a Guarded. The schemas
// of the drafts have no guards, so the library reports it as a Plain.
func fails[Guarded error, Plain jsonschema.ErrorKind](k jsonschema.ErrorKind) bool {
	if format, ok := k.(*kind.Format); ok {
		_, ok = errors.AsType[Guarded](format.Err)
		return ok
	}
	_, ok := k.(Plain)
	return ok
}

// failsConst reports whether an error is of a const, or of an enum with one value.
func failsConst(k jsonschema.ErrorKind) bool {
	format, ok := k.(*kind.Format)
	if !ok {
		return false
	}
	wrong, _ := errors.AsType[wrongValue](format.Err)
	return wrong.isConst
}

// collectAlternatives adds the faults of the alternative that the sender meant. It rules out those for
// another type, as in "null or an object", then those for another value, and then those with another
// tag, as in {"kind": "refund"}. If several remain, it can only add what all of them lack, or detail.
func (l *faultList) collectAlternatives(e *jsonschema.ValidationError, detail string) {
	path := e.InstanceLocation
	left := make([]*alternative, len(e.Causes))
	for i, cause := range e.Causes {
		left[i] = &alternative{mismatch: cause, wrongMembers: map[string]string{}, missing: map[string]bool{}}
		left[i].inspect(cause, len(path))
	}
	// ruleOut removes the alternatives that have a reason. If all have one, these reasons are the fault.
	ruleOut := func(at []string, reason func(*alternative) string) {
		if len(left) < 2 {
			return
		}
		var reasons []string
		left = slices.DeleteFunc(left, func(a *alternative) bool {
			reasons = append(reasons, reason(a))
			return reason(a) != ""
		})
		if len(left) == 0 {
			l.add(at, either(reasons))
		}
	}
	ruleOut(path, func(a *alternative) string { return a.wrongType })
	ruleOut(path, func(a *alternative) string { return a.wrongValue })
	if possible := slices.DeleteFunc(slices.Clone(left), hasWrongMembers); len(possible) > 0 {
		left = possible
	}
	if tags := namesInAll(left, func(a *alternative) map[string]string { return a.wrongMembers }); len(tags) > 0 {
		ruleOut(append(slices.Clip(path), tags[0]), func(a *alternative) string { return a.wrongMembers[tags[0]] })
	}
	switch missing := namesInAll(left, func(a *alternative) map[string]bool { return a.missing }); {
	case len(e.Causes) > 0 && len(left) == 0: // ruleOut has added the fault
	case len(left) == 1:
		l.collect(left[0].mismatch)
	case len(missing) > 0:
		l.add(path, "is required", missing...)
	default: // A oneOf has no causes if several alternatives match.
		l.add(path, detail)
	}
}

func hasWrongMembers(a *alternative) bool { return len(a.wrongMembers) > 0 }

// namesInAll returns the names that a map of each alternative has, in order.
func namesInAll[V comparable](all []*alternative, of func(*alternative) map[string]V) []string {
	if len(all) == 0 {
		return nil
	}
	var none V
	return slices.DeleteFunc(slices.Sorted(maps.Keys(of(all[0]))), func(name string) bool {
		return slices.ContainsFunc(all, func(a *alternative) bool { return of(a)[name] == none })
	})
}

// either joins details such as "must be null" and "must be a string".
func either(details []string) string {
	var distinct []string
	for _, detail := range details {
		detail = strings.TrimPrefix(detail, "must be ")
		if !slices.Contains(distinct, detail) {
			distinct = append(distinct, detail)
		}
		if len(distinct) > maxClip/len(" or ") {
			break
		}
	}
	return "must be " + clip(strings.Join(distinct, " or "))
}
