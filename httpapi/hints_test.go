package httpapi_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestAWrongGuessGetsAHint(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		request, body string
		status        int
		hint          string
	}{
		{"GET /health", "", 404, "GET /readyz"},
		{"GET /status/", "", 404, "GET /cluster"},
		{"GET /events?customer=acme", "", 400, `unknown parameter "customer"; to filter by a field of the payload, write where=customer=acme`},
		{"GET /aggregate?customer=a%26b", "", 400, "where=customer=a%26b"},
		{"GET /events?offset=10", "", 400, "Link"},
		{"POST /publish", " [" + good + "]", 422, "POST /publish/batch"},
		{"POST /publish", "[" + strings.Repeat(good+",", 20_000) + good + "]", 413, "POST /publish/batch"},
		{"POST /holds", "[" + good + "]", 422, "POST /holds/batch"},
	} {
		method, target, _ := strings.Cut(c.request, " ")
		w := call(t, new(fakeLog), method, target, c.body, "Content-Type: application/json")
		p, err := wire.DecodeProblem(w.Body.Bytes())
		require.NoError(t, err)
		assert.Equal(t, c.status, w.Code, c.request)
		assert.Contains(t, p.Detail, c.hint, c.request)
	}
}

func TestAParameterThatIsNoFieldIsNotTurnedIntoACondition(t *testing.T) {
	t.Parallel()
	for _, target := range []string{"/events?tpoic=order", "/events?sum=usd", "/events?pretty", "/topics?customer=acme"} {
		w := call(t, new(fakeLog), "GET", target, "")
		require.Equal(t, 400, w.Code, target)
		require.NotContains(t, w.Body.String(), "where=", target)
	}
}
