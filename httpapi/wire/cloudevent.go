package wire

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"mime"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"
	"unsafe"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// AppendCloudEvent appends a stored event as one CloudEvent 1.0 in JSON. If the payload is a
// CloudEvent, it is appended as it is. Otherwise, the payload becomes the data of a new CloudEvent.
func AppendCloudEvent(dst []byte, r *oncelog.Record) []byte {
	if isCloudEvent(r.Payload) {
		return append(dst, r.Payload...)
	}
	dst = append(dst, `{"specversion":"1.0","id":`...)
	dst = appendString(dst, r.EventID)
	dst = append(dst, `,"source":`...)
	dst = appendString(dst, uriReference(r.Source))
	dst = append(dst, `,"type":`...)
	dst = appendString(dst, r.Topic)
	dst = append(dst, `,"time":`...)
	dst = appendTime(dst, r.Timestamp)
	dst = append(dst, `,"data":`...)
	dst = append(dst, r.Payload...)
	return append(dst, '}')
}

// isCloudEvent reports whether a payload is a CloudEvent that [Decoder.CloudEvent] accepts.
func isCloudEvent(payload []byte) bool {
	if !bytes.Contains(payload, []byte(`"specversion":"1.0"`)) {
		return false
	}
	d := decoders.Get().(*Decoder)
	defer decoders.Put(d)
	d.scan.out = d.scan.out[:0] // nothing that was decoded before is still in use
	_, err := d.CloudEvent(payload, time.Unix(0, 0))
	return err == nil
}

// decoders has the decoders of isCloudEvent.
var decoders = sync.Pool{New: func() any { return new(Decoder) }}

// CloudEvent decodes a CloudEvent 1.0 in JSON, which becomes the payload of the event. The payload
// doesn't depend on the order of the attributes, or on the mode in which the CloudEvent was sent.
// It leaves out attributes that are null, and traceparent and tracestate, which differ between
// attempts to publish the CloudEvent. If the CloudEvent has no time, the timestamp is now.
//
// The errors are the same as those of [Decoder.Event], with pointers into the CloudEvent.
func (d *Decoder) CloudEvent(text []byte, now time.Time) (oncelog.Event, error) {
	var e oncelog.Event
	err := d.read(text, func() error { return d.cloudEvent(&e, now) })
	if err != nil {
		d.faultyTopic = e.Topic
		return oncelog.Event{}, err
	}
	return e, nil
}

// CloudEvents decodes an array of CloudEvents, as [Decoder.Batch] does for events. The array can be
// empty.
func (d *Decoder) CloudEvents(dst []oncelog.Event, text []byte, now time.Time) ([]oncelog.Event, error) {
	return d.readBatch(dst, text, "must be an array of CloudEvents", func(e *oncelog.Event) error {
		return d.cloudEvent(e, now)
	})
}

// BinaryCloudEvent decodes a CloudEvent whose attributes are separate from its data. Depending on
// datacontenttype, the data is kept as JSON, as text, or otherwise as bytes.
func (d *Decoder) BinaryCloudEvent(attributes map[string]string, data []byte, now time.Time) (oncelog.Event, error) {
	contentType := attributes["datacontenttype"]
	text := []byte{'{'}
	for _, name := range slices.Sorted(maps.Keys(attributes)) {
		text = append(appendString(text, name), ':')
		text = append(appendString(text, attributes[name]), ',')
	}
	switch {
	case len(data) == 0:
		text = bytes.TrimSuffix(text, []byte(","))
	case contentType != "" && isJSONType(contentType):
		text = append(text, `"data":`...)
		err := d.read(data, func() error {
			d.member = "data"
			value, err := d.scan.compact()
			text = append(text, value...)
			return err
		})
		if err != nil {
			return oncelog.Event{}, err
		}
	case len(data) > oncelog.MaxPayloadBytes:
		return oncelog.Event{}, fmt.Errorf("data of %d bytes: %w (at most %d)",
			len(data), oncelog.ErrTooLarge, oncelog.MaxPayloadBytes)
	case isTextType(contentType) && utf8.Valid(data):
		text = append(text, `"data":`...)
		text = appendString(text, string(data))
	default:
		text = append(text, `"data_base64":"`...)
		text = base64.StdEncoding.AppendEncode(text, data)
		text = append(text, '"')
	}
	return d.CloudEvent(append(text, '}'), now)
}

// The attributes that CloudEvents 1.0 defines. The first four are required.
const (
	specVersion = iota
	cloudID
	cloudSource
	cloudType
	cloudTime
	subject
	dataContentType
	dataSchema
)

var attributeNames = [...]string{
	"specversion", "id", "source", "type", "time", "subject", "datacontenttype", "dataschema",
}

// cloudEvent has the members of a CloudEvent as JSON values. Missing members are nil.
type cloudEvent struct {
	attributes   [len(attributeNames)][]byte
	extensions   []extension
	data, base64 []byte
	count        int
}

type extension struct {
	name  string
	value []byte
}

func (d *Decoder) cloudEvent(e *oncelog.Event, now time.Time) error {
	s := &d.scan
	d.member = ""
	if s.peek() != '{' {
		d.addError("", "must be a JSON object")
		return s.skip()
	}
	var c cloudEvent
	before := len(s.out)
	s.depth++
	if err := s.members(func(name []byte) error { return d.leaveMember(name, d.cloudMember(&c, name)) }); err != nil {
		return err
	}
	s.depth--
	c.normalize()
	e.Payload = c.text()
	e.Timestamp = now
	s.out = s.out[:before] // the payload contains everything
	return d.identify(e, &c)
}

// cloudMember reads one member of a CloudEvent, and drops a member that the payload leaves out.
func (d *Decoder) cloudMember(c *cloudEvent, name []byte) error {
	s := &d.scan
	d.member = ""
	c.count++
	if c.count > maxMembers {
		d.addError("", fmt.Sprintf("has more than %d attributes", maxMembers))
		return errStop
	}
	isData, isBase64 := string(name) == "data", string(name) == "data_base64"
	if isData {
		d.member = "data"
	}
	switch {
	case s.peek() == 'n' && !isData, string(name) == "traceparent", string(name) == "tracestate":
		return s.skip()
	case !isAttributeName(name) && !isBase64:
		d.member = string(name)
		d.addError(d.member, "isn't the name of an attribute: use only a-z and 0-9")
		return s.skip()
	}
	value, err := s.compact()
	switch i := slices.Index(attributeNames[:], string(name)); {
	case err != nil:
		return err
	case isData:
		c.data = value
	case isBase64:
		c.base64 = value
	case i >= 0:
		c.attributes[i] = value
	default:
		c.extensions = append(c.extensions, extension{string(name), value})
		if !isExtension(value) {
			d.addError(string(name), "must be a string, a boolean or a whole number of 32 bits")
		}
	}
	return nil
}

// normalize gives a CloudEvent the same form in all modes, so that the log recognizes a duplicate.
// It adds the content type if the data is JSON, and keeps data in base64 only if it's neither JSON
// nor text.
func (c *cloudEvent) normalize() {
	for i, value := range c.attributes {
		c.attributes[i] = normalString(value)
	}
	for i, x := range c.extensions {
		c.extensions[i].value = normalString(x.value)
	}
	slices.SortFunc(c.extensions, func(a, b extension) int { return strings.Compare(a.name, b.name) })
	c.data = normalString(c.data)
	if at := c.attributes[cloudTime]; at != nil && bytes.IndexByte(at, '\\') < 0 { // a valid time needs no escapes
		c.attributes[cloudTime] = bytes.ToUpper(at) // RFC 3339 allows t and z
	}
	kind := &c.attributes[dataContentType]
	switch {
	case c.data != nil && *kind == nil:
		*kind = []byte(`"application/json"`)
	case c.data == nil && isString(c.base64) && isString(*kind):
		if data := plainData(unquoted(c.base64), unquoted(*kind)); data != nil {
			c.data = data
			c.base64 = nil
		}
	}
}

// plainData returns the JSON value for data in base64, or nil if the data is neither JSON nor text.
func plainData(text, contentType string) []byte {
	data, err := decodeBase64(text)
	switch {
	case err != nil:
	case isJSONType(contentType):
		s := scanner{text: data, depth: 1}
		s.skipSpace()
		if value, err := s.compact(); err == nil && s.end() == nil {
			return value
		}
	case isTextType(contentType) && utf8.Valid(data):
		return appendString(nil, string(data))
	}
	return nil
}

// normalString returns a JSON string with as few escapes as possible, and any other value
// unchanged.
func normalString(value []byte) []byte {
	if !isString(value) || bytes.IndexByte(value, '\\') < 0 {
		return value
	}
	return appendString(nil, unquoted(value))
}

func isString(value []byte) bool { return len(value) > 0 && value[0] == '"' }

// text returns the CloudEvent in JSON. Afterwards, the values of c point into it.
func (c *cloudEvent) text() []byte {
	size := len(c.data) + len(c.base64) + 32
	for i, value := range c.attributes {
		size += len(attributeNames[i]) + len(value) + 4
	}
	for _, x := range c.extensions {
		size += len(x.name) + len(x.value) + 4
	}
	text := append(make([]byte, 0, size), '{')
	add := func(name string, value *[]byte) {
		if *value == nil {
			return
		}
		if len(text) > 1 {
			text = append(text, ',')
		}
		text = append(appendString(text, name), ':')
		begin := len(text)
		text = append(text, *value...)
		*value = text[begin:]
	}
	for i := range c.attributes {
		add(attributeNames[i], &c.attributes[i])
	}
	for i := range c.extensions {
		add(c.extensions[i].name, &c.extensions[i].value)
	}
	add("data", &c.data)
	add("data_base64", &c.base64)
	return append(text, '}')
}

func isAttributeName(name []byte) bool {
	for _, c := range name {
		if (c < 'a' || c > 'z') && !isDigit(c) {
			return false
		}
	}
	return len(name) > 0
}

// isExtension reports whether an attribute can have this value.
func isExtension(value []byte) bool {
	switch value[0] {
	case '"', 't', 'f':
		return true
	case '{', '[':
		return false
	}
	_, err := strconv.ParseInt(string(value), 10, 32)
	return err == nil
}

// identify sets the fields of an event from the attributes of a CloudEvent. The event already has
// its payload and a default timestamp.
func (d *Decoder) identify(e *oncelog.Event, c *cloudEvent) error {
	var texts [len(attributeNames)]string
	valid := true
	fault := func(member, detail string) {
		if detail != "" {
			valid = false
			d.addError(member, detail)
		}
	}
	for i, value := range c.attributes {
		switch {
		case value == nil && i <= cloudType:
			fault(attributeNames[i], "is required")
		case value == nil:
		case value[0] != '"':
			fault(attributeNames[i], "must be a string")
		default:
			texts[i] = unquoted(value)
			fault(attributeNames[i], attributeFault(i, texts[i]))
		}
	}
	fault(dataFault(c, texts[dataContentType]))
	e.Topic = texts[cloudType]
	if !valid {
		return nil
	}
	if texts[cloudTime] != "" {
		_ = e.Timestamp.UnmarshalText([]byte(texts[cloudTime])) // attributeFault has checked it
	}
	e.Source = texts[cloudSource]
	e.EventID = cloudEventID(texts[cloudSource], texts[cloudID])
	err := e.Validate()
	var invalid *oncelog.ValidationError
	if !errors.As(err, &invalid) {
		return err
	}
	for _, f := range invalid.Fields {
		d.addError(attributeOf[f.Pointer], f.Detail)
	}
	return nil
}

// attributeOf maps each field of an event to its attribute.
var attributeOf = map[string]string{"/topic": "type", "/event_id": "id", "/source": "source", "/timestamp": "time"}

// cloudEventID returns the event_id of a CloudEvent, which is identified by its source and its id
// together. A source contains no space, so no two CloudEvents get the same event_id.
func cloudEventID(source, id string) string {
	both := source + " " + id
	if len(both) > oncelog.MaxNameBytes {
		return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(both)))
	}
	return both
}

// unquoted returns the string in a valid token. If the token has no escapes, the string points into
// it.
func unquoted(token []byte) string {
	inner := token[1 : len(token)-1]
	if bytes.IndexByte(inner, '\\') < 0 {
		return unsafe.String(unsafe.SliceData(inner), len(inner))
	}
	text, _ := jsontext.AppendUnquote(nil, token)
	return string(text)
}

// attributeFault returns what is wrong with the value of an attribute, or "". Readers reject a
// CloudEvent with such a value, and some then reject all others in the same response.
func attributeFault(i int, value string) string {
	switch {
	case strings.TrimSpace(value) == "":
		return "must not be empty"
	case strings.ContainsFunc(value, unicode.IsControl):
		return "has a control character"
	case i == specVersion && value != "1.0":
		return fmt.Sprintf(`must be "1.0", not %q`, clip([]byte(value)))
	case i == cloudSource && !isURIReference(value):
		return "must be a URI reference (RFC 3986); a space in it is written as %20"
	case i == cloudTime && (!rfc3339.MatchString(value) || new(time.Time).UnmarshalText([]byte(value)) != nil):
		return fmt.Sprintf("must be a time such as 2026-03-01T10:15:30Z (RFC 3339), not %q", clip([]byte(value)))
	case i == dataSchema && !isURI(value):
		return "must be an absolute URI (RFC 3986)"
	case i == dataContentType && value != "application/json":
		if _, _, err := mime.ParseMediaType(value); err != nil {
			return fmt.Sprintf("must be a media type: %v", err)
		}
	}
	return ""
}

// rfc3339 matches what package time doesn't check: the number of digits, and the separators.
var rfc3339 = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]([01]\d|2[0-3]):\d\d)$`)

// dataFault returns the member of a CloudEvent that has invalid data, and what is wrong with it.
func dataFault(c *cloudEvent, contentType string) (member, detail string) {
	switch {
	case c.base64 != nil && c.data != nil:
		return "data_base64", "must not be there together with data"
	case c.base64 != nil:
		if c.base64[0] != '"' {
			return "data_base64", "must be a string"
		}
		text := unquoted(c.base64)
		if _, err := decodeBase64(text); err != nil {
			return "data_base64", "must be base64 (RFC 4648, section 4), without line breaks"
		}
	case c.data != nil && c.data[0] != '"' && !isJSONType(contentType):
		return "data", fmt.Sprintf("must be a string, since datacontenttype is %q", clip([]byte(contentType)))
	}
	return "", ""
}

// decodeBase64 decodes base64 as in RFC 4648, section 4.
func decodeBase64(text string) ([]byte, error) {
	if strings.ContainsAny(text, "\r\n") { // which package base64 ignores
		return nil, base64.CorruptInputError(0)
	}
	return base64.StdEncoding.DecodeString(text)
}

// isJSONType reports whether a datacontenttype means JSON. That is also the default.
func isJSONType(contentType string) bool {
	media, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	_, name, _ := strings.Cut(strings.TrimSpace(media), "/")
	return contentType == "" || name == "json" || strings.HasSuffix(name, "+json")
}

// isTextType reports whether a datacontenttype means text in UTF-8.
func isTextType(contentType string) bool {
	media, params, err := mime.ParseMediaType(contentType)
	charset := strings.ToLower(params["charset"])
	return err == nil && (charset == "" || charset == "utf-8") &&
		(strings.HasPrefix(media, "text/") || media == "application/xml" || strings.HasSuffix(media, "+xml"))
}

// uriReference returns a URI reference for any string: the string itself if it is one, or else its
// escaped form.
func uriReference(s string) string {
	if isURIReference(s) {
		return s
	}
	return strings.ReplaceAll(url.QueryEscape(s), "+", "%20")
}

// isURI reports whether s is an absolute URI.
func isURI(s string) bool {
	u, err := url.Parse(s)
	return err == nil && u.IsAbs() && isURIReference(s)
}

// isURIReference reports whether s is a URI reference (RFC 3986).
func isURIReference(s string) bool {
	u, err := url.Parse(s)
	if err != nil {
		return false
	}
	if _, err := url.PathUnescape(s); err != nil {
		return false
	}
	// Only the address of a host can contain brackets, and only one # can start a fragment.
	rest := strings.Replace(strings.Replace(s, u.Host, "", 1), "#", "", 1)
	isUnprintable := func(c rune) bool { return c < ' ' || c > '~' }
	return !strings.ContainsAny(rest, " \"#<>[\\]^`{|}") && !strings.ContainsFunc(rest, isUnprintable)
}
