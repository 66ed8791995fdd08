package s3

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/s3test"
)

// inProcess is a transport without a network, so that tests can simulate time.
type inProcess struct {
	working http.Handler
	serve   func(w http.ResponseWriter, r *http.Request, working http.Handler)
}

func (p inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	r.Header.Set("Content-Length", fmt.Sprint(r.ContentLength))
	p.serve(w, r, p.working)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

func bucketInProcess(t *testing.T, host string, serve func(http.ResponseWriter, *http.Request, http.Handler)) *bucket {
	backend := s3mem.New()
	require.NoError(t, backend.CreateBucket("bucket"))
	client, err := minio.NewCore(host, &minio.Options{
		Creds: credentials.NewStaticV4(s3test.KeyID, s3test.SecretKey, ""), Region: "us-east-1", MaxRetries: 4,
		BucketLookup: minio.BucketLookupPath, Transport: inProcess{gofakes3.New(backend).Server(), serve},
	})
	require.NoError(t, err)
	return &bucket{client: client, name: "bucket"}
}

func putTwoParts(t *testing.T, b *bucket) error {
	return b.Put(t.Context(), "a", bytes.NewBuffer(make([]byte, partBytes+1)), partBytes+1)
}

func TestAnUploadOutlastsAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		fault http.HandlerFunc
		lasts time.Duration
		want  string
	}{
		"503":               {reject(503, "SlowDown", ""), 4 * time.Minute, "<nil>"},
		"a dead connection": {func(_ http.ResponseWriter, r *http.Request) { hang(r) }, time.Second, "<nil>"},
		"too long":          {reject(503, "SlowDown", ""), 6 * time.Minute, "503"},
		"not an outage":     {reject(403, "AccessDenied", ""), 10 * time.Second, "403"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begun := time.Now()
				b := bucketInProcess(t, "127.0.0.1", func(w http.ResponseWriter, r *http.Request, h http.Handler) {
					if r.URL.Query().Get("partNumber") == "2" && time.Since(begun) < c.lasts {
						h = c.fault
					}
					h.ServeHTTP(w, r)
				})
				require.Contains(t, fmt.Sprint(putTwoParts(t, b)), c.want)
				require.Less(t, time.Since(begun), time.Hour)
				page, _ := b.client.ListMultipartUploads(t.Context(), b.name, "", "", "", "", 10)
				require.Empty(t, page.Uploads)
			})
		})
	}
}

func hang(r *http.Request) {
	select {
	case <-r.Context().Done():
	case <-time.After(time.Hour):
	}
}

func TestAnUploadWhoseLastResponseIsLost(t *testing.T) {
	isLost := false
	b := bucketInProcess(t, "127.0.0.1", func(w http.ResponseWriter, r *http.Request, h http.Handler) {
		if r.Method == http.MethodPost && r.URL.Query().Has("uploadId") && !isLost {
			isLost = true
			h.ServeHTTP(httptest.NewRecorder(), r)
			h = respond(502, "")
		}
		h.ServeHTTP(w, r)
	})
	require.NoError(t, putTwoParts(t, b))
	require.True(t, isLost)
}

// The library recognizes Google by the host's name. No request leaves the process.
func TestGoogleGetsPartsToo(t *testing.T) {
	largest := int64(0)
	b := bucketInProcess(t, "storage.googleapis.com", func(w http.ResponseWriter, r *http.Request, h http.Handler) {
		largest = max(largest, r.ContentLength)
		h.ServeHTTP(w, r)
	})
	require.NoError(t, putTwoParts(t, b))
	require.EqualValues(t, partBytes, largest)
}

func TestADownloadBeginsAnywhere(t *testing.T) {
	server, b := startBucket(t)
	requireRanges(t, b)
	server.Break(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Range")
		server.Working.ServeHTTP(w, r)
	})
	requireRanges(t, b)
}

func requireRanges(t *testing.T, b *bucket) {
	const content = "abc"
	require.NoError(t, b.Put(t.Context(), "ranges", bytes.NewBufferString(content), 3))
	for offset := range int64(4) {
		r, err := b.GetFrom(t.Context(), "ranges", offset)
		require.NoError(t, err)
		rest, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, r.Close())
		require.Equal(t, content[offset:], string(rest))
	}
}
