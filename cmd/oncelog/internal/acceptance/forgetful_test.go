package acceptance

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// forgetfulVariable makes the test binary run nodes that forget which events they have stored. So
// they store each duplicate as a new event.
const forgetfulVariable = "FORGETS_DUPLICATES"

// The demo must notice that duplicates are stored.
func TestDemoWithoutDeduplication(t *testing.T) {
	testenv.Long(t)
	testenv.Slow(t)
	t.Setenv(forgetfulVariable, "1")
	f := do(t, "", "demo", "--events", "6000", "--rate", "2000", "--data-dir", t.TempDir())
	require.Equal(t, cli.ExitFailed, f.status, "%s\n%s", f.out, f.err)
	require.Regexp(t, `stored twice +[1-9]`, f.out)
	require.Regexp(t, `(?m)^BAD: \d+ of \d+ checks failed on 3 nodes$`, f.out)
	require.Contains(t, f.err, "oncelog: the verification failed")
}

// runForgetful runs the command serve behind a proxy that makes every event_id unique, and restores
// it in the node's responses.
func runForgetful() {
	at := slices.Index(os.Args, "--http-addr") + 1
	front := os.Args[at]
	os.Args[at] = "127.0.0.1:0"
	var said clitest.Buffer
	go func() {
		serves := regexp.MustCompile(`serves (http://[0-9.:]+);`)
		for !serves.MatchString(said.String()) {
			time.Sleep(10 * time.Millisecond)
		}
		node, err := url.Parse(serves.FindStringSubmatch(said.String())[1])
		if err == nil {
			err = (&http.Server{Addr: front, Handler: forgetful(node), ReadHeaderTimeout: time.Minute}).ListenAndServe()
		}
		panic(err)
	}()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	os.Exit(command.Run(ctx, os.Args[1:], os.Stdin, os.Stdout, io.MultiWriter(os.Stderr, &said)))
}

func forgetful(node *url.URL) http.Handler {
	var events atomic.Int64
	ids, marks := regexp.MustCompile(`"event_id":"[^"]*`), regexp.MustCompile(`~\d+"`)
	replace := func(body io.ReadCloser, change func([]byte) []byte) (io.ReadCloser, int64) {
		text, err := io.ReadAll(body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		text = change(text)
		return io.NopCloser(bytes.NewReader(text)), int64(len(text))
	}
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(node)
			if r.In.Method != http.MethodPost {
				return
			}
			r.Out.Body, r.Out.ContentLength = replace(r.In.Body, func(text []byte) []byte {
				return ids.ReplaceAllFunc(text, func(id []byte) []byte { return fmt.Appendf(slices.Clip(id), "~%d", events.Add(1)) })
			})
		},
		ModifyResponse: func(r *http.Response) error {
			r.Body, r.ContentLength = replace(r.Body, func(text []byte) []byte { return marks.ReplaceAll(text, []byte(`"`)) })
			r.Header.Set("Content-Length", strconv.FormatInt(r.ContentLength, 10))
			return nil
		},
	}
}
