package s3

import (
	"bufio"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
)

var errWebPage = errors.New("the response is a web page")

// newTransport also trusts the authorities in the file caBundle.
func newTransport(caBundle string) (http.RoundTripper, error) {
	t, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	// An unreadable file must not keep a node from starting. If it's needed, each request's error names it.
	if certificates, err := os.ReadFile(caBundle); err == nil {
		if t.TLSClientConfig.RootCAs == nil {
			t.TLSClientConfig.RootCAs = systemRoots()
		}
		t.TLSClientConfig.RootCAs.AppendCertsFromPEM(certificates)
	}
	return noWebPages{t}, nil
}

func systemRoots() *x509.CertPool {
	roots, err := x509.SystemCertPool()
	if err != nil {
		return x509.NewCertPool()
	}
	return roots
}

// noWebPages notices an endpoint that is a web server. The library would take its pages for empty listings or
// missing files, and a node would then start a new log instead of restoring the old one.
type noWebPages struct{ http.RoundTripper }

func (t noWebPages) RoundTrip(request *http.Request) (*http.Response, error) {
	r, err := t.RoundTripper.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	couldMislead := request.Method == http.MethodGet && (r.StatusCode == http.StatusOK || r.StatusCode == http.StatusNotFound)
	if !couldMislead || !isHTML(r.Header.Get("Content-Type")) {
		return r, nil
	}
	// Some services label their XML as HTML, so the content decides.
	body := bufio.NewReader(r.Body)
	start, _ := body.Peek(512) // a shorter body is fine
	if isHTML(http.DetectContentType(start)) {
		_ = r.Body.Close()
		return nil, errWebPage
	}
	r.Body = struct {
		io.Reader
		io.Closer
	}{body, r.Body}
	return r, nil
}

func isHTML(contentType string) bool { return strings.HasPrefix(contentType, "text/html") }
