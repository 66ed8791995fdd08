package client

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// outdatedError means that a node runs a version that lacks a feature. During a rolling
// upgrade, another node may have it. It matches [errors.ErrUnsupported].
type outdatedError struct {
	node *target
	// feature is what the node can't do.
	feature string
	answer  error
}

func (e *outdatedError) Error() string {
	return fmt.Sprintf("the node at %s can't %s: upgrade it", e.node.base, e.feature)
}

func (e *outdatedError) Unwrap() []error { return []error{errors.ErrUnsupported, e.answer} }

// unknownWindow matches how earlier versions reject a window such as 6h, 1d or 14d, and any window in a
// read of a meter.
var unknownWindow = regexp.MustCompile(
	`^window "\d+[hdwy]": .* such as 10s or 5m$|^window "\d+[dw]": .* such as 6h$|^unknown parameter "window"`)

// unknownRegrouping matches how earlier versions reject by and distinct in a read of a meter.
var unknownRegrouping = regexp.MustCompile(`^unknown parameter "(by|distinct)"; a meter takes`)

// unknownPercentile matches how earlier versions reject a percentile in an aggregation.
var unknownPercentile = regexp.MustCompile(`^unknown parameter "p(50|90|95|99)"$`)

var (
	statementPath  = regexp.MustCompile(`^/meters/[^/]+/(statement|history)`)
	keepPath       = regexp.MustCompile(`^/meters/[^/]+/keep`)
	thresholdsPath = regexp.MustCompile(`^/meters/[^/]+/thresholds`)
)

// lacksMeterPath reports whether a node doesn't know a path below a meter, as opposed to the meter itself.
func lacksMeterPath(path *regexp.Regexp, r request, p *wire.Problem) bool {
	return p.Code == wire.CodeNotFound && path.MatchString(r.path) && !strings.Contains(p.Detail, "meter ")
}

// asOutdated returns an [*outdatedError] if a node's response shows that it doesn't know the
// request, and any other response unchanged.
func asOutdated(t *target, r request, answer error) error {
	p, ok := errors.AsType[*wire.Problem](answer)
	if !ok {
		return answer
	}
	if feature := namedFeature(r, p); feature != "" {
		return &outdatedError{t, feature, answer}
	}
	// This client only sends what a node of its own version knows, so the caller can't be at fault.
	if part := unknownPart(r, p); part != "" {
		return &outdatedError{t, "handle " + part, answer}
	}
	if p.Code == wire.CodeNotFound {
		return asUnknownPath(t, r, p, answer)
	}
	return answer
}

// unknownPart names a parameter or a field of the request that the node doesn't know. It returns "" if
// there is none.
func unknownPart(r request, p *wire.Problem) string {
	for _, f := range p.Errors {
		if strings.HasPrefix(f.Detail, unknownField) {
			return "the field " + f.Pointer
		}
	}
	_, query, _ := strings.Cut(r.path, "?")
	sent, _ := url.ParseQuery(query) // the client has encoded it
	for name := range sent {
		if p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, fmt.Sprintf(unknownParameter, name)) {
			return "the parameter " + name
		}
	}
	return ""
}

// namedFeature returns the feature that a node up to version 0.12.0 lacks according to its response, or "".
//
// This table is frozen. It matches the words of released versions, which have no code for these errors.
// [unknownPart] covers each later parameter and field.
func namedFeature(r request, p *wire.Problem) string {
	noFilters := p.Status == http.StatusBadRequest &&
		(p.Detail == `unknown parameter "where"` || p.Detail == `unknown parameter "search"`)
	noTotals := p.Code == wire.CodeNotFound && strings.HasPrefix(r.path, aggregatePath)
	switch {
	case noFilters || noTotals:
		return "filter or aggregate events"
	case p.Status == http.StatusBadRequest && p.Detail == `unknown parameter "`+wire.ListsParameter+`"`:
		return "look into lists"
	case p.Status == http.StatusBadRequest && unknownPercentile.MatchString(p.Detail):
		return "compute percentiles"
	case p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, `unknown parameter "empty`):
		return "add empty windows"
	case p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, `unknown parameter "held"`):
		return "show what is held"
	case p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, `unknown parameter "usage"`):
		return "show a period's usage"
	case p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, `unknown parameter "grouped"`):
		return "add up a meter's groups"
	case p.Status == http.StatusBadRequest && unknownRegrouping.MatchString(p.Detail):
		return "regroup a meter's rows with by or distinct"
	case p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, `unknown parameter "also"`),
		hasFault(p, "/also", unknownField):
		return "keep several functions in a meter"
	case p.Status == http.StatusBadRequest && unknownWindow.MatchString(p.Detail):
		return "use this window"
	case p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, `unknown parameter "partial"`):
		return "show a partial history"
	case p.Status == http.StatusBadRequest && p.Detail == `unknown parameter "reason"`:
		return "keep a reason for forgetting rows"
	case p.Status == http.StatusBadRequest && p.Detail == `unknown parameter "new_rules"`:
		return "give thresholds the new rules"
	case p.Status == http.StatusMethodNotAllowed && r.method == http.MethodPatch && p.Code == "method_not_allowed":
		return "change or protect a meter"
	case hasFault(p, "/aliases", unknownField):
		return "give a meter aliases"
	case hasFault(p, "/keep", unknownField), lacksMeterPath(keepPath, r, p):
		return "let a meter's rows expire"
	case hasFault(p, "/window", "must be hour, day, week, month or year"):
		return "give a meter this window"
	case hasFault(p, "/refused", unknownField):
		return "purge refused events"
	case hasFault(p, "/grants", unknownField):
		return "keep balances"
	case hasFault(p, "/after", unknownField):
		return "build a balance from stored events"
	case hasFault(p, "/where", unknownField):
		return "give a consumer conditions"
	case hasFault(p, "/keep_keys_seconds", unknownField):
		return "let keys expire"
	case hasFault(p, "/forever", unknownField), hasFault(p, "/topic", "must be the whole name of one topic"):
		return "use retention rules that name a prefix or keep events forever"
	}
	return ""
}

// asUnknownPath is asOutdated for a response that says "not found".
func asUnknownPath(t *target, r request, p *wire.Problem, answer error) error {
	switch {
	case lacksMeterPath(thresholdsPath, r, p):
		return &outdatedError{t, "give a meter thresholds", answer}
	case lacksMeterPath(statementPath, r, p):
		return &outdatedError{t, "show statements or histories", answer}
	case strings.HasPrefix(r.path, metersPath) && !strings.Contains(p.Detail, "meter "):
		return &outdatedError{t, "use meters", answer}
	case strings.HasPrefix(r.path, holdsPath):
		return &outdatedError{t, "use holds", answer}
	case r.path == refundsPath && !strings.Contains(p.Detail, "event_id"):
		// Without the response, the error isn't an ErrNotFound, which would mean that nothing was charged.
		return &outdatedError{t, "refund events", errors.ErrUnsupported}
	case r.path == auditPath:
		return &outdatedError{t, "list who changed what", answer}
	case r.path == erasuresPath:
		return &outdatedError{t, "erase events", answer}
	case strings.HasPrefix(r.path, schemasPath) && !strings.Contains(p.Detail, "there is no schema"):
		return &outdatedError{t, "use schemas", answer}
	}
	return answer
}

// All versions describe a field or a parameter that they don't know in these words.
const (
	unknownField     = "is not a field of this request"
	unknownParameter = "unknown parameter %q"
)

// hasFault reports whether a problem blames a field, with a detail that begins with these words.
func hasFault(p *wire.Problem, pointer, words string) bool {
	return slices.ContainsFunc(p.Errors, func(f oncelog.FieldError) bool {
		return f.Pointer == pointer && strings.HasPrefix(f.Detail, words)
	})
}

// hasNewerNodes reports whether err is an [*outdatedError], and some node hasn't returned one yet.
func (b *backoff) hasNewerNodes(err error) bool {
	outdated, ok := errors.AsType[*outdatedError](err)
	if !ok {
		return false
	}
	if b.outdated == nil {
		b.outdated = make(map[*target]bool)
	}
	b.outdated[outdated.node] = true
	return len(b.outdated) < b.targets
}
