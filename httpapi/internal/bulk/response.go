package bulk

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/shipment"
)

// AppendHead begins the response. The items follow, separated by commas, and then [Tail].
func AppendHead(dst []byte, results []shipment.Result, took time.Duration) []byte {
	rejected := slices.ContainsFunc(results, func(r shipment.Result) bool { return r.Rejection() != "" })
	// Fluent Bit searches for "errors":false,"items":[ instead of parsing the response.
	return fmt.Appendf(dst, `{"took":%d,"errors":%t,"items":[`, took.Milliseconds(), rejected)
}

// Tail ends the response.
const Tail = "]}"

// itemNames has the name of the item for each action. An item must have the name of a known action.
var itemNames = [...]string{
	actionUnknown: "index", actionIndex: "index", actionCreate: "create",
	actionUpdate: "update", actionDelete: "delete",
}

// AppendItem appends the item for one record.
func AppendItem(dst []byte, action Action, r *shipment.Result) []byte {
	dst = append(append(append(dst, `{"`...), itemNames[action]...), `":{`...)
	dst = appendQuote(append(dst, `"_index":`...), r.Topic)
	dst = appendQuote(append(dst, `,"_id":`...), r.EventID)
	switch reason := r.Rejection(); {
	case reason != "":
		dst = appendError(append(dst, `,"status":400,"error":`...), typeInvalid, reason)
	case r.Status == oncelog.Stored:
		dst = append(dst, `,"result":"created","status":201`...)
	default:
		// Elasticsearch would send 409 for create, which Vector and Fluent Bit mishandle.
		dst = append(dst, `,"result":"noop","status":200`...)
	}
	return append(dst, "}}"...)
}

// typeInvalid is the type of an error that a retry doesn't fix.
const typeInvalid = "illegal_argument_exception"

// Error returns the body for a request that has failed with an HTTP status.
func Error(status int, reason string) []byte {
	kind := typeInvalid
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden:
		kind = "security_exception"
	case http.StatusNotFound:
		kind = "resource_not_found_exception"
	case http.StatusTooManyRequests:
		kind = "es_rejected_execution_exception"
	case http.StatusServiceUnavailable:
		kind = "unavailable_shards_exception"
	}
	body := appendError([]byte(`{"error":`), kind, reason)
	return append(strconv.AppendInt(append(body, `,"status":`...), int64(status), 10), '}')
}

func appendError(dst []byte, kind, reason string) []byte {
	dst = appendQuote(append(dst, `{"type":`...), kind)
	return append(appendQuote(append(dst, `,"reason":`...), reason), '}')
}

// appendQuote appends a JSON string. Invalid UTF-8 becomes U+FFFD.
func appendQuote(dst []byte, text string) []byte {
	dst, _ = jsontext.AppendQuote(dst, text)
	return dst
}
