package s3

import (
	"crypto/x509"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/s3test"
	"github.com/oncelog/oncelog/node/place"
)

func TestMain(m *testing.M) {
	minio.DefaultRetryUnit = time.Millisecond
	// Go loads these once, and would then trust the first SSL_CERT_FILE in all tests.
	_, _ = x509.SystemCertPool()
	m.Run()
}

func respond(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = fmt.Fprint(w, body)
	}
}

func reject(status int, code, message string) http.HandlerFunc {
	return respond(status, fmt.Sprintf("<Error><Code>%s</Code><Message>%s</Message></Error>", code, message))
}

func openAndList(t *testing.T) error {
	p, err := Open(s3test.Location, Options{})
	require.NoError(t, err)
	return p.List(t.Context(), "", func(place.File) {})
}

func writeConfig(t *testing.T, text string) {
	path := filepath.Join(t.TempDir(), "config")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	t.Setenv("AWS_CONFIG_FILE", path)
}

func TestErrorsNameTheirCause(t *testing.T) {
	server, b := startBucket(t)
	for want, fault := range map[string]http.HandlerFunc{
		"session has expired": reject(400, "ExpiredToken", ""),
		"clock":               reject(403, "RequestTimeTooSkewed", ""),
		"cold storage":        reject(403, "InvalidObjectState", ""),
		"kms:Decrypt":         reject(403, "AccessDenied", "not authorized to perform: kms:GenerateDataKey"),
		"create the bucket":   reject(404, "NoSuchBucket", ""),
		"port of the S3 API":  reject(400, "InvalidArgument", "S3 API Requests must be made to API port."),
		"web page":            respond(404, "<html>Not found</html>"),
	} {
		t.Run(want, func(t *testing.T) {
			server.Break(fault)
			_, err := b.Stat(t.Context(), "a")
			require.ErrorContains(t, err, want)
			require.NotErrorIs(t, err, fs.ErrNotExist)
		})
	}
}

func TestAWrongEndpointIsNotAnEmptyPlace(t *testing.T) {
	server, _ := startBucket(t)
	for name, fault := range map[string]http.HandlerFunc{
		"a web server":           respond(200, "<html><body>Welcome</body></html>"),
		"another API":            respond(200, "{}"),
		"the bucket in the host": reject(404, "NoSuchKey", ""),
		"another scheme":         respond(400, "Client sent an HTTP request to an HTTPS server."),
	} {
		t.Run(name, func(t *testing.T) {
			server.Break(fault)
			require.ErrorContains(t, openAndList(t), "AWS_ENDPOINT_URL")
		})
	}
}

func TestABrokenProfileSendsNoRequest(t *testing.T) {
	server, _ := startBucket(t)
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY", "AWS_SECRET_KEY"} {
		t.Setenv(name, "")
	}
	require.ErrorContains(t, openAndList(t), "set both")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	t.Setenv("AWS_PROFILE", "backup")
	for config, want := range map[string]string{
		"[profile other]": "check AWS_PROFILE",
		"[profile backup]\naws_secret_access_key hidden":     "has a line",
		"[profile backup]\naws_secret_access_key = hidden":   "must both be set",
		"[profile backup]\ncredential_process = /missing -x": "/missing",
	} {
		writeConfig(t, config)
		err := openAndList(t)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "hidden")
		require.NotErrorIs(t, err, fs.ErrNotExist)
	}
	writeConfig(t, "[profile backup]\naws_access_key_id = id\naws_secret_access_key = hidden")
	require.NoError(t, openAndList(t))

	t.Setenv("AWS_PROFILE", "")
	require.NoError(t, openAndList(t), "a bucket may need no keys")
	server.Break(reject(403, "AccessDenied", ""))
	require.ErrorContains(t, openAndList(t), "no keys were found")
}

func TestAPrivateAuthority(t *testing.T) {
	startBucket(t)
	certificate := os.Getenv("SSL_CERT_FILE")
	t.Setenv("SSL_CERT_FILE", "")
	require.ErrorContains(t, openAndList(t), "AWS_CA_BUNDLE")
	t.Setenv("AWS_CA_BUNDLE", certificate)
	require.NoError(t, openAndList(t))
	t.Setenv("AWS_CA_BUNDLE", "")
	writeConfig(t, "[default]\nca_bundle = "+certificate)
	require.NoError(t, openAndList(t))
}

// This test only computes URLs, and sends no request.
func TestWhichHostIsUsed(t *testing.T) {
	startBucket(t)
	for _, c := range []struct{ variable, config, want string }{
		{"", "endpoint_url = http://127.0.0.1:1", "127.0.0.1:1"},
		{"", "services = own\n[services own]\ns3 =\n  endpoint_url = http://127.0.0.1:2", "127.0.0.1:2"},
		{"http://127.0.0.1:3", "endpoint_url = http://127.0.0.1:1", "127.0.0.1:3"},
		{"https://s3.us-east-1.amazonaws.com", "", "s3.us-east-1.amazonaws.com"},
		{"https://s3.dualstack.us-east-1.amazonaws.com", "", "s3.dualstack.us-east-1.amazonaws.com"},
	} {
		t.Run(c.want, func(t *testing.T) {
			t.Setenv("AWS_ENDPOINT_URL", c.variable)
			t.Setenv("AWS_USE_DUALSTACK_ENDPOINT", "")
			writeConfig(t, "[default]\n"+c.config)
			p, err := Open(s3test.Location, Options{})
			require.NoError(t, err)
			u, err := p.(*bucket).client.PresignedGetObject(t.Context(), "bucket", "a", time.Minute, nil)
			require.NoError(t, err)
			require.Equal(t, c.want, strings.TrimPrefix(u.Host, "bucket."))
		})
	}
}

// Version 0.6.0 ignored the profile's endpoint, so a node must still start if that endpoint is unusable.
func TestAnUnusableEndpointInTheProfileIsAProblemOfThePlace(t *testing.T) {
	startBucket(t)
	t.Setenv("AWS_ENDPOINT_URL", "")
	for _, endpoint := range []string{"http://127.0.0.1:1/storage/v1/s3", "127.0.0.1:1", "http://:1", "http://id:secret@127.0.0.1:1"} {
		writeConfig(t, "[default]\nendpoint_url = "+endpoint)
		p, err := Open("s3://bucket/prefix/", Options{})
		require.NoError(t, err, endpoint)
		require.Equal(t, "s3://bucket/prefix", p.String())
		_, err = p.Stat(t.Context(), "file")
		require.ErrorContains(t, err, "endpoint_url")
		require.NotContains(t, err.Error(), "secret")
		require.Error(t, p.List(t.Context(), "", nil), "it must not pass for an empty place")
	}
}
