package definitions

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
)

// set stores a TOML value in the field. The error completes the words "must be".
func (k key) set(value any) (err error) {
	text := fmt.Sprint(value)
	if fraction, ok := value.(float64); ok {
		text = fmt.Sprintf("%f", fraction) // 1.000 may be meant as a thousand, so it must not pass for 1
	}
	switch field := k.field.(type) {
	case *string:
		*field, err = parseText(value)
	case *[]string:
		// A flag would split this text, but a name can also contain a comma.
		if value == text && strings.Contains(text, ",") {
			return fmt.Errorf("a list, such as %s", listText(flagtype.Split(text)))
		}
		*field, err = parseList(value)
	case *conditions:
		*field, err = parseList(value)
	case *amounts:
		*field, err = parseAmounts(value)
	case *map[string]any:
		*field, _ = value.(map[string]any)
		if *field == nil {
			return fmt.Errorf("a table, as in [meter.NAME.%s]", k.name)
		}
	case *bool:
		*field = value == true
		if _, ok := value.(bool); !ok {
			return errors.New("true or false, without quotes")
		}
	case *int:
		*field, err = parseCount(text, 1)
	case *attempts:
		var limit int
		limit, err = parseCount(text, 0)
		*field = attempts(cmp.Or(limit, oncelog.NoLimit))
	case *uint64:
		*field, err = parseNumber(text, 1)
	case **uint64:
		*field = new(uint64)
		**field, err = parseNumber(text, 0)
	case *time.Duration:
		err = flagtype.Seconds(field).Set(text)
	case *flagtype.Delay:
		err = field.Set(text)
	case *flagtype.Size:
		err = field.Set(text)
	case *flagtype.Position:
		err = field.Set(text)
	}
	return err
}

func parseText(value any) (string, error) {
	text, ok := value.(string)
	switch {
	case !ok:
		return "", errors.New("a single text in quotes")
	case text == "":
		return "", errors.New("a text that isn't empty; leave the key out for the default")
	}
	return text, nil
}

// itemsOf returns the items of a list. Any other value counts as a list with one item.
func itemsOf(value any) []any {
	if items, ok := value.([]any); ok {
		return items
	}
	return []any{value}
}

func parseList(value any) ([]string, error) {
	texts := []string{}
	for _, item := range itemsOf(value) {
		text, err := parseText(item)
		if err != nil {
			return nil, errors.New(`a list of texts that aren't empty, such as ["a", "b"]`)
		}
		texts = append(texts, text)
	}
	return texts, nil
}

// exactDigits is how many digits survive in a TOML number with a fraction, which is a float64.
const exactDigits = 15

func parseAmounts(value any) (texts []string, err error) {
	for _, item := range itemsOf(value) {
		text := fmt.Sprint(item)
		if fraction, ok := item.(float64); ok {
			text = strconv.FormatFloat(fraction, 'f', -1, 64)
			if digits := strings.Trim(strings.Replace(text, ".", "", 1), "-0"); len(digits) > exactDigits {
				return nil, fmt.Errorf("in quotes if it has more than %d digits, or TOML would round it", exactDigits)
			}
		}
		texts = append(texts, text)
	}
	return texts, nil
}

func amountText(amount string) string {
	if len(amount) > exactDigits {
		return quote(amount)
	}
	return amount
}

func parseNumber(text string, least uint64) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n < least {
		return 0, fmt.Errorf("a whole number of %d or more", least)
	}
	return n, nil
}

// parseCount is parseNumber for small numbers. It caps a large one, which validation then rejects with the real limit.
func parseCount(text string, least uint64) (int, error) {
	n, err := parseNumber(text, least)
	return int(min(n, math.MaxInt16)), err
}

// text returns the field's value in TOML, or "" if the key is omitted.
func (k key) text() string {
	switch field := k.field.(type) {
	case *string:
		return unlessZero(*field, quote(*field))
	case *[]string:
		return unlessZero(len(*field), listText(*field))
	case *conditions:
		return unlessZero(len(*field), listText(*field))
	case *emptyList:
		return "[]"
	case *amounts:
		return unlessZero(len(*field), "["+strings.Join(cli.NamesOf(*field, amountText), ", ")+"]")
	case *bool:
		return unlessZero(*field, "true")
	case *int:
		return unlessZero(*field, strconv.Itoa(*field))
	case *attempts:
		if *field == oncelog.NoLimit {
			return "0"
		}
		return unlessZero(*field, strconv.Itoa(int(*field)))
	case *uint64:
		return unlessZero(*field, numberText(*field))
	case **uint64:
		if *field != nil {
			return numberText(**field)
		}
	case *time.Duration:
		return unlessZero(*field, quote(flagtype.DurationText(*field)))
	case *flagtype.Delay:
		return unlessZero(max(*field, 0), quote(field.String()))
	case *flagtype.Size:
		return unlessZero(*field, sizeText(uint64(*field)))
	case *flagtype.Position:
		return unlessZero(*field, quote(field.String()))
	}
	return ""
}

func unlessZero[T comparable](value T, text string) string {
	var zero T
	if value == zero {
		return ""
	}
	return text
}

// quote returns a TOML string, which lacks some of Go's escapes.
func quote(text string) string {
	var b strings.Builder
	for _, r := range text {
		switch {
		case r == '"' || r == '\\':
			b.WriteString(`\` + string(r))
		case strconv.IsPrint(r):
			b.WriteRune(r)
		case r <= math.MaxUint16:
			fmt.Fprintf(&b, `\u%04X`, r)
		default:
			fmt.Fprintf(&b, `\U%08X`, r)
		}
	}
	return `"` + b.String() + `"`
}

func listText(texts []string) string {
	return "[" + strings.Join(cli.NamesOf(texts, quote), ", ") + "]"
}

func numberText(n uint64) string {
	text := strconv.FormatUint(n, 10)
	if n > math.MaxInt64 { // TOML's integers are signed.
		return quote(text)
	}
	return text
}

func sizeText(bytes uint64) string {
	for _, unit := range []struct {
		name  string
		bytes uint64
	}{{"TiB", 1 << 40}, {"TB", 1e12}, {"GiB", 1 << 30}, {"GB", 1e9}, {"MiB", 1 << 20}, {"MB", 1e6}} {
		if bytes%unit.bytes == 0 {
			return fmt.Sprintf(`"%d%s"`, bytes/unit.bytes, unit.name)
		}
	}
	return numberText(bytes)
}

// shown returns the field's value for a plan.
func (k key) shown() string {
	text := k.text()
	if _, ok := k.field.(*attempts); ok && text == "0" {
		return "unlimited"
	}
	if plain := strings.Trim(text, `"`); bareKey.MatchString(plain) {
		return plain
	}
	return cmp.Or(text, "none")
}

// copyKeys copies the fields of some keys between two values of the same type. The last argument gets each key of to.
func copyKeys[T any](keysOf func(*T) []key, from, to *T, isCopied func(key) bool) {
	sources := keysOf(from)
	for i, k := range keysOf(to) {
		if isCopied(k) {
			reflect.ValueOf(k.field).Elem().Set(reflect.ValueOf(sources[i].field).Elem())
		}
	}
}

func (k key) isZero() bool { return reflect.ValueOf(k.field).Elem().IsZero() }

// difference is a key whose value in the cluster isn't the one in the file.
type difference struct {
	key, from, to string
	role          role
}

// differences compares two values of the same type.
func differences[T any](keysOf func(*T) []key, from, to T) (all []difference) {
	old := keysOf(&from)
	for i, k := range keysOf(&to) {
		if old[i].text() != k.text() {
			all = append(all, difference{k.name, old[i].shown(), k.shown(), k.role})
		}
	}
	return all
}

// describe returns a text such as "max-age 90d to 30d, max-events 1000".
func describe(all []difference) string {
	return strings.Join(cli.NamesOf(all, func(d difference) string {
		switch {
		case d.from == "none" && d.to == "true":
			return d.key
		case d.from == "true" && d.to == "none":
			return "no longer " + d.key
		case d.from == "none":
			return d.key + " " + d.to
		}
		return fmt.Sprintf("%s %s to %s", d.key, d.from, d.to)
	}), ", ")
}
