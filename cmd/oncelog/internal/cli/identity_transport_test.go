package cli

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/security"
)

func TestAClientFollowsItsTokenFile(t *testing.T) {
	t.Parallel()
	var valid atomic.Value
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); r.Header.Get("Authorization") != valid.Load() || len(body) == 0 {
			w.WriteHeader(http.StatusUnauthorized)
		}
		_, _ = io.WriteString(w, `{"name":"mailer"}`)
	}))
	defer node.Close()
	file := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(file, []byte("old\n"), 0o600))
	c, err := Targets{List: []string{node.URL}, Identity: Identity{TokenFile: file}}.Open(client.WithoutRetries())
	require.NoError(t, err)
	defer c.Close()
	for _, step := range []struct {
		inFile, atNode string
		want           error
	}{
		{"old", "old", nil},
		{"new", "new", nil},
		{"", "other", oncelog.ErrUnauthorized},
		{"two\nlines", "other", oncelog.ErrUnauthorized},
		{"", "new", nil}, // Neither of these files has replaced the token.
	} {
		require.NoError(t, os.WriteFile(file, []byte(step.inFile), 0o600))
		valid.Store("Bearer " + step.atNode)
		_, err := c.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{})
		require.ErrorIs(t, err, step.want, "%+v", step)
	}
}

func TestAClientFollowsTheClustersSecret(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "cluster.secret")
	_, err := security.Create(file)
	require.NoError(t, err)
	var current atomic.Pointer[security.Credentials]
	var token atomic.Value
	node := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != token.Load() {
			w.WriteHeader(http.StatusUnauthorized)
		}
		_, _ = io.WriteString(w, `[]`)
	}))
	node.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	node.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return current.Load().APITLS(nil), nil }}
	node.StartTLS()
	defer node.Close()
	c, err := Targets{List: []string{node.URL}, Identity: Identity{SecretFile: file}}.OpenLenient(client.WithoutRetries())
	require.NoError(t, err)
	defer c.Close()
	for range 2 {
		secrets, err := security.Read(file)
		require.NoError(t, err)
		credentials, err := security.Open(security.Config{Secrets: secrets}, slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		current.Store(credentials)
		token.Store("Bearer " + secrets[0].RootToken())
		_, err = c.Consumers(t.Context())
		require.NoError(t, err)

		c.Close() // so that the next request sees the new certificate
		for range 3 {
			_, err := security.Next(file)
			require.NoError(t, err)
		}
	}
}
