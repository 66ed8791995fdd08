package httpapi

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/oncelog/oncelog/raftfsm/query"
)

const (
	healthHint = "GET /readyz shows whether this node can serve, and GET /livez whether it's running"
	statusHint = "GET /cluster shows the nodes and the leader, and GET /stats counts the events"
	pagesHint  = "set limit, and follow each response's Link header to the next page"
)

// hints names what works, for the requests that people try first. A key is a path, a path with " []" for an array in its
// body, or a parameter of the paths that select events. A hint only extends an error, so that each thing keeps one name.
var hints = map[string]string{
	"/health":     healthHint,
	"/ready":      healthHint,
	"/ping":       healthHint,
	"/status":     statusHint,
	"/leader":     statusHint,
	"/members":    statusHint,
	"/nodes":      statusHint,
	"/count":      "GET /aggregate counts events",
	"/publish []": "send an array of events to POST /publish/batch",
	"/holds []":   "send an array of holds to POST /holds/batch",
	"?offset":     pagesHint,
	"?page":       pagesHint,
	"?from":       "select a range of time with since and until",
	"?to":         "select a range of time with since and until",
	"?id":         "use event_id for the publisher's key, or GET /events/{id} for a position",
}

// pathHint returns what to add to the error for a path that doesn't exist.
func pathHint(path string) string {
	if hint, ok := hints[path]; ok {
		return hint + "; /openapi.json lists all paths"
	}
	return "/openapi.json lists them"
}

// withArrayHint adds a hint to the error of decoding a body, if that is an array sent to a path for one object.
func withArrayHint(err error, r *http.Request, body []byte) error {
	if err == nil || !bytes.HasPrefix(bytes.TrimSpace(body), []byte("[")) {
		return err
	}
	if hint, ok := hints[r.URL.Path+" []"]; ok {
		return fmt.Errorf("%w; %s", err, hint)
	}
	return err
}

// parameterHint returns what to add to the error for an unknown parameter, or "".
func parameterHint(r *http.Request, name, value string, known []string) string {
	if r.URL.Path != "/events" && r.URL.Path != "/aggregate" {
		return ""
	}
	if hint, ok := hints["?"+name]; ok {
		return "; " + hint
	}
	if meant := query.Closest(name, known); meant != "" {
		return fmt.Sprintf("; did you mean %q?", meant)
	}
	// These belong to the other of the two paths, so they probably aren't meant as fields.
	isOurs := slices.Contains(repeatable, name) || slices.Contains([]string{"limit", "order", "wait", "window", "top", "format"}, name)
	if isOurs || value == "" {
		return ""
	}
	return fmt.Sprintf("; to filter by a field of the payload, write where=%s=%s", url.QueryEscape(name), url.QueryEscape(value))
}
