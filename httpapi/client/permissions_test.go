package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestAllowedTopics(t *testing.T) {
	t.Parallel()
	ask := func(session string) (oncelog.TopicPatterns, error) {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, session)
		}))
		defer node.Close()
		c, err := New([]string{node.URL})
		require.NoError(t, err)
		defer c.Close()
		return c.AllowedTopics(t.Context())
	}
	topics, err := ask(`{"name":"lake","can":["read"],"topics":["a","b.*"]}`)
	require.NoError(t, err)
	require.Equal(t, oncelog.TopicPatterns{"a", "b.*"}, topics)

	topics, err = ask(`{"can":["read"]}`)
	require.NoError(t, err)
	require.Nil(t, topics)

	_, err = ask(`{"can":[]}`)
	require.ErrorIs(t, err, oncelog.ErrUnauthorized, "a node that is behind doesn't know a new token")
}
