package schema

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/santhosh-tekuri/jsonschema/v6"
)

// pathOf returns the place of a subschema in its document.
func pathOf(s *jsonschema.Schema) []string { return pathIn(s.Location) }

// pathIn returns the path in the fragment of a URL.
func pathIn(address string) []string {
	_, fragment, _ := strings.Cut(address, "#")
	fragment, _ = url.PathUnescape(fragment) // The library has escaped it.
	return slices.Collect(jsontext.Pointer(fragment).Tokens())
}

// keywordsOf returns a subschema as its author wrote it, or nil for true and false.
func keywordsOf(s *jsonschema.Schema, doc any) map[string]any {
	for _, name := range pathOf(s) {
		switch v := doc.(type) {
		case map[string]any:
			doc = v[name]
		case []any:
			i, _ := strconv.Atoi(name) // The library has followed the same path.
			doc = v[i]
		}
	}
	keywords, _ := doc.(map[string]any)
	return keywords
}

// onlyRefers reports whether a subschema ignores the keywords next to its $ref, as older drafts do.
func onlyRefers(s *jsonschema.Schema) bool { return s.Ref != nil && s.DraftVersion < 2019 }

// hasEmptyEnum reports whether an enum allows no value. The library would overlook it.
func hasEmptyEnum(s *jsonschema.Schema, doc any) bool {
	values, ok := keywordsOf(s, doc)["enum"].([]any)
	return ok && len(values) == 0 && !onlyRefers(s)
}

// find returns the path of the first member in v that matches, or nil. The library names what is wrong
// with a reference or a pattern, but not where it is.
func find(v any, matches func(name string, value any) bool) []string {
	members := membersOf(v)
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if matches(name, members[name]) {
			return []string{name}
		}
		if below := find(members[name], matches); below != nil {
			return append([]string{name}, below...)
		}
	}
	return nil
}

// findReference returns the pointer of the keyword that refers to a URL, or "".
func findReference(doc any, target string) string {
	file, _, _ := strings.Cut(target, "#")
	return pointer(find(doc, func(name string, value any) bool {
		ref, _ := value.(string)
		if ref == "" || ref == "#" || name != "$ref" && name != "$dynamicRef" && name != "$schema" {
			return false
		}
		// An error about another file leaves out the fragment.
		refFile, _, _ := strings.Cut(strings.TrimLeft(ref, "./"), "#")
		return strings.HasSuffix(target, ref) || refFile != "" && strings.HasSuffix(file, refFile)
	}))
}

// membersOf returns the members of an object, or the items of an array by their index.
func membersOf(v any) map[string]any {
	members, _ := v.(map[string]any)
	if items, ok := v.([]any); ok {
		members = make(map[string]any)
		for i, item := range items {
			members[strconv.Itoa(i)] = item
		}
	}
	return members
}

// describeSyntax names the place of a syntax error as an editor shows it, and the habit behind it.
func describeSyntax(text []byte, err error) string {
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	switch {
	case errors.Is(err, io.EOF):
		return "it's empty"
	case !ok:
		return err.Error()
	}
	before, rest := text[:syntax.ByteOffset], text[syntax.ByteOffset:]
	problem := syntax.Err.Error()
	switch first, _ := utf8.DecodeRune(rest); {
	case errors.Is(err, io.ErrUnexpectedEOF):
		problem = "the text ends before each bracket and quote is closed"
	case errors.Is(err, jsontext.ErrDuplicateName):
		problem = fmt.Sprintf("the name %q appears twice", clip(syntax.JSONPointer.LastToken()))
	case first == '/' || first == '#':
		problem = `JSON has no comments; use "$comment" or "description"`
	case strings.ContainsRune("'‘’“”„", first):
		problem = `JSON needs straight double quotes: "`
	case first == ',' && bytes.IndexAny(bytes.TrimSpace(rest[1:]), "]}") == 0:
		problem = "remove the comma before the closing bracket"
	case first == '`':
		problem = "remove the backticks around the schema"
	case len(bytes.TrimSpace(before)) <= len("tru") && bytes.Contains(rest, []byte(": ")):
		problem += "; if the schema is YAML, convert it to JSON"
	}
	column := 1 + utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])
	return fmt.Sprintf("line %d, column %d: %s", 1+bytes.Count(before, []byte("\n")), column, problem)
}
