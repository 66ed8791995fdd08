package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A token with the right define must not be able to remove data, or to make a consumer skip events. Add each new
// route or method to one of these lists.
const (
	allowedForDefine = `
		GET /
		GET /ui/{file}
		GET /openapi.json
		GET /livez
		GET /healthz
		GET /readyz
		GET POST DELETE /session
		POST /inbox/{name}
		GET /events
		GET /events/{id}
		GET /aggregate
		GET /topics
		GET /stats
		GET /cluster
		GET /metrics
		POST /export/reports
		GET /meters
		GET PUT /meters/{name}
		GET /meters/{name}/totals
		GET /meters/{name}/statement
		GET /meters/{name}/history
		GET PUT /schemas
		GET /retention
		GET /retention/cutoff
		GET /retention/future
		GET /consumers
		PUT /consumers/{name}`
	forbiddenForDefine = `
		GET POST /test/clock
		POST /test/lose-next-reply
		POST /publish
		POST /publish/batch
		POST DELETE /holds
		POST /holds/batch
		POST /refunds
		POST /refunds/batch
		GET /retention/keys
		POST /v1/logs
		POST PUT /_bulk
		GET /elasticsearch
		POST PUT /elasticsearch/_bulk
		POST PUT /elasticsearch/{index}/_bulk
		GET POST PUT /elasticsearch/{api}
		POST /cluster/transfer-leadership
		POST /cluster/leave
		POST /cluster/unfence
		POST /cluster/dismiss
		GET /audit
		GET /backup
		POST /backup/reports
		GET POST /tokens
		DELETE /tokens/{id}
		GET POST /erasures
		GET /erasures/position
		PATCH DELETE /meters/{name}
		DELETE /meters/{name}/totals
		PUT /meters/{name}/keep
		PUT DELETE /meters/{name}/thresholds
		DELETE /schemas
		PUT DELETE /retention
		GET DELETE /consumers/{name}
		POST /consumers/{name}/claim
		POST /consumers/{name}/ack
		POST /consumers/{name}/seek
		POST /consumers/{name}/pause
		POST /consumers/{name}/resume
		POST /consumers/{name}/dead/retry
		GET /consumers/{name}/dead
		DELETE /consumers/{name}/dead/{id}`
)

func TestEachRouteIsDecidedForDefine(t *testing.T) {
	t.Parallel()
	decisions := make(map[string]bool)
	for list, may := range map[string]bool{allowedForDefine: true, forbiddenForDefine: false} {
		for line := range strings.Lines(strings.ReplaceAll(list, "GET", "GET HEAD")) {
			methods, path, _ := strings.Cut(strings.TrimSpace(line), " /")
			for method := range strings.FieldsSeq(methods) {
				decisions[method+" /"+path] = may
			}
		}
	}
	s := newTokenServer(t, new(fakeLog).fill(1, "{}"))
	_, token := s.create(`{"name":"ci","can":["define"]}`)
	server, _ := listen(t, new(fakeLog))
	for path, allow := range server.Routes() {
		for method := range strings.SplitSeq(strings.TrimSuffix(allow, ", OPTIONS"), ", ") {
			route := method + " " + path
			may, isDecided := decisions[route]
			require.True(t, isDecided, "add %s to allowedForDefine or forbiddenForDefine", route)
			delete(decisions, route)
			status, text := s.do(method, strings.NewReplacer("{", "", "}", "").Replace(path), token, "")
			require.Equal(t, may, status != http.StatusForbidden, "%s: %d %s", route, status, text)
		}
	}
	require.Empty(t, decisions, "these routes don't exist")
}
