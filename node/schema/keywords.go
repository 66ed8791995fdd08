package schema

import (
	"maps"
	"slices"
	"strings"
)

// keyword describes where a keyword of JSON Schema has an effect.
type keyword struct {
	// since and until are the first and the last draft that have it. until is 0 if the newest one does.
	since, until int
	// of is the only type of values that it applies to, or "".
	of string
	// needs has the keywords of which one must be next to it.
	needs []string
	// note is set if it never rejects a value.
	note bool
}

// keywords has the keywords of all drafts, and notes that common tools add.
var keywords = func() map[string]keyword {
	all := make(map[string]keyword)
	add := func(k keyword, names string) {
		for name := range strings.FieldsSeq(names) {
			all[name] = k
		}
	}
	add(keyword{note: true}, `$schema $id id $anchor $dynamicAnchor $recursiveAnchor $vocabulary $defs definitions
		$comment title description default examples deprecated readOnly writeOnly
		contentEncoding contentMediaType contentSchema example discriminator externalDocs xml markdownDescription`)
	add(keyword{}, "$ref type enum format allOf anyOf oneOf not")
	add(keyword{of: "number"}, "minimum maximum exclusiveMinimum exclusiveMaximum multipleOf")
	add(keyword{of: "string"}, "minLength maxLength pattern")
	add(keyword{of: "array"}, "items minItems maxItems uniqueItems")
	add(keyword{of: "object"}, `properties patternProperties additionalProperties required dependencies
		minProperties maxProperties`)
	add(keyword{until: 2019, of: "array", needs: []string{"items"}}, "additionalItems")
	add(keyword{since: 6}, "const")
	add(keyword{since: 6, of: "array"}, "contains")
	add(keyword{since: 6, of: "object"}, "propertyNames")
	add(keyword{since: 7, needs: []string{"then", "else"}}, "if")
	add(keyword{since: 7, needs: []string{"if"}}, "then else")
	add(keyword{since: 2019}, "$recursiveRef")
	add(keyword{since: 2019, of: "object"}, "dependentRequired dependentSchemas unevaluatedProperties")
	add(keyword{since: 2019, of: "array"}, "unevaluatedItems")
	add(keyword{since: 2019, of: "array", needs: []string{"contains"}}, "minContains maxContains")
	add(keyword{since: 2020}, "$dynamicRef")
	add(keyword{since: 2020, of: "array"}, "prefixItems")
	return all
}()

// keywordNames is sorted, so that a suggestion doesn't depend on chance.
var keywordNames = slices.Sorted(maps.Keys(keywords))

// textKeywords has the keywords that check something, and whose value can be a text.
var textKeywords = strings.Fields("$ref $dynamicRef $recursiveRef format pattern type")

// typeNames has the values of the keyword type.
var typeNames = strings.Fields("array boolean integer null number object string")

// hints has the remedies for keywords that generators add, and that no check depends on.
var hints = map[string]string{
	"nullable": `to allow null, add "null" to the type, as in "type": ["string", "null"]`,
	"optional": `a field is optional unless "required" lists it`,
	"unique":   `did you mean "uniqueItems"?`,
}

// habits has the remedies for the checks of other languages for schemas.
var habits = map[string]string{
	"min":      `did you mean "minimum", "minLength" or "minItems"?`,
	"max":      `did you mean "maximum", "maxLength" or "maxItems"?`,
	"regex":    `did you mean "pattern"?`,
	"bsonType": `did you mean "type"?`,
	"fields":   `did you mean "properties"?`,
}

// formats has the formats that the library checks.
var formats = strings.Fields(`date date-time duration email hostname ipv4 ipv6 iri iri-reference json-pointer period
	regex relative-json-pointer semver time uri uri-reference uri-template uuid`)
