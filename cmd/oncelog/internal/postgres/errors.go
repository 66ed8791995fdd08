package postgres

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// cause says whose fault an error is, and so what the worker does about it.
type cause int

const (
	// theEvent fails, which uses an attempt.
	theEvent cause = iota + 1
	// probablyTheEvent fails, unless it was waiting for a lock, or other events fail too.
	probablyTheEvent
	// probablyTheSetup is like theSetup, unless another event succeeds, or this one has failed before. Then
	// the event fails.
	probablyTheSetup
	// theSetup needs a person. A worker that is starting exits. A running worker waits, and the event
	// uses no attempt.
	theSetup
	// theServer may recover on its own. The worker waits, and the event uses no attempt.
	theServer
)

// causes has the cause of each class of errors, and of the codes that differ from their class. See
// https://www.postgresql.org/docs/current/errcodes-appendix.html.
var causes = map[string]cause{
	"00":    theEvent,         // successful completion: an error only if a function raises it
	"01":    theEvent,         // warning: the same
	"02":    theEvent,         // no data: the same
	"03":    theServer,        // statement not yet complete
	"08":    theServer,        // connection exception
	"09":    theEvent,         // triggered action exception
	"0A":    probablyTheSetup, // feature not supported: also an unknown unit for date_trunc
	"0B":    probablyTheSetup, // invalid transaction initiation
	"0F":    probablyTheSetup, // locator exception
	"0L":    probablyTheSetup, // invalid grantor
	"0P":    probablyTheSetup, // invalid role specification
	"0Z":    probablyTheSetup, // diagnostics exception
	"10":    theEvent,         // XQuery error
	"20":    theEvent,         // case not found
	"21":    theEvent,         // cardinality violation
	"22":    theEvent,         // data exception
	"2200H": theSetup,         // a sequence has reached its limit
	"23":    theEvent,         // integrity constraint violation
	"24":    probablyTheSetup, // invalid cursor state
	"25":    probablyTheSetup, // invalid transaction state
	"25006": theServer,        // a read-only server, as during a failover
	"25P03": theServer,        // the worker was idle in a transaction for too long
	"25P04": probablyTheEvent, // transaction_timeout
	"26":    probablyTheSetup, // invalid statement name
	"27":    theEvent,         // triggered data change violation
	"28":    theSetup,         // invalid authorization specification
	"2B":    probablyTheSetup, // dependent privilege descriptors still exist
	"2D":    probablyTheSetup, // invalid transaction termination: a procedure commits
	"2F":    probablyTheSetup, // SQL routine exception
	"34":    probablyTheSetup, // invalid cursor name
	"38":    theEvent,         // external routine exception: a function in Python or Perl raises it
	"39":    probablyTheSetup, // external routine invocation exception
	"3B":    probablyTheSetup, // savepoint exception
	"3D":    theSetup,         // invalid catalog name
	"3F":    probablyTheSetup, // invalid schema name
	"40":    theServer,        // transaction rollback: a deadlock or a serialization failure
	"40002": theEvent,         // integrity constraint violation at the commit
	"42":    probablyTheSetup, // syntax error or access rule violation: also invalid text for to_tsquery
	"42501": theSetup,         // a missing GRANT, even if only some events need it
	"44":    theEvent,         // WITH CHECK OPTION violation
	"53":    theServer,        // insufficient resources
	"53200": probablyTheEvent, // out of memory
	"53400": probablyTheEvent, // temp_file_limit
	"54":    probablyTheEvent, // program limit exceeded: a value too large for an index, but also wraparound
	"55":    probablyTheSetup, // object not in prerequisite state
	"55006": theServer,        // object in use
	"55P03": theServer,        // lock_timeout
	"57":    theServer,        // operator intervention
	"57014": probablyTheEvent, // statement_timeout
	"58":    theServer,        // system error
	"72":    theServer,        // snapshot too old
	"F0":    theSetup,         // configuration file error
	"HV":    probablyTheSetup, // foreign data wrapper error
	"P0":    theEvent,         // PL/pgSQL error: RAISE and ASSERT
	"XX":    probablyTheSetup, // internal error: extensions also use it for invalid input
	"XX001": theSetup,         // corrupted data
	"XX002": theSetup,         // a corrupted index
}

// The codes that get a message or a treatment of their own.
const (
	protocolViolation = "08P01"
	untranslatable    = "22P05"
	nullViolation     = "23502"
	checkViolation    = "23514"
	wrongUser         = "28000"
	wrongPassword     = "28P01"
	noDatabase        = "3D000"
	noPermission      = "42501"
	noColumn          = "42703"
	noUniqueIndex     = "42P10"
	lockTimeout       = "55P03"
)

// ErrReadOnly means that the server is a replica, for example during a failover.
var ErrReadOnly = errors.New("the server is read-only")

var (
	errNoRows       = errors.New("the statement has changed no row; if that is fine, add --allow-no-rows")
	errUnreplicated = errors.New("a commit stopped waiting for the synchronous replica")
)

// causeOf returns whose fault an error is.
func causeOf(err error) cause {
	// With several hosts, one may be down while another one isn't promoted yet.
	notPrimaryYet := []error{
		pgconn.ErrReadOnlyConnection, pgconn.ErrStandbyConnection, ErrReadOnly, errUnreplicated, ErrMoved,
	}
	for _, passing := range notPrimaryYet {
		if errors.Is(err, passing) {
			return theServer
		}
	}
	if refused, ok := errors.AsType[*pgconn.PgError](err); ok {
		return causeOfCode(refused)
	}
	failed, isNetwork := errors.AsType[*net.OpError](err)
	_, isLookup := errors.AsType[*net.DNSError](err)
	switch {
	case errors.Is(err, errNoRows):
		return theEvent
	case isNetwork && failed.Op != "remote error", // A remote error is an alert of TLS.
		isLookup && !isUnknownHost(err), pgconn.Timeout(err),
		errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, pgconn.ErrConnClosed):
		return theServer
	}
	return theSetup
}

func causeOfCode(refused *pgconn.PgError) cause {
	code := poolerCode(refused)
	if code == noPermission && refused.Routine == "ExecWithCheckOptions" {
		return theEvent // Row-level security has rejected the row.
	}
	for _, key := range []string{code, code[:min(len(code), 2)]} {
		if c, ok := causes[key]; ok {
			return c
		}
	}
	return theEvent // The user's function has raised a code of its own.
}

// poolerCode returns the code of an error as PostgreSQL would send it. PgBouncer uses one code for
// all its errors.
func poolerCode(refused *pgconn.PgError) string {
	switch text := refused.Message; {
	case refused.Code != protocolViolation:
	case strings.HasSuffix(text, "authentication failed"), strings.HasPrefix(text, "no such user"):
		return wrongPassword
	case strings.HasPrefix(text, "no such database"):
		return noDatabase
	}
	return refused.Code
}

// MayPass reports whether an error that no event has caused may go away on its own, as after a
// restart of the server.
func MayPass(err error) bool {
	c := causeOf(err)
	return c == theServer || c == probablyTheEvent
}

// IsForbidden reports whether an error means that the role lacks a privilege.
func IsForbidden(err error) bool { return codeOf(err) == noPermission }

// IsBadEscape reports whether an error means that the server can't convert an escape in JSON, such as \u0000.
func IsBadEscape(err error) bool { return codeOf(err) == untranslatable }

func isUnknownHost(err error) bool {
	failed, ok := errors.AsType[*net.DNSError](err)
	return ok && failed.IsNotFound
}

// codeOf returns PostgreSQL's code of an error, or "".
func codeOf(err error) string {
	refused, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return ""
	}
	return refused.Code
}

// explained is an error with a text for people. what describes what has failed, and advice what to
// do about it. Both may be "".
type explained struct {
	what, advice string
	error
}

// Explain returns an error that shows PostgreSQL's message, or nil if err is nil.
func Explain(what string, err error) error {
	if err == nil {
		return nil
	}
	return explained{what: what, error: err}
}

// Unwrap returns the original error.
func (e explained) Unwrap() error { return e.error }

// Error returns the message in a line.
func (e explained) Error() string {
	text := message(e.error)
	if e.what != "" {
		text = e.what + ": " + text
	}
	if e.advice != "" {
		text += "; " + e.advice
	}
	return strings.Join(strings.Fields(text), " ")
}

// message returns the part of an error that people need.
func message(err error) string {
	if known, ok := errors.AsType[explained](err); ok {
		return known.Error()
	}
	// A connection fails with an error for each address, and with and without TLS.
	if attempts, ok := errors.AsType[interface {
		error
		Unwrap() []error
	}](err); ok {
		var texts []string
		for _, err := range attempts.Unwrap() {
			texts = append(texts, message(err))
		}
		return strings.Join(slices.Compact(texts), ", and ")
	}
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		remote := *failed
		remote.Source = nil // The local port would make each failure look like a new one.
		return remote.Error()
	}
	refused, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return err.Error()
	}
	text := refused.Message
	if refused.Code == lockTimeout {
		text = "another transaction holds a lock: " + text
	}
	// For these, the detail is the whole row, which may be secret.
	if refused.Detail != "" && refused.Code != nullViolation && refused.Code != checkViolation {
		text += ": " + refused.Detail
	}
	if refused.Hint != "" {
		text += ": " + refused.Hint
	}
	return text
}
