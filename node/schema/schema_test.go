package schema

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// check returns the faults of a payload that is alone in its request, one per line.
func check(t testing.TB, document, payload string) string {
	t.Helper()
	s, err := Compile([]byte(document))
	require.NoError(t, err)
	faults, err := s.Check(t.Context(), []byte(payload), NewBudget(1, len(payload)))
	require.NoError(t, err)
	var lines []string
	for _, f := range faults {
		lines = append(lines, f.Pointer+" "+f.Detail)
	}
	return strings.Join(lines, "\n")
}

// repeated returns n texts with commas between them. Each # in a text is replaced by its index.
func repeated(text string, n int) string {
	all := make([]string, n)
	for i := range all {
		all[i] = strings.ReplaceAll(text, "#", fmt.Sprint(i))
	}
	return strings.Join(all, ",")
}

func nested(depth int, inner string) string {
	return strings.Repeat(`{"a":`, depth) + inner + strings.Repeat("}", depth)
}

// field returns a schema that applies another one to the field a.
func field(schema string) string { return `{"properties":{"a":` + schema + `}}` }

func TestFaultsNameThePlaceAndTheRule(t *testing.T) {
	for _, tc := range [][3]string{
		{`true`, `{}`, ""},
		{`false`, `{}`, "/payload is not allowed by the schema"},
		{`{"required":["a/b","c"]}`, `{}`, "/payload/a~1b is required\n/payload/c is required"},
		{`{"additionalProperties":false}`, `{"x":1}`, "/payload/x is not allowed by the schema"},
		{`{"unevaluatedProperties":false,"allOf":[` + field("true") + `]}`, `{"a":1,"x":1}`, "/payload/x is not allowed by the schema"},
		{`{"dependentRequired":{"a":["b"]}}`, `{"a":1}`, `/payload/b is required together with "a"`},
		{field(`{"type":"integer"}`), `{"a":"lots"}`, "/payload/a must be an integer"},
		{field(`{"type":"integer"}`), `{"a":1.0e2}`, ""},
		{field(`{"maximum":9007199254740992}`), `{"a":9007199254740993}`, "/payload/a must be at most 9007199254740992"},
		{field(`{"multipleOf":0.01}`), `{"a":0.015}`, "/payload/a must be a multiple of 0.01"},
		{field(`{"enum":["<",1]}`), `{"a":"1"}`, `/payload/a must be one of "<", 1`},
		{field(`{"items":{"minLength":1}}`), `{"a":["x",""]}`, "/payload/a/1 must have at least 1 character"},
		{field(`{"uniqueItems":true}`), `{"a":[1,2,1.0]}`, "/payload/a must have unique items, but items 0 and 2 are equal"},
		{field(`{"format":"email"}`), `{"a":"hunter2"}`, "/payload/a must have the format email"},
		{field(`{"format":"regex"}`), `{"a":"(?i)("}`, "/payload/a must have the format regex"},
		{field(`{"format":"shoe-size"}`), `{"a":"x"}`, ""},
		{field(`{"pattern":"^\\d+$"}`), `{"a":"x"}`, `/payload/a must match the pattern ^\d+$`},
		{field(`{"anyOf":[{"type":"null"},{"required":["b"]}]}`), `{"a":{}}`, "/payload/a/b is required"},
		{field(`{"oneOf":[true,true]}`), `{"a":1}`, "/payload/a must match exactly one of the alternatives in oneOf"},
		{field(`{"contains":{"const":1}}`), `{"a":[]}`, "/payload/a doesn't meet the schema's contains"},
		{`{"$schema":"http://json-schema.org/draft-04/schema#","properties":{"a":{"minimum":1,"exclusiveMinimum":true}}}`, `{"a":1}`, "/payload/a must be more than 1"},
		{`{"$id":"https://example.com/s","$defs":{"n":{"type":"null"}},"properties":{"a":{"$ref":"https://example.com/s#/$defs/n"}}}`, `{"a":1}`, "/payload/a must be null"},
	} {
		assert.Equal(t, tc[2], check(t, tc[0], tc[1]), "%s for %s", tc[0], tc[1])
	}
	require.Len(t, strings.Split(check(t, `{"additionalProperties":false}`, "{"+repeated(`"#":1`, 500)+"}"), "\n"), maxFaults)
}

func TestInvalidSchemasAreRejected(t *testing.T) {
	file := filepath.Join(t.TempDir(), "other.json")
	require.NoError(t, os.WriteFile(file, []byte("true"), 0o600))
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	defer server.Close()
	for document, want := range map[string]string{
		`{`:                                     "is not JSON",
		`{} {}`:                                 "single JSON value",
		`{"type":"string","type":"null"}`:       "is not JSON",
		`7`:                                     "must be a boolean or an object",
		field(`{"type":"int"}`):                 "/properties/a/type",
		`{"pattern":"(?=a)"}`:                   "/pattern must be a pattern in the syntax of RE2",
		`{"$ref":"#/$defs/missing"}`:            "not found",
		`{"$ref":"file://` + file + `"}`:        "outside the schema",
		`{"$schema":"file://` + file + `"}`:     "outside the schema",
		`{"$ref":"` + server.URL + `"}`:         "outside the schema",
		`{"$ref":"other.json"}`:                 `"other.json", which is outside the schema`,
		`{"$defs":{"a":{"$ref":"other.json"}}}`: "outside the schema",
		`{"$ref":"` + jsonschema.Draft7.String() + `"}`:                                                "outside the schema",
		`{"$defs":{"` + strings.Repeat("x", 30_000) + `":{"allOf":[` + repeated("{}", 10_000) + `]}}}`: "deeply nested",

		`{"anyOf":[{"$ref":"#"}]}`:                                           "in a loop",
		`{"minimum":1e9999999}`:                                              "/minimum must have at most 400 digits",
		`{"pattern":"` + strings.Repeat("a{1000}", 300) + `"}`:               "patterns too large",
		`{"pattern":"(?i)` + strings.Repeat("[B-\U0001E942]", 5000) + `"}`:   "patterns too large",
		`{"pattern":"` + strings.Repeat(`\\pL`, 15_000) + `"}`:               "patterns too large",
		strings.Repeat(`{"not":`, 8000) + "true" + strings.Repeat("}", 8000): "nests deeper",
	} {
		_, err := Compile([]byte(document))
		require.ErrorIs(t, err, oncelog.ErrInvalid, "%.80s", document)
		require.ErrorContains(t, err, want, "%.80s", document)
	}
	require.Zero(t, requests.Load())
}

func TestNumbersAreLimited(t *testing.T) {
	for number, valid := range map[string]bool{
		"1e400": true, "-1E-400": true, "1e+0000400": true, "0." + strings.Repeat("1", 399): true,
		"1e401": false, "1e-401": false, "1e9999999": false, "0e99999999999999999999999": false, strings.Repeat("1", 401): false,
	} {
		got := check(t, field(`{"minimum":-1}`), `{"a":`+number+`}`)
		assert.Equal(t, valid, got == "", number)
		assert.Equal(t, !valid, strings.HasPrefix(got, "/payload/a must have at most 400 digits"), number)
	}
}

const exponential = `{"anyOf":[{"properties":{"a":{"$ref":"#"}},"required":["x"]},{"properties":{"a":{"$ref":"#"}},"required":["y"]}]}`

// costly has schemas and payloads that would take the library seconds, or forever.
var costly = map[string][2]string{
	"recursive anyOf":         {exponential, nested(16, "{}")},
	"recursive anyOf, padded": {exponential, `{"pad":"` + strings.Repeat("x", 1e6) + `","a":` + nested(60, "{}") + "}"},
	"under not":               {`{"not":` + field(`{"allOf":[{"$ref":"#/not"},{"$ref":"#/not"}]}`) + `}`, nested(60, "{}")},
	"behind a dynamic anchor": {
		`{"$ref":"inner","$defs":{"a b":{"$dynamicAnchor":"x","properties":{"a":{"allOf":[{"$ref":"#x"},{"$ref":"#x"}]}}},` +
			`"inner":{"$id":"inner","$dynamicRef":"#x","$defs":{"x":{"$dynamicAnchor":"x"}}}}}`, nested(60, "{}"),
	},
	"many alternatives": {field(`{"items":{"anyOf":[` + repeated(`{"type":"null"}`, 1000) + `]}}`), `{"a":[` + repeated("1", 100_000) + `]}`},
	"many booleans":     {field(`{"items":{"allOf":[` + repeated(`true`, 1000) + `]}}`), `{"a":[` + repeated("1", 100_000) + `]}`},
	"many names":        {field(`{"items":{"required":[` + repeated(`"#"`, 5000) + `]}}`), `{"a":[` + repeated("{}", 100_000) + `]}`},
	"wide pattern":      {field(`{"pattern":"[a-z]{1000}!"}`), `{"a":"` + strings.Repeat("x", 1e6) + `"}`},
	"long fractions":    {field(`{"items":{"multipleOf":3e-400}}`), `{"a":[` + repeated("3e400", 150_000) + `]}`},
	"patterns as data":  {field(`{"format":"regex"}`), `{"a":"` + strings.Repeat(`\\pL`, 200_000) + `"}`},
}

func TestCostlyChecksEnd(t *testing.T) {
	testenv.Slow(t)
	for name, tc := range costly {
		assert.Equal(t, "/payload "+NewBudget(1, 1).exceeded(), check(t, tc[0], tc[1]), name)
	}
}

func BenchmarkCostlyChecks(b *testing.B) {
	for name, tc := range costly {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				check(b, tc[0], tc[1])
			}
		})
	}
}

func BenchmarkCostlySchemas(b *testing.B) {
	for name, document := range map[string]string{
		"subschemas":  `{"allOf":[` + repeated("{}", 21_000) + `]}`,
		"definitions": `{"$defs":{` + repeated(`"#":{}`, 6000) + `}}`,
		"anchors":     `{"examples":[` + repeated(`{"$dynamicAnchor":"a#"}`, 2400) + `]}`,
		"depth":       strings.Repeat(`{"items":`, maxDepth-4) + `{"allOf":[` + repeated("{}", 1000) + `]}` + strings.Repeat("}", maxDepth-4),
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				_, _ = Compile([]byte(document))
			}
		})
	}
}

func TestLargeOrdinaryPayloadsAreWithinTheBudget(t *testing.T) {
	testenv.Slow(t)
	for name, tc := range map[string][2]string{
		"digits":     {field(`{"items":{"type":"integer","minimum":0}}`), `{"a":[` + repeated("1", 500_000) + `]}`},
		"unique":     {field(`{"uniqueItems":true}`), `{"a":[` + repeated("#", 150_000) + `]}`},
		"long enum":  {field(`{"items":{"enum":[` + repeated("#", 10_000) + `]}}`), `{"a":[` + repeated("9999", 10_000) + `]}`},
		"base64":     {field(`{"pattern":"^[A-Za-z0-9+/]*={0,2}$"}`), `{"a":"` + strings.Repeat("x", 1e6) + `"}`},
		"deep tree":  {`{"anyOf":[{"type":"null"},` + field(`{"$ref":"#"}`) + `]}`, nested(oncelog.MaxPayloadDepth, "null")},
		"many kinds": {`{"oneOf":[` + repeated(`{"required":["a"],"properties":{"a":{"const":#},"b":{"type":"string"}}}`, 500) + `]}`, `{"a":499,"b":""}`},
	} {
		assert.Empty(t, check(t, tc[0], tc[1]), name)
	}
}

func TestARequestHasOneBudget(t *testing.T) {
	largest := NewBudget(oncelog.MaxBatchEvents, oncelog.MaxBodyBytes)
	require.LessOrEqual(t, largest.perPayload*oncelog.MaxBatchEvents+largest.perByte*oncelog.MaxBodyBytes, 2*maxSteps)
	require.Contains(t, largest.exceeded(), "fewer events")
	require.Equal(t, NewBudget(1, 2), NewBudget(1000, 2e6), "a line of a stream gets the same steps in any batch")

	s, err := Compile([]byte(`{"additionalProperties":{"type":"string","pattern":"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$"}}`))
	require.NoError(t, err)
	faults, err := s.Check(t.Context(), []byte("{"+repeated(`"#":"123e4567-e89b-12d3-a456-426614174000"`, 7)+"}"), largest)
	require.NoError(t, err)
	require.Empty(t, faults)
}

func TestConcurrentChecksDoNotShareSteps(t *testing.T) {
	s, err := Compile([]byte(exponential))
	require.NoError(t, err)
	var group sync.WaitGroup
	for i := range 16 {
		payload := []string{`{"x":1}`, nested(20, "{}")}[i%2]
		group.Go(func() {
			for range 10 {
				faults, err := s.Check(t.Context(), []byte(payload), NewBudget(1, 1))
				if assert.NoError(t, err) {
					assert.Len(t, faults, i%2)
				}
			}
		})
	}
	group.Wait()

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	faults, err := s.Check(ended, []byte(`{}`), NewBudget(1, 1))
	require.ErrorIs(t, err, context.Canceled)
	require.Empty(t, faults, "running out of time isn't the payload's fault")
}

// generator creates small random schemas and values that often match each other.
type generator struct{ *rand.Rand }

func (g generator) pick(texts ...string) string { return texts[g.IntN(len(texts))] }

func (g generator) value(depth int) string {
	if depth == 0 || g.IntN(2) == 0 {
		return g.pick("null", "true", "false", "0", "-0", "1", "1.0", "10e-1", "1.5", `""`, `"1"`, `"a"`, `"n"`, "[]", "{}")
	}
	return fmt.Sprintf(g.pick(`[%s,%s]`, `{"a":%s,"b":%s}`, `{"b":%s,"a":%s}`, `[[%s],%s]`), g.value(depth-1), g.value(depth-1))
}

func (g generator) schema(depth int) string {
	if depth == 0 {
		return g.pick("true", "false", "{}")
	}
	sub := func() string { return g.schema(depth - 1) }
	keywords := []string{
		`"type":` + g.pick(`"integer"`, `"number"`, `"object"`, `"array"`, `["string","null"]`, `["boolean","integer"]`),
		`"const":` + g.value(1), `"enum":[` + g.value(1) + "," + g.value(0) + "]", `"uniqueItems":true`, `"minimum":1`,
		`"pattern":"^a"`, `"format":"date"`, `"required":["a"]`, `"not":` + sub(), `"items":` + sub(), `"contains":` + sub(),
		`"properties":{"a":` + sub() + "}", `"unevaluatedProperties":` + sub(), `"unevaluatedItems":` + sub(),
		`"` + g.pick("anyOf", "oneOf", "allOf") + `":[` + sub() + "," + sub() + "]", `"if":` + sub() + `,"then":` + sub(),
	}
	g.Shuffle(len(keywords), func(i, j int) { keywords[i], keywords[j] = keywords[j], keywords[i] })
	return "{" + strings.Join(keywords[:1+g.IntN(3)], ",") + "}"
}

func TestGuardsAgreeWithTheLibrary(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(1, 2))}
	parse := func(text string) any {
		v, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
		require.NoError(t, err)
		return v
	}
	results := make(map[bool]int)
	for range 600 {
		document := g.schema(3)
		compiler := jsonschema.NewCompiler()
		compiler.AssertFormat()
		require.NoError(t, compiler.AddResource(location, parse(document)))
		plain := compiler.MustCompile(location)
		guarded, err := Compile([]byte(document))
		require.NoError(t, err, document)
		for range 40 {
			payload := g.value(2)
			faults, err := guarded.Check(t.Context(), []byte(payload), NewBudget(1, 1))
			require.NoError(t, err)
			require.Equal(t, plain.Validate(parse(payload)) == nil, faults == nil, "%s for %s", document, payload)
			results[faults == nil]++
		}
	}
	require.Greater(t, min(results[true], results[false]), 5000)
}

func TestPatternsAgreeWithPackageRegexp(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(3, 4))}
	compile := (&meter{left: math.MaxInt}).patterns()
	for range 2000 {
		var text string
		for range 1 + g.IntN(4) {
			text += g.pick("a", "é", ".", "(?s:.)", "(?i:A)", "[^a]", `\b`, "^", "$", "(?m:^)", "(a|b*)", "(|a)", `\d`) + g.pick("", "", "", "*", "+?", "{2}", "{0,2}", "|")
		}
		own, err := compile(text)
		require.NoError(t, err, text)
		standard := regexp.MustCompile(text)
		for range 20 {
			var s bytes.Buffer
			for range g.IntN(5) {
				s.WriteString(g.pick("a", "a", "A", "b", "é", "1", " ", "\n"))
			}
			require.Equal(t, standard.MatchString(s.String()), own.MatchString(s.String()), "%q in %q", text, &s)
		}
	}
}
