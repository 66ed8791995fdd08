//go:build long

package acceptance

import (
	"crypto/md5"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
)

// remotes has a function for each kind of place. It serves a directory, and returns rclone's name for it.
var remotes = map[string]func(t testing.TB, dir string) string{
	"disk": func(_ testing.TB, dir string) string { return dir },
	"s3":   func(t testing.TB, dir string) string { return serveS3(t, dir).place },
	"sftp": serveSFTP,
}

// s3Server is an S3 bucket whose objects are the files of a directory. Its key may list, read and write
// objects, but not delete them.
type s3Server struct {
	dir, place string
	// The key may only create the bucket while isMissing is set.
	isMissing, isReadOnly atomic.Bool
	listings              atomic.Int64
	// With KMS encryption, an ETag looks like an MD5 sum, but isn't one. With startsKMS, the next upload
	// sets hasKMS.
	hasKMS, startsKMS atomic.Bool
}

func serveS3(t testing.TB, dir string) *s3Server {
	s := &s3Server{dir: dir}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.place = fmt.Sprintf(":s3,provider=Other,access_key_id=a,secret_access_key=b,endpoint='%s':bucket", server.URL)
	return s
}

func (s *s3Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	fail := func(status int, code string) {
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
	}
	key := strings.Trim(strings.TrimPrefix(r.URL.Path, "/bucket"), "/")
	path := filepath.Join(s.dir, key)
	switch {
	case key == "" && r.Method == http.MethodPut && s.isMissing.Swap(false):
	case s.isMissing.Load():
		fail(http.StatusNotFound, "NoSuchBucket")
	case key == "" && r.Method == http.MethodGet:
		s.list(w, r.FormValue("prefix"), r.FormValue("delimiter") == "")
	case key != "" && r.Method == http.MethodPut && !s.isReadOnly.Load():
		s.hasKMS.CompareAndSwap(false, s.startsKMS.Load())
		content, err := io.ReadAll(r.Body)
		if err != nil || os.MkdirAll(filepath.Dir(path), 0o700) != nil ||
			os.WriteFile(path+".new", content, 0o600) != nil || os.Rename(path+".new", path) != nil {
			fail(http.StatusBadRequest, "IncompleteBody")
		}
		w.Header().Set("ETag", s.etag(content))
	case key != "" && (r.Method == http.MethodGet || r.Method == http.MethodHead):
		content, err := os.ReadFile(path)
		if err != nil {
			fail(http.StatusNotFound, "NoSuchKey")
			return
		}
		w.Header().Set("ETag", s.etag(content))
		http.ServeFile(w, r, path)
	default:
		fail(http.StatusForbidden, "AccessDenied")
	}
}

func (s *s3Server) etag(content []byte) string {
	sum := md5.Sum(content)
	if s.hasKMS.Load() {
		sum[0]++
	}
	return fmt.Sprintf(`"%x"`, sum)
}

func (s *s3Server) list(w io.Writer, prefix string, isRecursive bool) {
	s.listings.Add(1)
	_, _ = io.WriteString(w, "<ListBucketResult>")
	s.listFolder(w, prefix, isRecursive)
	_, _ = io.WriteString(w, "</ListBucketResult>")
}

func (s *s3Server) listFolder(w io.Writer, prefix string, isRecursive bool) {
	entries, _ := os.ReadDir(filepath.Join(s.dir, prefix))
	for _, entry := range entries {
		switch info, err := entry.Info(); {
		case err != nil:
		case !info.IsDir():
			_, _ = fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size><LastModified>%s</LastModified></Contents>",
				prefix+info.Name(), info.Size(), info.ModTime().UTC().Format(time.RFC3339))
		case isRecursive:
			s.listFolder(w, prefix+info.Name()+"/", true)
		default:
			_, _ = fmt.Fprintf(w, "<CommonPrefixes><Prefix>%s/</Prefix></CommonPrefixes>", prefix+info.Name())
		}
	}
}

// serveSFTP serves a directory as a server without a shell does, so rclone gets no checksums.
func serveSFTP(t testing.TB, dir string) string {
	require.NoError(t, os.MkdirAll(dir, 0o700))
	// Tests change the files behind the server's back. But without its cache, this server reads the whole
	// directory to find one file, and a benchmark would measure that.
	cache := "0"
	if _, ok := t.(*testing.B); ok {
		cache = "1h"
	}
	var said clitest.Buffer
	server := exec.CommandContext(t.Context(), "rclone", "serve", "sftp", dir, "--addr", "127.0.0.1:0",
		"--user", "u", "--pass", "p", "--authorized-keys", "", "--dir-cache-time", cache, "--cache-dir", t.TempDir())
	server.Stderr = &said
	require.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() }) // the test's context has killed it
	password, err := exec.CommandContext(t.Context(), "rclone", "obscure", "p").Output()
	require.NoError(t, err)
	return fmt.Sprintf(":sftp,host=127.0.0.1,port=%s,user=u,pass=%s,shell_type=none,disable_hashcheck:",
		said.Find(t, `listening on 127.0.0.1:(\d+)\n`), strings.TrimSpace(string(password)))
}

// stallUploads returns an SFTP place behind a proxy. A connection that begins while isStalled is set only
// delivers its first 250 kB. The server creates no file before it has 100 KiB.
func stallUploads(t *testing.T, place string, isStalled *atomic.Bool) string {
	port := regexp.MustCompile(`port=(\d+)`).FindStringSubmatch(place)
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = proxy.Close() })
	forward := func(client net.Conn) {
		defer func() { _ = client.Close() }()
		server, err := net.Dial("tcp", "127.0.0.1:"+port[1])
		if err != nil {
			return
		}
		defer func() { _ = server.Close() }()
		go func() { _, _ = io.Copy(client, server) }()
		if isStalled.Load() {
			_, _ = io.CopyN(server, client, 250_000)
			_, _ = io.Copy(io.Discard, client)
		}
		_, _ = io.Copy(server, client)
	}
	go func() {
		for client, err := proxy.Accept(); err == nil; client, err = proxy.Accept() {
			go forward(client)
		}
	}()
	return strings.Replace(place, port[0], "port="+strings.TrimPrefix(proxy.Addr().String(), "127.0.0.1:"), 1)
}
