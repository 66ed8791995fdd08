package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
)

// Programs that were written for an earlier version only implement the interfaces of Config.
func TestABackendMayLackTheNewerAbilities(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	base := serve(t, log, func(c *httpapi.Config) {
		c.Log = struct{ httpapi.Log }{log}
		c.Schemas = onlySchemas{log}
		c.Eraser = struct{ httpapi.Eraser }{log}
		c.Meters = onlyMeters{fixedMeters{{Meter: oncelog.Meter{Name: "m"}}}}
	})
	for _, c := range []struct {
		method, path, body string
		status             int
		says               string
	}{
		{"POST", "/publish", good, http.StatusOK, "stored"},
		{"GET", "/events", "", http.StatusOK, "postman"},
		{"PUT", "/schemas?topic=order", "{}", http.StatusOK, "order"},
		{"DELETE", "/meters/m/totals?where=customer=acme", "", http.StatusOK, "forgotten"},
		{"GET", "/retention/keys?topic=a", "", http.StatusNotFound, "when keys expire"},
		{"GET", "/retention/future?topic=a", "", http.StatusNotFound, "when keys expire"},
		{"GET", "/aggregate", "", http.StatusNotFound, "can't aggregate"},
		{"GET", "/meters/m/statement", "", http.StatusNotFound, "has no statement"},
		{"GET", "/meters/m/history", "", http.StatusNotFound, "has no history"},
		{"PATCH", "/meters/m", `{"protected":true}`, http.StatusConflict, "can't be changed"},
		{"PUT", "/meters/m/thresholds?new_rules=true", `{"notices":"n"}`, http.StatusConflict, "doesn't have the new rules"},
		{"POST", "/refunds", "{}", http.StatusNotFound, "only a node serves"},
		{"GET", "/audit", "", http.StatusNotFound, "doesn't list changes"},
		{"GET", "/erasures/position?topic=order&event_id=e1", "", http.StatusNotFound, "not found"},
		{"POST", "/cluster/unfence", "{}", http.StatusConflict, "can't be fenced"},
	} {
		got := do(t, c.method, base+c.path, c.body, "Content-Type: application/json")
		require.Equal(t, c.status, got.StatusCode, "%s: %s", c.path, got.text)
		require.Contains(t, got.text, c.says)
	}
}

// These types hide all other methods. Without the aliases, their fields would hide a method of the same name.
type (
	onlyMeters  struct{ basicMeters }
	onlySchemas struct{ basicSchemas }

	basicMeters  = httpapi.Meters
	basicSchemas = httpapi.Schemas
)
