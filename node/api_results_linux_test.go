package node

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// resultFiles counts the open files in dir that hold waiting results. They have no name, so only /proc shows them.
func resultFiles(dir string) (count int) {
	open, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range open {
		if file, _ := os.Readlink(link); strings.HasPrefix(file, filepath.Join(dir, "results-")) {
			count++
		}
	}
	return count
}

// atEnd is an empty reader that calls a function.
type atEnd func()

func (f atEnd) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestWaitingResultsLeaveTheDiskReserveAlone(t *testing.T) {
	t.Parallel()
	const reserve, lines = 1 << 20, 10_000
	var free atomic.Uint64
	free.Store(1 << 40)
	c := testNode(t, "n1")
	c.DiskReserve = reserve
	c.free = func() (uint64, error) { return free.Load(), nil }
	n := start(t, c)
	awaitReady(t, n)
	dir, err := filepath.EvalSymlinks(c.DataDir)
	require.NoError(t, err)
	var file strings.Builder
	for i := range lines {
		fmt.Fprintf(&file, `{"topic":"t","event_id":"%0100d","timestamp":"2026-01-01","source":"t","payload":{}}`+"\n", i)
	}

	for room, wantFiles := range map[uint64]int{1 << 40: 1, reserve + reserve/2: 0} {
		free.Store(room)
		files := 0
		body := io.MultiReader(strings.NewReader(file.String()), atEnd(func() { files = resultFiles(dir) }))
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://localhost/publish/batch", body)
		r.Header.Set("Content-Type", "application/x-ndjson")
		r.ContentLength = int64(file.Len())
		w := httptest.NewRecorder()
		n.Handler().ServeHTTP(w, r)
		require.Equal(t, lines, strings.Count(w.Body.String(), `"event_id"`))
		require.Equal(t, wantFiles, files, "with %d free bytes", room)
	}
}
