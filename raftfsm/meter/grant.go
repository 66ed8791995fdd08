package meter

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// ReadGrant reads an event of the meter's topic of grants with a gauge of its GrantPlan, and sets r to the
// event's reading. The error says why the meter can't count the event. It never quotes the payload,
// because it may reach the node's output, which no purge cleans.
func (m *Meter) ReadGrant(gauge *eval.Gauge, e *eval.Event, r *eval.Reading) (Grant, error) {
	gauge.Read(e, r) // the meter's conditions don't apply, so every event matches
	if lack := m.Lack(r); lack != "" {
		return Grant{}, errors.New("it " + lack)
	}
	period, err := parsePeriod(gauge.Period())
	if errors.Is(err, errExpires) && bytes.Contains(e.Payload, []byte(`"specversion"`)) {
		err = fmt.Errorf("%w; in a CloudEvent, it's an extension attribute, next to data", err)
	}
	return Grant{Period: period, Amount: r.Amount}, err
}

// GrantChecker returns a function that says why the meter couldn't read an event as a grant. That function isn't safe for
// concurrent use.
func (m *Meter) GrantChecker() func(*oncelog.Record) error {
	gauge := m.GrantPlan.NewGauge()
	var r eval.Reading
	return func(record *oncelog.Record) error {
		_, err := m.ReadGrant(gauge, new(eventOf(record)), &r)
		return err
	}
}

// Lack describes why [IsMeasured] is false for a reading, or returns "".
func (m *Meter) Lack(r *eval.Reading) string {
	switch {
	case r.Missing != eval.NoField:
		return fmt.Sprintf("needs the field %q, by which the meter groups", m.By[r.Missing])
	case r.Overlong != eval.NoField:
		return fmt.Sprintf("needs at most %d bytes in the field %q", oncelog.MaxGroupBytes, m.By[r.Overlong])
	case !r.HasAmount:
		return fmt.Sprintf("needs a number in the field %q, which the meter adds up", m.Sum)
	}
	return ""
}

const aTime = `a time with an offset, such as "2027-01-15T00:00:00Z"`

var (
	errExpires      = errors.New(`it needs the field "expires" with "never", or with ` + aTime)
	errStarts       = errors.New(`its field "starts" must be ` + aTime + "; to start now, give the current time")
	errStartsLate   = errors.New(`its "starts" must be earlier than its "expires"`)
	errCreditStarts = errors.New(`credit is valid immediately, so leave out "starts", or give "expires" a time`)
)

func parsePeriod(starts, expires oncelog.Value) (p Period, err error) {
	if expires.Text == oncelog.Never {
		// A row of a table can't leave out a cell. For an allowance, an empty text stays an error, because it
		// would make next month's valid today.
		if starts.Text != "" {
			return p, errCreditStarts
		}
		return p, nil
	}
	var ok bool
	// There is no default: with a misspelled name, a month's allowance would become credit.
	if p.Expires, ok = parseInstant(expires.Text); !ok || p.Expires.IsZero() {
		return p, errExpires
	}
	if p.Starts, ok = parseInstant(starts.Text); !ok && !starts.Null {
		return p, errStarts
	}
	if !p.Starts.Before(p.Expires) {
		return p, errStartsLate
	}
	return p, nil
}

// rfc3339 is stricter than [time.Parse], whose tolerance differs between versions of Go.
var rfc3339 = regexp.MustCompile(`^\d{4}-\d\d-\d\d[Tt]\d\d:\d\d:[0-5]\d(\.\d+)?([Zz]|[+-]([01]\d|2[0-3]):[0-5]\d)$`)

// parseInstant doesn't use [oncelog.ParseTimestamp], which may learn more forms.
func parseInstant(text string) (t time.Time, ok bool) {
	if !rfc3339.MatchString(text) {
		return t, false
	}
	t, err := time.Parse(time.RFC3339, strings.ToUpper(text))
	t = t.UTC()
	// An offset can lead to a year that RFC 3339 can't write in UTC, or to before the zero time.
	return t, err == nil && t.Year() >= 1 && t.Year() <= 9999
}
