package schema

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestFaultsNameTheFieldOfTheAlternativeThatWasMeant(t *testing.T) {
	const (
		sale = `{"required":["kind","total"],"properties":{"kind":{"const":"sale"},"total":{"type":"number"},` +
			`"currency":{"enum":["EUR","USD"]},"version":{"const":2}}}`
		refund = `{"required":["kind","of"],"properties":{"kind":{"enum":["refund"]},"of":{"type":"string"},` +
			`"currency":{"enum":["EUR"]}}}`
		inline     = `{"oneOf":[` + sale + `,` + refund + `]}`
		referenced = `{"anyOf":[{"type":"null"},{"$ref":"#/$defs/s"},{"allOf":[{"$ref":"#/$defs/r"}]}],` +
			`"$defs":{"s":` + sale + `,"r":` + refund + `}}`
	)
	for payload, want := range map[string]string{
		`{"kind":"sale","total":"5"}`:               "/payload/total must be a number",
		`{"kind":"refund"}`:                         "/payload/of is required",
		`{"kind":"sale","total":5,"version":1}`:     "/payload/version must be 2",
		`{"kind":"refund","of":"","currency":"US"}`: `/payload/currency must be one of "EUR"`,
		`{"kind":"gift"}`:                           `/payload/kind must be "sale" or one of "refund"`,
		`{"total":5}`:                               "/payload/kind is required",
	} {
		assert.Equal(t, want, check(t, inline, payload), payload)
		assert.Equal(t, want, check(t, referenced, payload), payload)
	}
	for _, tc := range [][3]string{
		{`{"anyOf":[{"type":"integer"},{"type":"null"}]}`, `"1"`, "must be an integer or null"},
		{`{"oneOf":[{"const":1},{"const":"a"},{"type":"null"}]}`, `2`, `must be 1 or "a"`},
		{`{"anyOf":[{"const":"none"},{"minimum":3}]}`, `2`, "must be at least 3"},
		{`{"anyOf":[{"required":["b"]},{"required":["c"]}]}`, `{}`, "must match one of the alternatives in anyOf"},
		// One enum is no tag: the sender may well have meant the first alternative.
		{`{"anyOf":[{"properties":{"b":{"enum":[1,2]}}},{"required":["c"]}]}`, `{"b":3}`, "must match one of the"},
	} {
		assert.Contains(t, check(t, field(tc[0]), `{"a":`+tc[1]+`}`), "/payload/a "+tc[2])
	}
}

func TestMistakesInASchemaHaveAPlace(t *testing.T) {
	for _, tc := range [][2]string{
		{field(`{"type":"int"}`), `/properties/a/type must be one of "array", "boolean", "integer"`},
		{field(`{"type":["null","text"]}`), `/properties/a/type/1 must be one of "array"`},
		{field(`{"required":true}`), "/properties/a/required must be an array"},
		{field(`"string"`), "/properties/a must be a boolean or an object"},
		{`{` + draft7 + `,"items":{"minimum":"1"}}`, "/items/minimum must be a number"},
		{`{` + draft7 + `,"dependencies":{"a":[1]}}`, "/dependencies/a/0 must be a string"},
		{`{"$ref":"#/parts/a","parts":{"a":{"minimum":"1"}}}`, "/parts/a/minimum must be a number"},
		{field(`{"$ref":"#/$defs/usr"}`), `/properties/a/$ref refers to "#/$defs/usr", which was not found`},
		{field(`{"$ref":"#usr"}`), `/properties/a/$ref refers to "#usr", which was not found`},
		{field(`{"$ref":"./user.json#/a"}`), `/properties/a/$ref refers to "user.json", which is outside`},
		{`{"$schema":"http://json-schema.org/draft-03/schema#"}`, "/$schema refers to"},
		{field(`{"allOf":[{"$ref":"#/properties/a"}]}`), "/properties/a refers to itself in a loop"},
		{field(`{"patternProperties":{"(?=x)":true}}`), "/properties/a/patternProperties/(?=x) must be a pattern"},

		{"{\n  // usage\n}", "line 2, column 3: JSON has no comments"},
		{"{} // usage", "line 1, column 4: JSON has no comments"},
		{"{\n  \"required\": [\"ä\",]\n}", "line 2, column 19: remove the comma"},
		{"{\"type\": \"object\",\r\n}", "line 1, column 18: remove the comma"},
		{"{“type”: 1}", "line 1, column 2: JSON needs straight double quotes"},
		{"{'type': 1}", "JSON needs straight double quotes"},
		{"{\"type\": 1,\n\"type\": 2}", `line 2, column 1: the name "type" appears twice`},
		{"{\"title\": \"gr\xf6\xdfe\"}", "line 1, column 14: invalid UTF-8"},
		{"type: object\n", "if the schema is YAML"},
		{"{\n\"required\": [", "line 2, column 14: the text ends before"},
		{" \n", "it's empty"},
	} {
		_, err := Compile([]byte(tc[0]))
		assert.ErrorContains(t, err, tc[1], tc[0])
	}
}
