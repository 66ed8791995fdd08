//go:build long

package nemesis

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/s3test"
	"github.com/oncelog/oncelog/node/place/s3"
)

func (r *restores) useBucket(t *testing.T) {
	server := s3test.Start(t)
	server.Setenv(t)
	var err error
	r.place, err = s3.Open(s3test.Location, s3.Options{})
	require.NoError(t, err)
	r.breakPlace = func(ctx context.Context) error {
		faults := []http.HandlerFunc{
			func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) },
			func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInsufficientStorage) },
			func(w http.ResponseWriter, request *http.Request) { // the request takes effect, but seems to fail
				server.Working.ServeHTTP(httptest.NewRecorder(), request)
				w.WriteHeader(http.StatusBadRequest)
			},
			func(_ http.ResponseWriter, request *http.Request) {
				_, _ = io.Copy(io.Discard, request.Body)
				<-ctx.Done()
				panic(http.ErrAbortHandler)
			},
		}
		fault := faults[r.random.IntN(len(faults))]
		// A node checks its last file before it writes. So if reads fail too, it hardly ever attempts a write.
		onlyWrites := r.random.IntN(4) > 0
		server.Break(func(w http.ResponseWriter, request *http.Request) {
			if onlyWrites && request.Method != http.MethodPut {
				server.Working.ServeHTTP(w, request)
				return
			}
			fault(w, request)
		})
		<-ctx.Done()
		server.Break(nil)
		return nil
	}
}
