package eventfile

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"
)

// DecimalMark is the character between the whole part of a number and its fraction.
type DecimalMark byte

// The decimal marks. Each can also separate the thousands of a number that uses the other.
const (
	DecimalPoint DecimalMark = '.'
	DecimalComma DecimalMark = ','
)

// String returns the mark's name, as the flag --decimal takes it.
func (m DecimalMark) String() string {
	if m == DecimalComma {
		return "comma"
	}
	return "point"
}

// numberForms match a number with each mark, and capture its sign, whole part, fraction and exponent.
// The whole part can have groups of three digits, or in India, of two before the last three.
var numberForms = map[DecimalMark]*regexp.Regexp{
	DecimalPoint: numberForm(`\.`, `,`),
	DecimalComma: numberForm(`,`, `\.`),
}

func numberForm(mark, other string) *regexp.Regexp {
	gap := `[` + other + `'’\p{Zs}]`
	whole := `\d*|[1-9]\d{0,2}(?:` + gap + `\d{3})+|[1-9]\d?(?:,\d\d)+` + gap + `\d{3}`
	return regexp.MustCompile(`^([-+−]?)(` + whole + `)(?:` + mark + `(\d+))?([eE][-+]?\d+)?$`)
}

// read returns a cell as a JSON number with all its digits, or "" if it isn't a number with this mark.
func (m DecimalMark) read(cell string) string {
	if m.isNormal(cell) {
		return cell
	}
	parts := numberForms[m].FindStringSubmatch(strings.TrimSpace(cell))
	if parts == nil || parts[2]+parts[3] == "" || strings.ContainsRune(parts[2], rune(m)) {
		return ""
	}
	sign, whole, fraction, exponent := parts[1], parts[2], parts[3], parts[4]
	number := strings.TrimLeft(strings.Join(strings.FieldsFunc(whole, isNotDigit), ""), "0")
	if number == "" {
		number = "0"
	}
	if sign != "" && sign != "+" {
		number = "-" + number
	}
	if fraction != "" {
		number += "." + fraction
	}
	return number + exponent
}

// isNormal is a quick test for the usual cells, such as 7 or 0.25, which are their own JSON number.
func (m DecimalMark) isNormal(cell string) bool {
	whole, fraction, hasPoint := strings.Cut(strings.TrimPrefix(cell, "-"), ".")
	if hasPoint && (m != DecimalPoint || !isDigits(fraction)) {
		return false
	}
	return isDigits(whole) && (whole[0] != '0' || whole == "0")
}

func isDigits(text string) bool { return text != "" && !strings.ContainsFunc(text, isNotDigit) }

// These forms match an amount such as - $20.00 or 12,50 €.
var (
	leadingCurrency  = regexp.MustCompile(`^([-+−]?)\pZ?(\p{Sc})\pZ*(.+)$`)
	trailingCurrency = regexp.MustCompile(`^([-+−]?)\pZ?(.+?)\pZ*(\p{Sc})$`)
)

func isCurrency(r rune) bool { return unicode.Is(unicode.Sc, r) }

// cutCurrency returns a cell without its currency sign, and that sign or "".
func cutCurrency(cell string) (amount, currency string) {
	if !strings.ContainsFunc(cell, isCurrency) {
		return cell, ""
	}
	cell = strings.TrimSpace(cell)
	if parts := leadingCurrency.FindStringSubmatch(cell); parts != nil {
		return parts[1] + parts[3], parts[2]
	}
	if parts := trailingCurrency.FindStringSubmatch(cell); parts != nil {
		return parts[1] + parts[2], parts[3]
	}
	return cell, ""
}

func isNotDigit(r rune) bool { return r < '0' || r > '9' }

// parse returns the JSON number in a cell of a column of numbers. pointMayGroup is set if the file may
// come from a country that writes 1200 as 1.200.
func (m DecimalMark) parse(cell string, pointMayGroup bool) (string, error) {
	if m != DecimalComma && !pointMayGroup && DecimalPoint.isNormal(cell) {
		return cell, nil
	}
	point, comma := DecimalPoint.read(cell), DecimalComma.read(cell)
	number, other := point, DecimalComma
	if m == DecimalComma {
		number, other = comma, DecimalPoint
	}
	isAmbiguous := point != "" && comma != "" && point != comma && (pointMayGroup || strings.Contains(cell, ","))
	switch {
	case m == 0 && isAmbiguous:
		return "", fmt.Errorf("could be %s or %s; add --decimal point or --decimal comma", point, comma)
	case number != "":
		return number, nil
	case point != "" || comma != "":
		return "", fmt.Errorf("is only a number with --decimal %s", other)
	}
	return "", errors.New("is not a number; format the column as a plain number, without a unit")
}

// mayBeNumber is a quick test that spares most cells the patterns.
func mayBeNumber(cell string) bool {
	first, _ := utf8.DecodeRuneInString(cell)
	return !unicode.IsLetter(first) && first != '"' && strings.ContainsAny(cell, "0123456789")
}

// isJSONNumber reports whether totals can sum a string.
func isJSONNumber(cell string) bool {
	if DecimalPoint.isNormal(cell) {
		return true
	}
	// Only an exponent makes other numbers valid.
	v := jsontext.Value(cell)
	return strings.ContainsAny(cell, "eE") && v.Kind() == jsontext.KindNumber && v.IsValid() && strings.TrimSpace(cell) == cell
}

// misreading describes what totals do with a string that a person would read as another number, or
// returns "". mark is how the number can be read instead, or zero if --numbers doesn't help.
func misreading(cell string, pointMayGroup bool) (problem string, mark DecimalMark) {
	const skipped = "is not a number for totals, which skip it"
	if isJSONNumber(cell) {
		if !pointMayGroup || !strings.Contains(cell, ".") || DecimalComma.read(cell) == "" {
			return "", 0
		}
		return fmt.Sprintf("counts as %s in totals, and not as %s",
			strings.TrimSuffix(strings.TrimRight(cell, "0"), "."), DecimalComma.read(cell)), DecimalComma
	}
	// Postal codes, phone numbers and addresses have digits too, but nobody sums them.
	isCode := !strings.ContainsFunc(strings.TrimPrefix(cell, "+"), isNotDigit)
	if _, err := netip.ParseAddr(cell); isCode || err == nil || strings.ContainsAny(cell, ":/") {
		return "", 0
	}
	amount, _ := cutCurrency(cell)
	point, comma := DecimalPoint.read(amount), DecimalComma.read(amount)
	switch {
	case comma != "" && (point == "" || pointMayGroup):
		return skipped, DecimalComma
	case point != "":
		return skipped, DecimalPoint
	}
	// Accountants put negative amounts in parentheses.
	isUnit := func(r rune) bool { return isCurrency(r) || strings.ContainsRune("%()-", r) }
	bare := strings.TrimFunc(cell, isUnit)
	if bare != cell && DecimalPoint.read(bare)+DecimalComma.read(bare) != "" {
		return skipped, 0
	}
	return "", 0
}
