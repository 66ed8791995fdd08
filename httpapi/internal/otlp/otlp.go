// Package otlp turns the log records of OpenTelemetry's protocol, OTLP/HTTP, into events, and their
// results into a response.
//
// Records in JSON are first translated to protobuf, so a record has the same payload in both
// encodings. The package reads protobuf field by field: the generated code would link gRPC, and
// would reject a whole request because one string isn't valid UTF-8.
//
// The package does no I/O. Package httpapi uses it to serve POST /v1/logs.
package otlp

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/oncelog/oncelog/httpapi/internal/shipment"
)

// Source is the source of records whose resource has no usable service.name.
const Source = "otlp"

// Encoding is the encoding of a request and its response.
type Encoding int

// The encodings of OTLP/HTTP.
const (
	Protobuf Encoding = iota
	JSON
)

// Decode adds the records of an ExportLogsServiceRequest to s. The error is a [shipment.ErrMalformed]
// or an error of s.
func (e Encoding) Decode(s *shipment.Shipment, body []byte) error {
	d := decoder{shipment: s}
	if e == JSON {
		return d.jsonRequest(body)
	}
	return d.request(body)
}

// Response returns the ExportLogsServiceResponse for the results of a request.
func (e Encoding) Response(results []shipment.Result) []byte {
	rejected, message := 0, ""
	for i := range results {
		if reason := results[i].Rejection(); reason != "" {
			rejected++
			if rejected == 1 {
				message = fmt.Sprintf("record %d: %s", i+1, reason)
			}
		}
	}
	switch {
	case rejected == 0 && e == JSON:
		return []byte("{}")
	case rejected == 0:
		return nil
	case e == JSON:
		return fmt.Appendf(nil, `{"partialSuccess":{"rejectedLogRecords":"%d","errorMessage":%s}}`,
			rejected, appendQuote(nil, message))
	}
	return protowire.AppendBytes([]byte{responsePartialSuccess}, numberAndText(rejected, message))
}

// Status returns the google.rpc.Status for a request that has failed with an HTTP status.
func (e Encoding) Status(status int, message string) []byte {
	if e == JSON {
		return fmt.Appendf(nil, `{"code":%d,"message":%s}`, rpcCode(status), appendQuote(nil, message))
	}
	return numberAndText(rpcCode(status), message)
}

// numberAndText returns a message whose field 1 is a number, and whose field 2 is a string. Status
// and ExportLogsPartialSuccess both have this form.
func numberAndText(number int, text string) []byte {
	message := protowire.AppendVarint([]byte{1<<3 | varint}, uint64(number))
	return protowire.AppendString(append(message, 2<<3|delimited), strings.ToValidUTF8(text, "\ufffd"))
}

// rpcCode returns the google.rpc.Code for an HTTP status.
func rpcCode(status int) int {
	const invalidArgument, permissionDenied, resourceExhausted, unavailable, unauthenticated = 3, 7, 8, 14, 16
	switch status {
	case http.StatusUnauthorized:
		return unauthenticated
	case http.StatusForbidden:
		return permissionDenied
	case http.StatusTooManyRequests:
		return resourceExhausted
	case http.StatusServiceUnavailable:
		return unavailable
	}
	return invalidArgument
}

// appendQuote appends a JSON string. Invalid UTF-8 becomes U+FFFD.
func appendQuote[Text string | []byte](dst []byte, text Text) []byte {
	dst, _ = jsontext.AppendQuote(dst, text)
	return dst
}
