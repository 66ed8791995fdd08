package flagtype

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// ListVar defines a flag for a list of texts, separated by commas. The flag may also be repeated.
// [Split] describes the syntax.
func ListVar(flags *pflag.FlagSet, value *[]string, name, text string) {
	ListVarP(flags, value, name, "", text)
}

// ListVarP is ListVar for a flag with a short form.
func ListVarP(flags *pflag.FlagSet, value *[]string, name, short, text string) {
	flags.StringSliceVarP(value, name, short, *value, text)
	f := flags.Lookup(name)
	f.Value = &list{Value: f.Value, SliceValue: f.Value.(pflag.SliceValue), items: []string{}}
	if len(*value) == 0 {
		f.DefValue = "" // or the help would show an empty list as the default
	}
}

// FieldsVar is ListVar for the fields of totals, where double quotes also say that a name isn't a typo. So a name keeps
// its quotes, unless the syntax of the list requires them.
func FieldsVar(flags *pflag.FlagSet, value *[]string, name, text string) {
	ListVar(flags, value, name, text)
	flags.Lookup(name).Value.(*list).keepsQuotes = true
}

// list is a list of pflag with the syntax of Split.
type list struct {
	pflag.Value
	pflag.SliceValue
	// items were set so far. They replace the default.
	items       []string
	keepsQuotes bool
}

// Set implements [pflag.Value].
func (l *list) Set(text string) error {
	l.items = append(l.items, split(text, l.keepsQuotes)...)
	return l.Replace(l.items)
}

// quotedItem matches an item in double quotes at the start of a list, with the comma after it.
var quotedItem = regexp.MustCompile(`^\s*"((?:[^"]|"")*)"\s*(?:,|$)`)

// Split returns the items of a list that aren't empty. Commas separate them, and spaces around them
// don't count. An item in double quotes keeps its commas and spaces, and has "" for each quote, as
// in CSV. Any other quote is an ordinary character.
func Split(text string) []string { return split(text, false) }

func split(text string, keepsQuotes bool) (items []string) {
	for text != "" {
		var item string
		if quoted := quotedItem.FindStringSubmatch(text); quoted != nil {
			item = strings.ReplaceAll(quoted[1], `""`, `"`)
			text = text[len(quoted[0]):]
			if keepsQuotes && item != "" && Join(item) == item {
				item = strconv.Quote(item)
			}
		} else {
			item, text, _ = strings.Cut(text, ",")
			item = strings.TrimSpace(item)
		}
		if item != "" {
			items = append(items, item)
		}
	}
	return items
}

// Join returns the list from which [Split] gets these items.
func Join(items ...string) string {
	quoted := make([]string, len(items))
	for i, item := range items {
		if strings.Contains(item, ",") || strings.HasPrefix(item, `"`) || item != strings.TrimSpace(item) {
			item = `"` + strings.ReplaceAll(item, `"`, `""`) + `"`
		}
		quoted[i] = item
	}
	return strings.Join(quoted, ",")
}
