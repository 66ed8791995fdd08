package httpapi_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/httpapi/access"
)

// allows reports whether a token with some rights may send a sample.
func (s sample) allows(can []access.Right) bool {
	has := func(right access.Right) bool {
		return slices.Contains(can, right) || right == access.Read && slices.Contains(can, access.Define)
	}
	if s.enough == "publish+read" {
		return has(access.Admin) || has(access.Publish) && has(access.Read)
	}
	isEnough := func(right string) bool { return right == "anybody" || has(access.Right(right)) }
	return has(access.Admin) || slices.ContainsFunc(strings.Fields(s.enough), isEnough)
}

// methods returns the sample's method, and HEAD next to GET.
func (s sample) methods() []string {
	method, _, _ := s.parts()
	if method == http.MethodGet {
		return []string{method, http.MethodHead}
	}
	return []string{method}
}

// effects returns the calls that do more than to report a rejection.
func effects(calls []string) []string {
	return slices.DeleteFunc(calls, func(call string) bool {
		return strings.HasPrefix(call, "NoteRejection") || strings.HasPrefix(call, "audit level=WARN msg=refused")
	})
}

// The test tries each combination of rights. Above all, define must not be able to remove data.
func TestEachRouteNeedsItsRight(t *testing.T) {
	t.Parallel()
	node := new(stub)
	h := node.handler(t)
	for combination := 1; combination < 1<<len(access.Rights); combination++ {
		var can []access.Right
		for i, right := range access.Rights {
			if combination>>i&1 == 1 {
				can = append(can, right)
			}
		}
		token := node.token(t, "*", can...)
		for _, s := range samples {
			_, target, body := s.parts()
			for _, method := range s.methods() {
				w := respond(t, h, token, method, target, body)
				calls := effects(node.takeCalls())
				if s.allows(can) {
					require.NotContains(t, []int{401, 403}, w.Code, "%s %s with %s: %s", method, target, can, w.Body)
					continue
				}
				require.Equal(t, http.StatusForbidden, w.Code, "%s %s with %s: %s", method, target, can, w.Body)
				require.Equal(t, `Bearer error="insufficient_scope"`, w.Header().Get("WWW-Authenticate"))
				require.Empty(t, calls, "%s %s with %s", method, target, can)
			}
		}
	}
}

// A path's first route decides who learns its methods.
func TestOptionsNeedsTheRightOfItsPath(t *testing.T) {
	t.Parallel()
	node := new(stub)
	h := node.handler(t)
	tried := make(map[string]bool)
	for _, s := range samples {
		_, target, _ := s.parts()
		path, _, _ := strings.Cut(target, "?")
		if tried[path] {
			continue
		}
		tried[path] = true
		for _, right := range access.Rights {
			// Only the refund itself also needs the right to read.
			isAllowed := s.allows([]access.Right{right}) || s.enough == "publish+read" && right == access.Publish
			w := respond(t, h, node.token(t, "*", right), http.MethodOptions, target, "")
			require.Equal(t, isAllowed, w.Code == http.StatusNoContent, "%s with %s: %d", path, right, w.Code)
		}
	}
}

func TestEachRouteKeepsATokenToItsTopics(t *testing.T) {
	t.Parallel()
	node := new(stub)
	h := node.handler(t)
	// The other rights can't be limited to topics.
	outsider := node.token(t, "shop.*", access.Publish, access.Read, access.Consume)
	for _, s := range samples {
		method, target, body := s.parts()
		allowed := respond(t, h, rootToken, method, target, body).Body.String() + strings.Join(node.takeCalls(), "\n")
		w := respond(t, h, outsider, method, target, body)
		calls := effects(node.takeCalls())
		switch s.outsider {
		case refused:
			assert.Equal(t, http.StatusForbidden, w.Code, "%s %s: %s", method, target, w.Body)
			// Only the meter itself shows its topics.
			isLookup := func(call string) bool { return strings.HasPrefix(call, `Meter "`) }
			assert.Empty(t, slices.DeleteFunc(calls, isLookup), "%s %s", method, target)
		case filtered:
			assert.Contains(t, allowed, stubTopic, "%s %s", method, target)
			assert.NotContains(t, strings.Join(calls, "\n"), stubTopic, "%s %s", method, target)
			// A shipper's response repeats the topics of its own request.
			assert.True(t, body != "" || !strings.Contains(w.Body.String(), stubTopic), "%s %s: %s", method, target, w.Body)
		case served:
			assert.NotEqual(t, http.StatusForbidden, w.Code, "%s %s", method, target)
			assert.NotContains(t, allowed, stubTopic, "%s %s", method, target)
		}
	}
}
