package query

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/oncelog/oncelog"
)

// sample has a few events, which show what the others probably look like.
type sample []Event

// readSample reads up to most events, or about sampleBytes. After an error, it returns what it has:
// the query itself will report a log that can't be read.
func readSample(ctx context.Context, log Log, q oncelog.Query, most int) (s sample) {
	q.Limit = most
	size := 0
	for r, err := range log.Events(ctx, q) {
		if err != nil {
			break
		}
		s = append(s, Event{
			ID: r.ID, Topic: []byte(r.Topic), EventID: []byte(r.EventID), Source: []byte(r.Source), Payload: r.Payload,
		})
		size += len(r.Payload)
		if size >= sampleBytes {
			break
		}
	}
	return s
}

func (s sample) size() (size int) {
	for i := range s {
		size += len(s[i].Payload)
	}
	return size
}

// matches reports whether an event meets a condition.
func (s sample) matches(condition string) bool {
	f, err := NewFilter([]string{condition}, nil)
	if err != nil {
		return false
	}
	for i := range s {
		if f.Match(&s[i]) {
			return true
		}
	}
	return false
}

// valuesOf returns up to largeSample values of a field that aren't missing.
func (s sample) valuesOf(f field) (values []value) {
	var fields fieldSet
	slot := fields.add(f)
	l := newLookup(&fields)
	keep := func(v value) (enough bool) {
		if len(l.scratch) > 0 {
			v.raw = bytes.Clone(v.raw) // the next value overwrites it
		}
		if !v.missing() {
			values = append(values, v)
		}
		return len(values) >= largeSample
	}
	for i, enough := 0, false; i < len(s) && !enough; i++ {
		if f.origin == inList {
			enough = l.anyValue(s[i].Payload, "."+f.path, keep)
		} else {
			l.load(&s[i])
			enough = keep(l.values[slot])
		}
	}
	return values
}

// These limit the paths of payloads that use their names as data, or are nested very deeply.
const (
	maxPaths     = 2000
	maxPathBytes = 200
)

// paths returns the paths of the payloads' fields, such as user.id and items[].sku, sorted.
func (s sample) paths() []string {
	var l lookup
	paths := make(map[string]bool)
	var visit func(p []byte, path string)
	visit = func(p []byte, path string) {
		if len(p) == 0 || len(path) > maxPathBytes || len(paths) >= maxPaths {
			return
		}
		if path != "" {
			paths[path[len("."):]] = true
		}
		switch p[0] {
		case '{':
			for name, member := range l.membersOf(p) {
				visit(member, path+"."+string(name))
			}
		case '[':
			path += "[]"
			paths[path[len("."):]] = true // even if the list is empty
			for _, element := range elementsOf(p) {
				visit(element, path)
			}
		}
	}
	for i := range s {
		visit(s[i].Payload, "")
	}
	return slices.Sorted(maps.Keys(paths))
}
