// Package habit recognizes the syntax of other query languages in a valid condition, and suggests what to
// write instead. Its advice may change in any version, so no replicated state may depend on it.
package habit

import (
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Condition has the parts of a condition that advice refers to.
type Condition struct {
	// Field is the left side as its author wrote it.
	Field string
	// Operator is in its usual spelling, or "" if the condition only tests whether the field is there.
	Operator string
}

// InName returns advice about the left side of a condition, or "".
func InName(c Condition, name string) string { return adviceOn(c, name, nameHabits, fieldHabits) }

// InValue returns advice about the right side of a condition, or "".
func InValue(c Condition, value string) string { return adviceOn(c, value, valueHabits) }

// InField returns advice about the field of a group or a function, or "".
func InField(name string) string { return adviceOn(Condition{Field: name}, name, fieldHabits) }

// habit is a way of writing that people bring from SQL, jq, MongoDB, PromQL, a shell or a spreadsheet.
// Here, it makes a valid condition with another meaning.
//
// People ignore warnings that are always there, so a pattern must not match ordinary names and values,
// such as "unit price", "O'Brien", "Tom and Jerry", "/search?q=a&page=2" or "2026-01-01".
type habit struct {
	// operators limits the habit to conditions with one of them, unless it's nil.
	operators []string
	// pattern compiles on first use, so that commands without conditions start as fast as ever.
	pattern func() *regexp.Regexp
	// advice can contain the pattern's groups as $1 or ${1}, the condition's field as FIELD, and its
	// operator as OP.
	advice string
}

// adviceOn returns the advice of the first habit that shows in text, which is one side of c.
func adviceOn(c Condition, text string, habits ...[]habit) string {
	for _, h := range slices.Concat(habits...) {
		if h.operators != nil && !slices.Contains(h.operators, c.Operator) {
			continue
		}
		if groups := h.pattern().FindStringSubmatchIndex(text); groups != nil {
			name := strings.ReplaceAll(c.Field, "$", "$$")
			advice := strings.NewReplacer("FIELD", name, "OP", c.Operator).Replace(h.advice)
			return string(h.pattern().ExpandString(nil, advice, text, groups))
		}
	}
	return ""
}

func when(operators []string, pattern, advice string) habit {
	return habit{operators, sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) }), advice}
}

var (
	anyOperator  []string
	presences    = []string{""}
	equalities   = []string{"=", "!="}
	orders       = []string{"<", "<=", ">", ">="}
	comparisons  = slices.Concat(equalities, orders)
	onlyEqual    = []string{"="}
	onlyUnequal  = []string{"!="}
	onlyContains = []string{"~"}
)

const (
	separately = `give each condition separately: all must hold, but several = for a field mean "one of these"`
	// foreignQuotes are the quotes of SQL, of word processors, and of a shell command with one level of
	// escapes too many.
	foreignQuotes = "(?:['`‘’‚“”„«»]|\\\\\")"
)

// nameHabits show in the left side of a condition, because it takes everything up to the first operator.
var nameHabits = []habit{
	when(anyOperator, `^\{|\{\w+$|[.[]\$?(?:gte?|lte?|ne|eq|nin)\]$|\.\$(?:gte?|lte?|ne|eq|in)$|__(?:gte?|lte?)$`,
		"a condition is a field, an operator and a value, as in status>=500"),
	when(anyOperator, `(?i)^(?:where\s|select\s*\()|^\(`, "write only the comparison, as in status>=500"),
	when(presences, `(?i)^(.+?)\s+is\s+not\s+(?:null|empty|none)$`, "to require a value, write only $1"),
	when(presences, `(?i)^(.+?)\s+is\s+(?:null|empty|none)$`, "to find a missing or null field, write !$1"),
	when(presences, `(?i)^(.+?)\s+not\s+in\s*[(['"]`, "there is no NOT IN; repeat $1!=VALUE for each value"),
	when(presences, `(?i)^(.+?)\s+in\s*[(['"]`, "there is no IN; repeat $1=VALUE for each value"),
	when(presences, `(?i)^(.+?)\s+between\s`, "there is no BETWEEN; give $1>=LOW and $1<=HIGH separately"),
	when(presences, `(?i)^(.+?)\s+(?:not\s+)?(?:i?like|contains|matches|regexp|(?:starts|ends) ?with)\s`,
		"to find a part of a text, write $1~TEXT"),
	when(anyOperator, `\s(?:AND|OR)\s|&&|\|\|`, separately),
	when(anyOperator, `^(?:NOT|not)[\s(]`, "to negate, write status!=500, or !error for a missing field"),
	when(anyOperator, `\|`, "there are no pipes; to look into a list, write tags[]=VALUE"),
	when(presences, `^([\w.]+):\s*(.+)$`, "this only tests whether a field with that name exists; write $1=$2"),
	when(presences, `(?i)\s(?:is|equals|-?(?:eq|ne|[gl][te]|gte|lte))\s|\s-?\d+$|[≠≥≤＝]`,
		"this only tests whether a field with that name exists; the operators are =, !=, <, <=, >, >= and ~"),
	when(orders, `^(.+)-$`, "there is no ->; write a path with dots, as in user.country=DE"),
	// A question such as items[].gift? can't be quoted, because a quoted name doesn't look into lists.
	when(anyOperator, `\S\s*([:^*$@!])$|^[^[]+(\?)$`,
		"the $1$2 is part of the field's name; the operators are =, !=, <, <=, >, >= and ~"),
	when(orders, `^-?[\d.]+$`, "the field comes first; for a range, give ms>100 and ms<500 separately"),
	when(anyOperator, `^(.+)\[(?:\*|\?|:)\](.*)$`, "for any element of a list, write $1[]$2"),
	when(anyOperator, `\[(?:-\d+|\d*:\d*|0\d+)\]`,
		"an index is a number from 0, as in items[0], and items[] is any element"),
}

// fieldHabits show in a field, wherever it's used.
var fieldHabits = []habit{
	when(anyOperator, `^(?:"|`+foreignQuotes+`)(.*?)(?:"|`+foreignQuotes+`)$`,
		"the quotes are part of the field's name; write $1"),
	when(anyOperator, `^\[([^\d\]][^\]]*)\]$`, "the brackets are part of the field's name; write $1"),
	when(anyOperator, `^\$\.(.+)`, "a field doesn't start with $$.; write $1"),
	when(anyOperator, `^(.+)\[['"](.+)['"]\]$`, "a path has dots; write $1.$2"),
	when(anyOperator, `(?i)^(?:lower|upper|trim|len|length|size|count|sum|avg|min|max|abs|round|cast|coalesce|`+
		`date|year|month|exists|has|contains|isblank|isnull|any|json_\w+)\(.*\)$`,
		"a field is a name, and can't call a function"),
	when(anyOperator, `^[\s\p{Z}\p{Cf}]|[\s\p{Z}\p{Cf}]$`,
		"the field's name starts or ends with an invisible character"),
}

// valueHabits show in the right side of a condition, because it takes everything after the operator.
var valueHabits = []habit{
	when(anyOperator, `^$`, "the value is empty, as if a variable wasn't set"),
	when(anyOperator, `^\$(?:[A-Z_]{2,}\w*|\{.*\}|\(.*\))$|^\{\{.*\}\}$|^%[A-Z_]+%$`,
		"the value looks like a variable that wasn't replaced"),

	// Several conditions or values in one.
	when(anyOperator, `\s(?:AND|OR)\s|&&|\|\||(?i:\s(?:and|or)\s+(?:not\s|!\w|[^=<>~]+[=<>~]|\S+\s+(?:is|in|like)\s))`,
		"everything after the operator is one value; "+separately),
	when(anyOperator, `^[^?]*?[\s,;&|]\s*[\pL_][\w.[\]]*\s*(?:[=<>~]|!=)\s*[^\s=]`,
		"everything after the operator is one value; "+separately),
	when(orders, `^-?[\d.]+\s*[<>]|(?i:^\S+\s+and\s)`, "for a range, give FIELD>LOW and FIELD<HIGH separately"),
	when(equalities, `^(-?[\d.]*\d)\s*\.\.\s*(-?\d[\d.]*)$`, "for a range, give FIELD>=$1 and FIELD<=$2 separately"),
	when(equalities, `^\d{1,3}(?:,\d{3})*,0\d\d$|^0,\d+$`, "write a number with digits and a point only, as in 1200.5"),
	when(equalities, `^[^\s,|{["]+(?:[,|][^\s,|]+)+$|^\S+ or \S+$|`+
		`^[(].*,.*[)]$|^[[{][^":]*[\pL'][^":]*[]}]$|^\d+(?:, \d+)+$`,
		"this is one value, not a choice; repeat the condition for each value"),

	// Quotes, and the end of a statement.
	when(anyOperator, `^`+foreignQuotes+`(-?\d[\d.]*)`+foreignQuotes+`;?$`,
		"the quotes are part of the value; write FIELDOP$1"),
	when(anyOperator, `^`+foreignQuotes+`(.*?)`+foreignQuotes+`;?$`,
		`the quotes are part of the value; write FIELDOP"$1"`),
	when(anyOperator, `^`+foreignQuotes, "the quote is part of the value"),
	when(anyOperator, `^[\s\p{Z}\p{Cf}]|[\s\p{Z}\p{Cf}]$`, "the value starts or ends with an invisible character"),
	when(comparisons, `^([^(]*)(\))$|^([^{]*)(\})$|^([^;]*)([;,])$`,
		"the $2$4$6 is part of the value; write FIELDOP$1$3$5"),

	// Words with a meaning of their own.
	when(onlyEqual, `^(?:(?i:null)|nil|None|undefined)$`,
		"this compares with a text; to find a missing or null field, write !FIELD"),
	when(onlyUnequal, `^(?:(?i:null)|nil|None|undefined)$`,
		"this compares with a text; to require a value, write only FIELD"),
	when(equalities, `^(?:True|TRUE)$`, "JSON's booleans are in lowercase; write FIELDOPtrue"),
	when(equalities, `^(?:False|FALSE)$`, "JSON's booleans are in lowercase; write FIELDOPfalse"),
	when(orders, `(?i)^(?:now|today|yesterday|current_(?:date|timestamp))\b|\sago$|`+
		`^(?:date|timestamp|interval|isodate)\s*['(]`,
		"this compares with a text; to select events by time, use since and until"),

	// Operators that don't exist.
	when(anyOperator, `^\{\s*["']?\$\w+`, "there are no operators with $$; write a comparison, as in FIELD>=500"),
	when(onlyEqual, `^!(.+)`, "the ! is part of the value; write FIELD!=$1"),
	when(anyOperator, `^([=<>~])[^<>]*$`, "the $1 is part of the value; the operators are =, !=, <, <=, >, >= and ~"),

	// Patterns.
	when(onlyEqual, `^\*$`, "there are no wildcards; to require a value, write only FIELD"),
	when(equalities, `^\.?\*|\*$|^%\pL[^%]*%$|^%[g-zG-Z]|^%.[g-zG-Z]|^[^%]*[^\d\s%]%$|^\^|^/\^.*/i?$`,
		"there are no wildcards or regular expressions; FIELD~TEXT finds a part of a text"),
	when(onlyContains, `^\*|\*$|\.[*+]|^%.*%$|^[^%]*[^\d\s%]%$|^\^|\w\$$|\w\|\w|\\[dwsb.]|^\(\?i\)|^/.*/i$|\[\w-\w`,
		"there are no wildcards or regular expressions; ~ finds the text anywhere, ignoring case"),

	// Numbers and dates that would be compared as texts.
	when(comparisons, `^(-?)(\.\d+)$`, "this is a text, because a number starts with a digit; write FIELDOP${1}0$2"),
	when(comparisons, `^(-?\d+)\.$`, "this is a text, because a number ends with a digit; write FIELDOP$1"),
	when(comparisons, `^[−–](\d[\d.]*)$`, "this is a text, because its dash isn't a minus; write FIELDOP-$1"),
	when(orders, `^(?:\+|0+)(\d+(?:\.\d+)?)$`, "this is a text, so no number matches; write FIELDOP$1"),
	when(orders, `^\d\d?[./-]\d\d?[./-]\d{4}\b|^\d\d? \pL{3,} \d{4}|^\pL{3,} \d\d?, \d{4}|^\d{4}-(?:\d-|\d\d-\d$)`,
		"texts are compared byte by byte, which only works for dates like 2026-03-01"),
	when(orders, `^[-+]?[$€£¥]?\s?(?:\d[\d,_' \x{a0}\x{202f}]*|\d{1,3}(?:\.\d{3})+(?:,\d+)?)?(?:\.?\d+)`+
		`\s?[\pL%$€£¥]{0,7}$|^0[xX]|^[\d.]+[eE][-+]?\d+$|^[\d.]+\s*[*+^]\s*\d|^(?i:-?inf(?:inity)?|nan)$`,
		"this is a text, so no number matches; write a number with digits and a point only, as in 1200.5"),
}
