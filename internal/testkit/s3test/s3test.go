// Package s3test runs an S3 server on loopback, for oncelog's own tests.
package s3test

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/stretchr/testify/require"
)

// The server's only bucket is in Location. Clients have these keys.
const (
	Location  = "s3://bucket/oncelog"
	KeyID     = "TESTKEYID"
	SecretKey = "test-secret-key"
)

// Server keeps its files in memory. It doesn't verify signatures.
type Server struct {
	// Env has the variables that lead a client to this server, and hide the user's own settings.
	Env []string
	// Working is the handler of an intact server. A fault can pass requests to it.
	Working http.Handler
	fault   atomic.Pointer[http.HandlerFunc]
}

// Start runs a server with TLS until the test ends.
func Start(t testing.TB) *Server {
	t.Helper()
	backend := s3mem.New()
	require.NoError(t, backend.CreateBucket("bucket"))
	s := &Server{Working: gofakes3.New(backend).Server()}
	s.Break(nil)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if fault := *s.fault.Load(); fault != nil {
			fault(w, r)
			return
		}
		s.Working.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	certificate := filepath.Join(t.TempDir(), "s3.pem")
	encoded := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	require.NoError(t, os.WriteFile(certificate, encoded, 0o600))
	s.Env = []string{
		"AWS_ENDPOINT_URL=" + server.URL, "AWS_ENDPOINT_URL_S3=", "AWS_REGION=us-east-1",
		"AWS_ACCESS_KEY_ID=" + KeyID, "AWS_SECRET_ACCESS_KEY=" + SecretKey, "AWS_SESSION_TOKEN=",
		"AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull, "AWS_CONFIG_FILE=" + os.DevNull, "RCLONE_CONFIG=" + os.DevNull,
		"SSL_CERT_FILE=" + certificate, "AWS_CA_BUNDLE=", "AWS_PROFILE=",
	}
	return s
}

// Setenv sets Env in this process, until the test ends.
func (s *Server) Setenv(t testing.TB) {
	t.Helper()
	for _, variable := range s.Env {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}

// Break lets fault respond to all requests. With nil, the server works again.
func (s *Server) Break(fault http.HandlerFunc) { s.fault.Store(&fault) }
