package client

import (
	"errors"
	"fmt"
	"net/http"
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
	// All earlier versions use these words. They have no code of their own.
	noFilters := p.Status == http.StatusBadRequest &&
		(p.Detail == `unknown parameter "where"` || p.Detail == `unknown parameter "search"`)
	noTotals := p.Code == wire.CodeNotFound && strings.HasPrefix(r.path, aggregatePath)
	switch {
	case noFilters || noTotals:
		return &outdatedError{t, "filter or aggregate events", answer}
	case p.Status == http.StatusBadRequest && p.Detail == `unknown parameter "`+wire.ListsParameter+`"`:
		return &outdatedError{t, "look into lists", answer}
	case p.Status == http.StatusBadRequest && unknownPercentile.MatchString(p.Detail):
		return &outdatedError{t, "compute percentiles", answer}
	case p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, `unknown parameter "empty`):
		return &outdatedError{t, "add empty windows", answer}
	case p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, `unknown parameter "held"`):
		return &outdatedError{t, "show what is held", answer}
	case p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, `unknown parameter "usage"`):
		return &outdatedError{t, "show a period's usage", answer}
	case p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, `unknown parameter "grouped"`):
		return &outdatedError{t, "add up a meter's groups", answer}
	case p.Status == http.StatusBadRequest && unknownRegrouping.MatchString(p.Detail):
		return &outdatedError{t, "regroup a meter's rows with by or distinct", answer}
	case p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, `unknown parameter "also"`),
		hasFault(p, "/also", unknownField):
		return &outdatedError{t, "keep several functions in a meter", answer}
	case p.Status == http.StatusBadRequest && unknownWindow.MatchString(p.Detail):
		return &outdatedError{t, "use this window", answer}
	case p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, `unknown parameter "partial"`):
		return &outdatedError{t, "show a partial history", answer}
	case p.Status == http.StatusBadRequest && p.Detail == `unknown parameter "reason"`:
		return &outdatedError{t, "keep a reason for forgetting rows", answer}
	case p.Status == http.StatusBadRequest && p.Detail == `unknown parameter "new_rules"`:
		return &outdatedError{t, "give thresholds the new rules", answer}
	case p.Status == http.StatusMethodNotAllowed && r.method == http.MethodPatch && p.Code == "method_not_allowed":
		return &outdatedError{t, "change or protect a meter", answer}
	case hasFault(p, "/aliases", unknownField):
		return &outdatedError{t, "give a meter aliases", answer}
	case hasFault(p, "/keep", unknownField), lacksMeterPath(keepPath, r, p):
		return &outdatedError{t, "let a meter's rows expire", answer}
	case hasFault(p, "/window", "must be hour, day, week, month or year"):
		return &outdatedError{t, "give a meter this window", answer}
	case hasFault(p, "/refused", unknownField):
		return &outdatedError{t, "purge refused events", answer}
	case hasFault(p, "/grants", unknownField):
		return &outdatedError{t, "keep balances", answer}
	case hasFault(p, "/after", unknownField):
		return &outdatedError{t, "build a balance from stored events", answer}
	case hasFault(p, "/where", unknownField):
		return &outdatedError{t, "give a consumer conditions", answer}
	case hasFault(p, "/keep_keys_seconds", unknownField):
		return &outdatedError{t, "let keys expire", answer}
	case hasFault(p, "/forever", unknownField), hasFault(p, "/topic", "must be the whole name of one topic"):
		return &outdatedError{t, "use retention rules that name a prefix or keep events forever", answer}
	case p.Code == wire.CodeNotFound:
		return asUnknownPath(t, r, p, answer)
	}
	return answer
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

// unknownField is how all versions describe a field that they don't know.
const unknownField = "is not a field of this request"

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
