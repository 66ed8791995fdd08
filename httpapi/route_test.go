package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestMethodsOfPaths sends a request with each method to each path that needs no token, also with
// additional slashes.
func TestMethodsOfPaths(t *testing.T) {
	t.Parallel()
	const read, write = "GET, HEAD, OPTIONS", "POST, OPTIONS"
	for path, allow := range map[string]string{
		"/": read, "/ui/page.js": read, "/openapi.json": read, "/livez": read, "/readyz": read, "/metrics": read,
		"/publish": write, "/publish/batch": write, "/inbox/shop": write,
		"/events": read, "/events/7": read, "/topics": read, "/stats": read, "/backup": read, "/audit": read,
		"/cluster": read, "/cluster/transfer-leadership": write, "/cluster/leave": write, "/cluster/unfence": write,
		"/cluster/dismiss":         write,
		"/session":                 "GET, HEAD, POST, DELETE, OPTIONS",
		"/schemas":                 "GET, HEAD, PUT, DELETE, OPTIONS",
		"/meters":                  "GET, HEAD, OPTIONS",
		"/meters/{name}":           "GET, HEAD, PUT, PATCH, DELETE, OPTIONS",
		"/meters/{name}/statement": "GET, HEAD, OPTIONS", "/meters/{name}/history": "GET, HEAD, OPTIONS",
		"/meters/{name}/totals": "GET, HEAD, DELETE, OPTIONS",
		"/erasures":             "GET, HEAD, POST, OPTIONS",
		"/retention":            "GET, HEAD, PUT, DELETE, OPTIONS",
		"/consumers":            read,
		"/consumers/a":          "GET, HEAD, PUT, DELETE, OPTIONS",
		"/consumers/a/claim":    write,
		"/consumers/a/ack":      write,
		"/consumers/a/seek":     write,
		"/consumers/a/dead":     "GET, HEAD, DELETE, OPTIONS",
		"/consumers/a/dead/7":   "DELETE, OPTIONS",
	} {
		for _, spelled := range []string{path, path + "/", "//" + strings.ReplaceAll(path[1:], "/", "//") + "//"} {
			w := call(t, new(fakeLog), http.MethodOptions, spelled, "")
			require.Equal(t, http.StatusNoContent, w.Code, spelled)
			require.Equal(t, allow, w.Header().Get("Allow"), spelled)
			require.Empty(t, w.Body, spelled)
		}
		for _, method := range []string{"GET", "HEAD", "POST", "PUT", "DELETE", "PATCH"} {
			if strings.Contains(allow, method) {
				continue
			}
			w := call(t, new(fakeLog), method, path, "")
			require.Equal(t, http.StatusMethodNotAllowed, w.Code, "%s %s", method, path)
			require.Equal(t, allow, w.Header().Get("Allow"), "%s %s", method, path)
			require.Equal(t, "application/problem+json", w.Header().Get("Content-Type"))
			require.Contains(t, w.Body.String(), `"code":"method_not_allowed"`)
		}
	}
	for _, path := range []string{"*", "/nothing", "/events/7/x", "/events/a%2Fb", "/x/../events", "/ui", "/inbox", "/publish/batch/x", "/consumers/a/b", "/Events", "/consumers/a%2Fb"} {
		for _, method := range []string{"GET", "POST", "OPTIONS"} {
			w := call(t, new(fakeLog), method, path, "")
			require.Equal(t, http.StatusNotFound, w.Code, "%s %s", method, path)
			require.Empty(t, w.Header().Get("Allow"), "%s %s", method, path)
			require.Contains(t, w.Body.String(), "/openapi.json lists them", "%s %s", method, path)
		}
	}
}
