package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/httpapi"
)

func TestSessionTellsWhatATokenMayDo(t *testing.T) {
	t.Parallel()
	const everything = `"can":["publish","read","consume","admin"]`
	require.JSONEq(t, "{"+everything+"}", call(t, new(fakeLog), "GET", "/session", "").Body.String(), "without a secret")

	addr, _, trusted := secured(t, new(fakeLog), func(*httpapi.Config) {})
	s := &tokenServer{t, "https://" + addr, nil, trusted}
	_, reports := s.create(`{"name":"reports","can":["read"],"topics":["usage"]}`)
	_, owner := s.create(`{"name":"owner","can":["admin"]}`)
	_, ci := s.create(`{"name":"ci","can":["define"]}`)
	for token, want := range map[string]string{
		"":         `{"can":[]}`,
		"nonsense": `{"can":[]}`,
		reports:    `{"name":"reports","can":["read"],"topics":["usage"]}`,
		ci:         `{"name":"ci","can":["read","define"]}`,
		owner:      `{"name":"owner",` + everything + `}`,
		rootToken:  `{"name":"root",` + everything + `}`,
	} {
		status, body := s.do("GET", "/session", token, "")
		require.Equal(t, http.StatusOK, status)
		require.JSONEq(t, want, body)
	}
}
