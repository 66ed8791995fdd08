package schema

import (
	"cmp"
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
	// wrongMembers has the members that fail an enum or a const, by name.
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
		case len(below) == 1 && fails[wrongValue, *kind.Enum](k):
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
	for _, name := range l.tags.among(left) {
		ruleOut(append(slices.Clip(path), name), func(a *alternative) string { return a.wrongMembers[name] })
	}
	switch missing := missingInAll(left); {
	case len(e.Causes) > 0 && len(left) == 0: // ruleOut has added the fault
	case len(left) == 1:
		l.collect(left[0].mismatch)
	case len(missing) > 0:
		l.add(path, "is required", missing...)
	default: // A oneOf has no causes if several alternatives match.
		l.add(path, detail)
	}
}

func missingInAll(all []*alternative) []string {
	if len(all) == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all[0].missing)), func(name string) bool {
		return slices.ContainsFunc(all, func(a *alternative) bool { return !a.missing[name] })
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

// tags counts, by the name of a member, the subschemas that fix its value. A member that several of
// them fix probably tells alternatives apart.
type tags map[string]struct{ consts, enums int }

// countTags must run before the guards take over the keywords.
func countTags(all []*jsonschema.Schema) tags {
	t := make(tags)
	for _, s := range all {
		for name, member := range s.Properties {
			for member.Const == nil && member.Enum == nil && member.Ref != nil { // Loops were rejected.
				member = member.Ref
			}
			n := t[name]
			switch {
			case member.Const != nil, member.Enum != nil && len(member.Enum.Values) == 1:
				n.consts++
			case member.Enum != nil:
				n.enums++
			default:
				continue
			}
			t[name] = n
		}
	}
	return t
}

// maxTags limits the work for one value. Two tags are common, such as a kind and a version.
const maxTags = 4

// among returns the tags that some of the alternatives fail, the most telling one first.
func (t tags) among(all []*alternative) []string {
	failed := make(map[string]int)
	for _, a := range all {
		for name := range a.wrongMembers {
			if t[name].consts+t[name].enums > 1 {
				failed[name]++
			}
		}
	}
	names := slices.SortedFunc(maps.Keys(failed), func(a, b string) int {
		// A member that all alternatives fail says least about which one was meant.
		return cmp.Or(t[b].consts-t[a].consts, failed[b]%len(all)-failed[a]%len(all), cmp.Compare(a, b))
	})
	return names[:min(len(names), maxTags)]
}
