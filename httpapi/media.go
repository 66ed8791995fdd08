package httpapi

import (
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// The media types of the API.
const (
	mediaJSON   = "application/json"
	mediaLines  = "application/x-ndjson"
	mediaText   = "text/plain"
	mediaCSV    = "text/csv"
	mediaHTML   = "text/html"
	mediaStream = "text/event-stream"
	encodeGzip  = "gzip"
	encodeZstd  = "zstd"
	anyEncoding = encodeGzip + ", " + encodeZstd
)

// Header values that responses share.
var (
	jsonType    = []string{mediaJSON}
	linesType   = []string{mediaLines}
	textType    = []string{mediaText + "; charset=utf-8"}
	csvType     = []string{mediaCSV + "; charset=utf-8"}
	streamType  = []string{mediaStream}
	problemType = []string{"application/problem+json"}
	varyAccept  = []string{"Accept"}
)

// contentType returns the media type of a request's body. It must be one of offers. The first of
// them is the default if the Content-Type is missing or empty. If the header occurs several times,
// or a proxy has joined such headers with commas, all values must mean the same type.
func contentType(h http.Header, offers ...string) (string, error) {
	values := h["Content-Type"]
	if isBlank(values) {
		return offers[0], nil
	}
	if len(values) == 1 {
		if slices.Contains(offers, values[0]) {
			return values[0], nil
		}
		if _, _, err := mime.ParseMediaType(values[0]); err != nil {
			values = strings.Split(values[0], ",")
		}
	}
	found := ""
	for _, value := range values {
		media, params := parseMedia(value)
		switch {
		case !isUTF8(params["charset"]):
			return "", newProblem(http.StatusUnsupportedMediaType, codeMediaType,
				"the character set must be UTF-8, not %q", params["charset"])
		case !slices.Contains(offers, media) || found != "" && media != found:
			return "", newProblem(http.StatusUnsupportedMediaType, codeMediaType,
				"the content type %q is not one of: %s",
				strings.Join(h["Content-Type"], ", "), strings.Join(offers, ", "))
		}
		found = media
	}
	return found, nil
}

// parseMedia returns the media type in a header and its parameters. It ignores invalid parameters.
// All names for JSON become application/json, except those of CloudEvents, and all names for one
// JSON value per line become application/x-ndjson.
func parseMedia(value string) (media string, params map[string]string) {
	media, params, err := mime.ParseMediaType(value)
	if err != nil {
		media, _, _ = strings.Cut(value, ";")
		media = strings.ToLower(strings.TrimSpace(media))
	}
	family, name, _ := strings.Cut(media, "/")
	if family != "application" && family != "text" || strings.HasPrefix(media, anyCloudEvent) {
		return media, params
	}
	name = strings.TrimPrefix(name, "x-")
	switch {
	case slices.Contains([]string{"ndjson", "jsonl", "jsonlines", "json-lines", "ldjson"}, name):
		return mediaLines, params
	case name == "json" || strings.HasSuffix(name, "+json"):
		return mediaJSON, params
	}
	return media, params
}

// isBlank reports whether a header is missing or empty.
func isBlank(values []string) bool {
	return !slices.ContainsFunc(values, func(v string) bool { return strings.TrimSpace(v) != "" })
}

// isUTF8 reports whether a charset parameter means UTF-8 in any spelling, or a subset of it.
func isUTF8(charset string) bool {
	switch strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(charset)) {
	case "", "utf8", "ascii", "usascii":
		return true
	}
	return false
}

// contentEncoding returns how a request's body is compressed, or "" if it isn't. In RFC 9110,
// x-gzip means gzip, and identity means no compression.
func contentEncoding(h http.Header) string {
	if len(h["Content-Encoding"]) == 0 {
		return ""
	}
	codings := strings.Split(strings.ToLower(strings.Join(h["Content-Encoding"], ",")), ",")
	for i, coding := range codings {
		codings[i] = strings.TrimPrefix(strings.TrimSpace(coding), "x-")
	}
	codings = slices.DeleteFunc(codings, func(coding string) bool { return coding == "" || coding == "identity" })
	return strings.Join(codings, ", ")
}

// accept returns the media type for the response: the one of offers with the highest quality in the
// Accept header. If several have the same quality, the first one wins.
func accept(h http.Header, offers ...string) (string, error) {
	values := h["Accept"]
	if isBlank(values) || len(values) == 1 && (values[0] == "*/*" || values[0] == offers[0]) {
		return offers[0], nil
	}
	ranges := strings.Split(strings.Join(values, ","), ",")
	best, bestQuality := "", 0.0
	for _, offer := range offers {
		if q := quality(ranges, offer); q > bestQuality {
			best, bestQuality = offer, q
		}
	}
	if best == "" {
		return "", newProblem(http.StatusNotAcceptable, codeAccept,
			"the response is available as: %s", strings.Join(offers, ", "))
	}
	return best, nil
}

// quality returns the quality of a media type, from 0 to 1, according to the most specific range
// that matches it (RFC 9110, section 12.5.1).
func quality(ranges []string, offer string) float64 {
	family, _, _ := strings.Cut(offer, "/")
	found, specific := 0.0, 0
	for _, value := range ranges {
		media, params := parseMedia(value)
		level := 0
		switch media {
		case offer:
			level = 3
		case family + "/*":
			level = 2
		case "*/*":
			level = 1
		}
		if level <= specific {
			continue
		}
		specific, found = level, 1
		if q, err := strconv.ParseFloat(params["q"], 64); err == nil {
			found = q
		}
	}
	return found
}
