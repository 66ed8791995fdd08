package schema

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

const draft7 = `"$schema":"http://json-schema.org/draft-07/schema#"`

// warningsAbout returns the warnings about a valid schema, one per line.
func warningsAbout(t *testing.T, document string) string {
	t.Helper()
	require.NoError(t, Vet([]byte(document)), document)
	var lines []string
	for _, w := range Warnings([]byte(document)) {
		lines = append(lines, w.Value+" "+w.Detail)
	}
	return strings.Join(lines, "\n")
}

func TestANewSchemaMustCheckWhatItSeemsTo(t *testing.T) {
	const inner = `{"required":["a"]}`
	for _, tc := range [][2]string{
		{`{"requried":["a"]}`, `/requried isn't a keyword, so it checks nothing; did you mean "required"?`},
		{`{"Properties":{"a":{"type":"null"}}}`, `did you mean "properties"?`},
		{`{"additional_properties":false}`, `did you mean "additionalProperties"?`},
		{field(`{"ref":"#"}`), `/properties/a/ref isn't a keyword, so it checks nothing; did you mean "$ref"?`},
		{field(`{"items":{"anyOf":[{"minlength":1}]}}`), `/properties/a/items/anyOf/0/minlength isn't`},
		{`{"properties":{"a/b c":{"min":1}}}`, `/properties/a~1b c/min isn't a keyword, so it checks nothing; did you`},
		{`{"$defs":{"unused":{"tpye":"null"}}}`, `/$defs/unused/tpye isn't a keyword`},
		{`{"tokens":{"type":"integer"}}`, `describe a field within "properties"`},
		{`{"topic":"usage","schema":` + inner + `}`, "checks nothing, but contains a schema at /schema; set only"},
		{`{"$jsonSchema":` + inner + `}`, "contains a schema at /$jsonSchema"},
		{`{"$defs":{"Usage":` + inner + `}}`, `add "$ref": "#/$defs/Usage"`},
		{`{"openapi":"3.1.0","components":{"schemas":{"U":` + inner + `}}}`, "a schema at /components/schemas/U;"},
		{`{"subject":"usage","schema":"{\"required\":[\"a\"]}"}`, "contains a schema at /schema"},
	} {
		document := []byte(tc[0])
		var invalid *oncelog.ValidationError
		require.ErrorAs(t, Vet(document), &invalid, tc[0])
		require.Len(t, invalid.Fields, 1, tc[0])
		assert.Contains(t, invalid.Fields[0].Pointer+" "+invalid.Fields[0].Detail, tc[1], tc[0])
		assert.Empty(t, Warnings(document), tc[0])
		_, err := Compile(document)
		assert.NoError(t, err, "a stored schema must still load")
	}
}

func TestSchemasThatCheckLessThanTheySeemTo(t *testing.T) {
	const inner = `{"required":["a"]}`
	for _, tc := range [][2]string{
		{field(`{"type":"string","nullable":true}`), `add "null" to the type`},
		{`{"type":"object","user":` + inner + `}`, `/user isn't a keyword, so it checks nothing; describe a field`},
		{`{"customer":"acme"}`, `/customer isn't a keyword`},
		{`{"$defs":{"unused":{"typ":"null"}}}`, `/$defs/unused/typ isn't a keyword`},
		{`{"note":{"en":"x"}}`, `/note isn't a keyword`},
		{`{"cost":1}`, `/cost isn't a keyword`},
		{`{"@type":"Usage"}`, `/@type isn't a keyword`},
		{`{"type":"object","container":true}`, `/container isn't a keyword`},
		{`{"required":["a"],"requires":["b"]}`, `/requires isn't a keyword`},
		{field(`{"type":"integer","unique":true}`), `/properties/a/unique isn't a keyword`},
		{field(`{"enum":["a"],"errorMessage":{"enum":"must be a"}}`), `/properties/a/errorMessage isn't a keyword`},
		{`{"note":"ask billing first"}`, `/note isn't a keyword`},
		{`{"descriptio":"usage"}`, `did you mean "description"?`},
		{`{"origin":{"type":"generated"}}`, `/origin isn't a keyword`},

		{`{"properties":{"event_id":true,"payload":` + inner + `}}`, "/properties/payload suggests a schema for whole"},
		{`{"type":"array"}`, "/type rejects every event"},
		{`{"enum":[]}`, "/enum is empty, so it rejects every value"},
		{`{"properties":{"additionalProperties":false}}`, `move it out of "properties"`},

		{field(`{"format":"datetime"}`), `/properties/a/format checks nothing, because the format is unknown; did you`},
		{field(`{"format":"phone"}`), `use "pattern" instead`},
		{field(`{"type":"string","minimum":1}`), "it's only for numbers, and the value must be a string"},
		{field(`{"type":"array","maxLength":1}`), "it's only for strings"},
		{`{"then":` + inner + `}`, `/then checks nothing without "if" next to it`},
		{`{"if":` + inner + `}`, `/if checks nothing without "then" or "else" next to it`},
		{field(`{"items":true,"additionalItems":false}`), "checks nothing in draft 2020"},
		{`{` + draft7 + `,"unevaluatedProperties":false}`, "/unevaluatedProperties checks nothing in draft 7"},
		{`{` + draft7 + `,"$ref":"#/definitions/a","required":["b"],"definitions":{"a":true}}`, `next to "$ref"`},
	} {
		got := warningsAbout(t, tc[0])
		assert.Contains(t, got, tc[1], tc[0])
		assert.NotContains(t, got, "\n", tc[0])
	}
	require.Len(t, Warnings([]byte("{"+repeated(`"k#":1`, 500)+"}")), maxWarnings)
	require.Empty(t, Warnings([]byte(`{"type":"int","requried":[]}`)), "the error comes first")
}

func TestOrdinarySchemasGetNoWarning(t *testing.T) {
	for _, document := range []string{
		`true`, `false`, `{}`, `{"type":"object"}`, `{"title":"Anything","x-owner":{"requried":1}}`,
		`{"x-draft":{"required":["a"]}}`, `{"type":"object","examples":[{"event":"x","properties":{"plan":"pro"}}]}`,
		`{"properties":{"requried":true,"type":{"const":{"min":1}},"payload":true},"default":{"foo":1}}`,
		`{"type":"object","examples":[{"required":true}]}`,
		field(`{"type":["integer","null"],"minimum":0,"format":"int64","example":3}`),
		field(`{"type":"string","format":"date-time","description":"when"}`),
		`{"$ref":"#/components/schemas/U","components":{"schemas":{"U":{"required":["a"]}}}}`,
		`{` + draft7 + `,"$ref":"#/definitions/a","title":"A","definitions":{"a":{"if":true,"else":false}}}`,
		`{` + draft7 + `,"$ref":"#/definitions/a","type":"object","definitions":{"a":{"type":"object"}}}`,
		`{"$id":"https://example.com/s","$defs":{"n":{"$id":"n","type":"null"}},"additionalProperties":{"$ref":"n"}}`,
	} {
		assert.Empty(t, warningsAbout(t, document), document)
	}
	for _, format := range formats {
		assert.Empty(t, warningsAbout(t, field(`{"format":"`+format+`"}`)))
	}
}

func TestAnEmptyEnumMatchesNothing(t *testing.T) {
	assert.Equal(t, "/payload is not allowed by the schema", check(t, `{"enum":[]}`, `{}`))
	assert.Equal(t, "/payload/a is not allowed by the schema", check(t, field(`{"allOf":[{"enum":[]}]}`), `{"a":1}`))
	assert.Empty(t, check(t, `{"not":{"enum":[]}}`, `{}`))
	assert.Empty(t, check(t, `{"const":{"enum":[]}}`, `{"enum":[]}`))
}
