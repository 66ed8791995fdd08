package rclone

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func requireRclone(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("rclone"); err != nil {
		require.Empty(t, os.Getenv("CI"), err)
		t.Skip(err)
	}
}

func TestACallWithoutProgressEnds(t *testing.T) {
	t.Parallel()
	requireRclone(t)
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer silent.Close()
	c := call{only: []string{"a"}, patience: time.Second}
	require.ErrorIs(t, c.run(t.Context(), "lsjson", fmt.Sprintf(":http,url='%s':", silent.URL)), errStalled)
}

func TestRcloneReportsItsProgress(t *testing.T) {
	t.Parallel()
	requireRclone(t)
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "a"), []byte("abc"), 0o600))
	w := &watcher{timer: time.NewTimer(time.Hour)}
	cmd := exec.CommandContext(t.Context(), "rclone", append([]string{"copy", dir, ":memory:bucket"}, reportFlags...)...)
	cmd.Stderr = w
	require.NoError(t, cmd.Run())
	require.Equal(t, &stats{Bytes: 3, TotalBytes: 3, Transfers: 1}, w.stats)
}

func TestOnlyProgressGivesACallMoreTime(t *testing.T) {
	t.Parallel()
	for size, wait := range map[int]time.Duration{1000: time.Minute, 20 << 20: 5 * time.Minute, 1 << 40: time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			begin, ended := time.Now(), make(chan time.Time, 200)
			w := &watcher{patience: time.Minute, timer: time.AfterFunc(time.Minute, func() { ended <- time.Now() })}
			for second := range 200 {
				_, _ = fmt.Fprintf(w, `{"stats":{"elapsedTime":%d,`, second)
				_, _ = fmt.Fprintf(w, `"bytes":%d,"totalBytes":%d}}`+"\n", min(second, 100), size)
				time.Sleep(time.Second)
			}
			require.Equal(t, 100*time.Second+wait, (<-ended).Sub(begin))
		})
	}
}

func TestARejectedSSHConnectionNamesLimitsOnLogins(t *testing.T) {
	t.Parallel()
	requireRclone(t)
	server, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = server.Close() }()
	go func() {
		for conn, err := server.Accept(); err == nil; conn, err = server.Accept() {
			_ = conn.Close()
		}
	}()
	place := fmt.Sprintf(":sftp,host=127.0.0.1,port=%d,user=u,ask_password:", server.Addr().(*net.TCPAddr).Port)
	require.ErrorContains(t, call{}.run(t.Context(), "lsjson", "--low-level-retries=1", place), "several SSH logins")
}
