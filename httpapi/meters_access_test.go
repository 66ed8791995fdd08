package httpapi_test

import (
	"context"
	"iter"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// fixedMeters has meters without rows. It accepts each change, and changes nothing.
type fixedMeters struct {
	*fakeLog
	all []oncelog.MeterStatus
}

func (f fixedMeters) Meters(context.Context, oncelog.Consistency) ([]oncelog.MeterStatus, error) {
	return slices.Clone(f.all), nil
}

func (f fixedMeters) Meter(_ context.Context, name string, _ oncelog.Consistency) (oncelog.MeterStatus, error) {
	return f.all[slices.IndexFunc(f.all, func(m oncelog.MeterStatus) bool { return m.Name == name })], nil
}

func (f fixedMeters) ReadMeter(
	ctx context.Context, name string, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.MeterQuery, error),
	use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
) error {
	m, _ := f.Meter(ctx, name, c)
	if _, err := plan(&m.Meter, time.UTC); err != nil {
		return err
	}
	return use(oncelog.Totals{}, slices.Values([]oncelog.Row{}))
}

func (f fixedMeters) ReadStatement(
	ctx context.Context, name string, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.StatementQuery, error),
	use func(oncelog.Statement, iter.Seq[oncelog.StatementRow]) error,
) error {
	m, _ := f.Meter(ctx, name, c)
	if _, err := plan(&m.Meter, time.UTC); err != nil {
		return err
	}
	return use(oncelog.Statement{}, slices.Values([]oncelog.StatementRow{}))
}

func (f fixedMeters) ReadHistory(
	ctx context.Context, name string, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.HistoryQuery, error), use func(oncelog.BalanceHistory) error,
) error {
	m, _ := f.Meter(ctx, name, c)
	if _, err := plan(&m.Meter, time.UTC); err != nil {
		return err
	}
	return use(oncelog.BalanceHistory{})
}

func (fixedMeters) CreateMeter(_ context.Context, m oncelog.Meter) (oncelog.MeterStatus, bool, error) {
	return oncelog.MeterStatus{Meter: m}, true, nil
}

func (fixedMeters) Forget(context.Context, oncelog.Forgetting, string) (oncelog.Forgotten, error) {
	return oncelog.Forgotten{}, nil
}

func (fixedMeters) ChangeMeter(_ context.Context, name string, c oncelog.MeterChange) (oncelog.MeterStatus, bool, error) {
	original := oncelog.MeterRevision{Topics: c.Topics}
	changed := oncelog.MeterRevision{Topics: c.Topics, Where: c.Where, After: 7}
	m := oncelog.Meter{Name: name, Topics: c.Topics, Where: c.Where}
	return oncelog.MeterStatus{Meter: m, Protected: true, Revisions: []oncelog.MeterRevision{original, changed}}, true, nil
}

func (fixedMeters) RemoveMeter(context.Context, string) error { return nil }

func TestWhoMayUseAMeter(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	var meters []oncelog.MeterStatus
	for name, topics := range map[string]string{"one": "usage", "two": "usage order", "open": "usage*", "all": "*"} {
		meters = append(meters, oncelog.MeterStatus{Meter: oncelog.Meter{Name: name, Topics: strings.Fields(topics)}})
	}
	meters = append(meters, oncelog.MeterStatus{Meter: oncelog.Meter{Name: "wallet", Topics: []string{"usage"}, Grants: "order"}})
	addr, lines, trusted := secured(t, fixedMeters{new(fakeLog), meters}, nil)
	s := &tokenServer{t, "https://" + addr, lines, trusted}
	for settings, readable := range map[string][]string{
		`{"name":"a","can":["read"],"topics":["usage"]}`:         {"one"},
		`{"name":"b","can":["read"],"topics":["order","usage"]}`: {"one", "two", "wallet"},
		`{"name":"c","can":["read"],"topics":["us*"]}`:           {"one", "open"},
		`{"name":"d","can":["read","publish"],"topics":["*"]}`:   {"one", "two", "wallet", "open", "all"},
		`{"name":"e","can":["publish"],"topics":["*"]}`:          nil,
		`{"name":"f","can":["admin"]}`:                           {"one", "two", "wallet", "open", "all"},
	} {
		_, token := s.create(settings)
		check := func(allowed bool, method, path, body string) {
			t.Helper()
			status, text := s.do(method, path, token, body)
			what := method + " " + path + " with " + settings + ": " + text
			require.Equal(t, allowed, status < http.StatusMultipleChoices, what)
			require.Equal(t, !allowed, status == http.StatusForbidden, what)
		}
		_, list := s.do(http.MethodGet, "/meters", token, "")
		for _, m := range meters {
			mayRead := slices.Contains(readable, m.Name)
			for _, below := range []string{"", "/totals", "/totals?by=customer&distinct=user", "/statement", "/history"} {
				check(mayRead, http.MethodGet, "/meters/"+m.Name+below, "")
			}
			require.Equal(t, mayRead, strings.Contains(list, `"name":"`+m.Name+`"`), "%s: %s", settings, list)
		}
		isAdmin := strings.Contains(settings, "admin")
		check(isAdmin, http.MethodPut, "/meters/new", `{"topics":["usage"]}`)
		check(isAdmin, http.MethodPatch, "/meters/one", `{"topics":["usage"],"where":["customer!=acme"]}`)
		check(isAdmin, http.MethodDelete, "/meters/one/totals?where=customer=acme", "")
		check(isAdmin, http.MethodDelete, "/meters/one", "")
	}
	for _, change := range []string{"meter created", "meter changed", "rows of a meter forgotten", "meter removed"} {
		require.Equal(t, 1, strings.Count(lines.String(), change), "the change is audited")
	}
	require.NotContains(t, lines.String(), "!=acme", "a condition may name a customer")
}
