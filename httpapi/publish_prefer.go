package httpapi

import (
	"context"
	"net/http"
	"strings"
)

// IsUrgent reports whether the context of [Publisher.Publish] belongs to a request with "Prefer: urgent". Its events
// shouldn't wait behind bulk loads.
func IsUrgent(ctx context.Context) bool { return ctx.Value(urgentKey{}) != nil }

// IsLenient reports whether the context of [Publisher.Publish] belongs to a log shipper, or to a request with
// "Prefer: handling=lenient". Its sender can't correct an event, so usage that a meter can't count should be stored.
func IsLenient(ctx context.Context) bool { return ctx.Value(lenientKey{}) != nil }

type (
	urgentKey  struct{}
	lenientKey struct{}
)

func asLenient(ctx context.Context) context.Context {
	return context.WithValue(ctx, lenientKey{}, true)
}

// prefers reports whether the Prefer header (RFC 7240) contains a preference, such as "return=minimal".
func prefers(h http.Header, preference string) bool {
	for _, header := range h["Prefer"] {
		for header != "" {
			var given string
			given, header = cutUnquoted(header, ',')
			switch normalPreference(given) {
			case preference:
				return true
			case "return=representation":
				// The first value of return counts. Only one of minimal and summary applies to a request, so these two
				// don't hide each other.
				if strings.HasPrefix(preference, "return=") {
					return false
				}
			}
		}
	}
	return false
}

// unquote removes the quotes and escapes from a value. No value that the API knows contains these characters.
var unquote = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\`, "", `"`, "")

// normalPreference returns a preference in lower case, and without its parameters, spaces and quotes.
func normalPreference(given string) string {
	given, _ = cutUnquoted(given, ';')
	name, value, _ := strings.Cut(unquote.Replace(strings.ToLower(given)), "=")
	name, value = strings.TrimSpace(name), strings.TrimSpace(value)
	if value == "" { // an empty value is the same as none
		return name
	}
	return name + "=" + value
}

// cutUnquoted cuts text at the first separator that isn't in a quoted string.
func cutUnquoted(text string, separator byte) (before, after string) {
	quoted := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			quoted = !quoted
		case c == '\\' && quoted:
			i++
		case c == separator && !quoted:
			return text[:i], text[i+1:]
		}
	}
	return text, ""
}
