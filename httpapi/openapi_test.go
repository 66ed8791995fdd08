package httpapi_test

import (
	_ "embed"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

var (
	//go:embed openapi.json
	openAPIText string
	// openAPISchema is https://spec.openapis.org/oas/3.1/schema/2022-10-07.
	//go:embed testdata/openapi-3.1-schema.json
	openAPISchema string
)

func TestOpenAPIDocumentIsValid(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	require.Equal(t, openAPIText, call(t, new(fakeLog), "GET", "/openapi.json", "").Body.String())
	c := jsonschema.NewCompiler()
	require.NoError(t, c.AddResource("schema.json", parseJSON(t, openAPISchema)))
	schema, err := c.Compile("schema.json")
	require.NoError(t, err)
	require.NoError(t, schema.Validate(parseJSON(t, openAPIText)))

	for name := range openAPI().get("components", "schemas").value {
		openAPI().get("components", "schemas", name).compile(t)
	}
	require.Greater(t, openAPI().checkExamples(t), 30)
}

// TestOpenAPIDocumentHasTheStream checks the data of the events that GET /cluster sends.
func TestOpenAPIDocumentHasTheStream(t *testing.T) {
	t.Parallel()
	f := testFrame()
	text, err := wire.Encode(&f)
	require.NoError(t, err)
	require.NoError(t, openAPI().get("components", "schemas", "Frame").compile(t).Validate(parseJSON(t, string(text))))
	text, err = wire.Encode(&oncelog.History{Samples: []oncelog.Sample{f.Sample}, Changes: f.Changes})
	require.NoError(t, err)
	require.NoError(t, openAPI().get("components", "schemas", "History").compile(t).Validate(parseJSON(t, string(text))))
}

// TestOpenAPIDocumentHasEveryRoute compares the document with the server's table of routes.
// requireDescribed checks all responses in the tests of this package.
func TestOpenAPIDocumentHasEveryRoute(t *testing.T) {
	t.Parallel()
	server, _ := listen(t, new(fakeLog))
	described := make(map[string]string)
	for path := range openAPI().get("paths").value {
		item := openAPI().get("paths", path)
		for _, method := range []string{"GET, HEAD", "POST", "PUT", "PATCH", "DELETE"} {
			name, _, _ := strings.Cut(strings.ToLower(method), ",")
			if item.get(name).value != nil {
				described[path] += method + ", "
			}
		}
		described[path] += "OPTIONS"
	}
	require.Equal(t, server.Routes(), described)
}

// The text for a terminal names all paths, except those of the page.
func TestHomeNamesEveryPath(t *testing.T) {
	t.Parallel()
	text := call(t, new(fakeLog), "GET", "/", "").Body.String()
	for path := range openAPI().get("paths").value {
		if path != "/ui/{file}" && path != "/session" {
			require.Contains(t, text, path)
		}
	}
}

// requireDescribed requires that the document describes a response: its path, method, status and
// content type, and all of its fields.
func requireDescribed(t *testing.T, r *http.Request, w *httptest.ResponseRecorder) {
	t.Helper()
	if w.Code == http.StatusMisdirectedRequest || w.Code == http.StatusForbidden {
		return // The host and the origin are checked before the path.
	}
	path := openAPI().get("paths", pathInDocument(r.URL.Path))
	operation := path.get(strings.ToLower(strings.Replace(r.Method, http.MethodHead, http.MethodGet, 1)))
	answer := operation.get("responses", strconv.Itoa(w.Code))
	media, _, _ := strings.Cut(w.Header().Get("Content-Type"), ";")
	switch {
	case path.value == nil:
		require.Equal(t, http.StatusNotFound, w.Code, "%s is not in openapi.json", r.URL.Path)
	case r.Method == http.MethodOptions:
		require.Equal(t, http.StatusNoContent, w.Code)
	case operation.value == nil:
		require.Equal(t, http.StatusMethodNotAllowed, w.Code, "%s %s is not in openapi.json", r.Method, r.URL.Path)
	case answer.value == nil:
		require.Fail(t, "a status that is not in openapi.json", "%d for %s %s", w.Code, r.Method, r.URL.Path)
	case w.Code == http.StatusNoContent || w.Code == http.StatusNotModified || r.Method == http.MethodHead:
	case w.Code == http.StatusAccepted && media == "":
		require.Empty(t, w.Body.String())
	default:
		content := answer.get("content", media)
		require.NotNil(t, content.value, "%s for %s is not in openapi.json", media, r.URL.Path)
		content.checkBody(t, w.Body.String())
	}
}

// pathInDocument returns a path as it is in the document, with {id} instead of an id.
func pathInDocument(path string) string {
	if openAPI().get("paths", path).value != nil {
		return path
	}
	segments := strings.Split(path, "/")
	same := func(name, segment string) bool {
		return name == segment || segment != "" && strings.HasPrefix(name, "{")
	}
	// A fixed segment sorts before a parameter, and takes precedence over it.
	for _, described := range slices.Sorted(maps.Keys(openAPI().get("paths").value)) {
		if slices.EqualFunc(strings.Split(described, "/"), segments, same) {
			return described
		}
	}
	return path
}

type object = map[string]any

// part is an object in the document, with its URL. Its value is nil if there is no such object.
type part struct {
	value object
	url   string
}

// openAPI returns the whole document, with schemas that allow no unknown fields. The server's own
// document allows them in responses, so that clients accept the fields of later versions.
var openAPI = sync.OnceValue(func() part {
	root, err := jsonschema.UnmarshalJSON(strings.NewReader(openAPIText))
	if err != nil {
		panic(err)
	}
	for _, schema := range root.(object)["components"].(object)["schemas"].(object) {
		if schema := schema.(object); schema["properties"] != nil {
			schema["additionalProperties"] = false
		}
	}
	return part{root.(object), "openapi.json#"}
})

// get returns a part of p, and follows references.
func (p part) get(names ...string) part {
	for _, name := range names {
		value, _ := p.value[name].(object)
		p = part{value, p.url + "/" + url.PathEscape(strings.NewReplacer("~", "~0", "/", "~1").Replace(name))}
		if reference, ok := p.value["$ref"].(string); ok {
			p = openAPI().get(strings.Split(strings.TrimPrefix(reference, "#/"), "/")...)
		}
	}
	return p
}

// compile returns p as a compiled schema.
func (p part) compile(t *testing.T) *jsonschema.Schema {
	t.Helper()
	if schema, ok := compiled.Load(p.url); ok {
		return schema.(*jsonschema.Schema)
	}
	c := jsonschema.NewCompiler()
	require.NoError(t, c.AddResource("openapi.json", openAPI().value))
	schema, err := c.Compile(p.url)
	require.NoError(t, err)
	compiled.Store(p.url, schema)
	return schema
}

// compiled has the compiled schemas by URL.
var compiled sync.Map

// checkBody checks the body of a response. p has its schema.
func (p part) checkBody(t *testing.T, text string) {
	t.Helper()
	if p.get("schema").value["type"] == "string" {
		p.check(t, text)
		return
	}
	p.check(t, parseJSON(t, text))
}

// check checks a value, or each line of a stream. p has its schema.
func (p part) check(t *testing.T, value any) {
	t.Helper()
	schema := p.get("schema")
	line := schema.get("contentSchema")
	if line.value == nil {
		require.NoError(t, schema.compile(t).Validate(value))
		return
	}
	for text := range strings.Lines(value.(string)) {
		require.NoError(t, line.compile(t).Validate(parseJSON(t, text)), text)
	}
}

// checkExamples checks all examples in p against their schemas, and returns how many there are.
func (p part) checkExamples(t *testing.T) (count int) {
	t.Helper()
	if example := p.value["example"]; example != nil && p.value["schema"] != nil {
		p.check(t, example)
		count++
	}
	for name := range p.value {
		if _, ok := p.value[name].(object); ok && p.value["$ref"] == nil {
			count += p.get(name).checkExamples(t)
		}
	}
	return count
}

func parseJSON(t *testing.T, text string) any {
	t.Helper()
	value, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
	require.NoError(t, err, "%.1000s", text)
	return value
}
