package httpapi_test

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// Backup returns the text in the field backup.
func (l *fakeLog) Backup(_ context.Context, c oncelog.Consistency, _ time.Duration) (io.ReadCloser, int64, error) {
	if l.noQuorum.Load() && c == oncelog.Linearizable {
		return nil, 0, oncelog.ErrUnavailable
	}
	l.backups.Add(1)
	return &fakeBackup{strings.NewReader(l.backup), l}, int64(len(l.backup)), nil
}

type fakeBackup struct {
	io.Reader
	log *fakeLog
}

func (b *fakeBackup) Close() error {
	b.log.backups.Add(-1)
	return nil
}

// moreThanSockets is more than the sockets between a server and a client can hold.
const moreThanSockets = 24 << 20

func TestBackupIsSentWhole(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 32 << 10, 100_000} {
		log := &fakeLog{backup: strings.Repeat("backup ", size)[:size]}
		w := call(t, log, "GET", "/backup", "")
		require.Equal(t, http.StatusOK, w.Code)
		require.Equal(t, strconv.Itoa(size), w.Header().Get("Content-Length"))
		require.Equal(t, log.backup, w.Body.String())
		w = call(t, log, "HEAD", "/backup", "")
		require.Equal(t, strconv.Itoa(size), w.Header().Get("Content-Length"))
		require.Zero(t, log.backups.Load())
	}
	log := new(fakeLog)
	log.noQuorum.Store(true)
	require.Equal(t, http.StatusServiceUnavailable, call(t, log, "GET", "/backup", "").Code)
	require.Equal(t, http.StatusOK, call(t, log, "GET", "/backup?consistency=stale", "").Code)
	require.Equal(t, http.StatusBadRequest, call(t, log, "GET", "/backup?topic=order", "").Code)
	require.Equal(t, http.StatusNotAcceptable, call(t, log, "GET", "/backup", "", "Accept: application/json").Code)
}

// A node sends one backup at a time. The next one can start when the client of the first has
// disconnected.
func TestOneBackupAtATime(t *testing.T) {
	t.Parallel()
	log := &fakeLog{backup: strings.Repeat("x", moreThanSockets)}
	url := serve(t, log) + "/backup"
	get := func() *http.Response {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
		require.NoError(t, err)
		res, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		return res
	}
	first := get()
	require.Equal(t, http.StatusOK, first.StatusCode)
	second := get()
	require.Equal(t, http.StatusServiceUnavailable, second.StatusCode)
	require.NotEmpty(t, second.Header.Get("Retry-After"))
	text, err := io.ReadAll(second.Body)
	require.NoError(t, err)
	require.Contains(t, string(text), `"code":"backup_busy"`)
	require.NoError(t, second.Body.Close())
	require.Equal(t, int64(1), log.backups.Load())

	require.NoError(t, first.Body.Close())
	require.Eventually(t, func() bool {
		next := get()
		defer func() { _ = next.Body.Close() }()
		return next.StatusCode == http.StatusOK
	}, time.Minute, 10*time.Millisecond)
	require.Eventually(t, func() bool { return log.backups.Load() == 0 }, time.Minute, 10*time.Millisecond)
}

// The checkpoint behind a backup uses space on the node's disk, so it must be removed.
func TestBackupOfAStalledClientEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{backup: strings.Repeat("x", moreThanSockets)}
		conn := servePipes(t, log).dial()
		send(t, conn, "GET /backup HTTP/1.1\r\nHost: x\r\n\r\n")
		_, err := io.ReadFull(conn, make([]byte, 1000))
		require.NoError(t, err)
		require.Equal(t, int64(1), log.backups.Load())
		time.Sleep(5 * time.Minute)
		require.Zero(t, log.backups.Load())
	})
}

func TestBackupNeedsAnAdmin(t *testing.T) {
	t.Parallel()
	log := &fakeLog{backup: strings.Repeat("x", moreThanSockets)}
	s := newTokenServer(t, log)
	_, reader := s.create(`{"name":"reports","can":["read","publish"]}`)
	status, text := s.do("GET", "/backup", reader, "")
	require.Equal(t, http.StatusForbidden, status, text)
	require.Contains(t, text, `"code":"forbidden"`)

	id, admin := s.create(`{"name":"night","can":["admin"]}`)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.url+"/backup", http.NoBody)
	require.NoError(t, err)
	res := s.send(r, admin)
	defer func() { _ = res.Body.Close() }()
	require.Equal(t, http.StatusOK, res.StatusCode)
	status, _ = s.do("DELETE", "/tokens/"+id, rootToken, "")
	require.Equal(t, http.StatusOK, status)
	_, err = io.Copy(io.Discard, res.Body)
	require.Error(t, err, "a revoked token gets no whole backup")
	require.Eventually(t, func() bool { return log.backups.Load() == 0 }, time.Minute, 10*time.Millisecond)
}
