package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
)

const asSummary = "Prefer: return=summary"

// paced returns a body that pauses after each part of a text.
func paced(text string, part int, pause time.Duration) io.Reader {
	body, in := io.Pipe()
	go func() {
		for len(text) > 0 {
			n, err := io.WriteString(in, text[:min(part, len(text))])
			if err != nil {
				return
			}
			text = text[n:]
			time.Sleep(pause)
		}
		_ = in.Close()
	}()
	return body
}

func linesRequest(t *testing.T, body io.Reader, length int) *http.Request {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), "POST", "http://x/publish/batch", body)
	require.NoError(t, err)
	r.Header.Set("Content-Type", "application/x-ndjson")
	r.ContentLength = int64(length)
	return r
}

func TestASummaryCountsTheLines(t *testing.T) {
	t.Parallel()
	url := serve(t, new(fakeLog)) + "/publish/batch"
	body := good + "\n\n" + good + "\n7\n" + strings.Replace(good, "1}", "2}", 1)
	res := do(t, "POST", url, body, asLines, asSummary, "Accept: application/json")
	require.Equal(t, 422, res.StatusCode, "one invalid line fails the upload")
	require.Equal(t, "return=summary", res.Header.Get("Preference-Applied"))
	require.Contains(t, res.text, `{"received":4,"stored":1,"duplicates":2,"conflicts":1,"refused":0,"invalid":1,"rejected":[{"status":"invalid","line":4,`)
	require.Contains(t, res.text, `"conflict":true,"line":5}]}`)

	corrected := strings.Replace(body, "\n7\n", "\n"+strings.Replace(good, `"event_id":"`, `"event_id":"new-`, 1)+"\n", 1)
	res = do(t, "POST", url, corrected, asLines, asSummary, "Accept: application/json")
	require.Equal(t, 422, res.StatusCode, "so does one conflict")
	require.Contains(t, res.text, `{"received":4,"stored":1,"duplicates":3,"conflicts":1,"refused":0,"invalid":0,`)

	res = do(t, "POST", url, good+"\n"+good, asLines, asSummary, "Accept: application/json")
	require.Equal(t, 200, res.StatusCode, "plain duplicates are a success")
	require.Contains(t, res.text, `{"received":2,"stored":0,"duplicates":2,"conflicts":0,`)

	invalid := call(t, new(fakeLog), "POST", "/publish/batch", strings.Repeat("7\n", 500), asLines, asSummary)
	require.Equal(t, 422, invalid.Code)
	require.Contains(t, invalid.Body.String(), `"invalid":500`)
	require.Equal(t, 100, strings.Count(invalid.Body.String(), `"line"`))
}

func TestAFileThatTheNodeCannotFinish(t *testing.T) {
	t.Parallel()
	post := func(headers ...string) (res answer, handled int) {
		log := new(fakeLog)
		log.publishErr = func(context.Context, []oncelog.Event) error {
			if log.received > 3000 {
				return oncelog.ErrDiskFull
			}
			return nil
		}
		synctest.Test(t, func(t *testing.T) {
			res = doBy(t, servePipes(t, log).client(), "POST", "http://x/publish/batch", strings.Repeat(good+"\n", 20_000), headers...)
		})
		return res, int(log.received)
	}
	res, handled := post(asLines)
	require.Equal(t, 507, res.StatusCode)
	require.Empty(t, res.Header.Get("Retry-After"))
	require.Equal(t, handled, strings.Count(res.text, `"event_id"`))
	require.Contains(t, res.text, fmt.Sprintf(`{"status":"error","line":%d,`, handled+1))

	res, handled = post(asLines, asSummary)
	require.Equal(t, 507, res.StatusCode)
	require.Contains(t, res.text, fmt.Sprintf(`{"received":%d,`, handled))
	require.Contains(t, res.text, fmt.Sprintf(`"line":%d,"status":507,`, handled+1))
	require.Contains(t, res.text, `"outcome":"unknown"`)
}

func TestAFileFailsEvenIfTheNodeHasReadAllOfIt(t *testing.T) {
	t.Parallel()
	file := numberedLines(1500)
	for name, c := range map[string]struct {
		protocol string
		status   int
		err      error
	}{
		"direct":       {"HTTP/1.1", 200, io.ErrUnexpectedEOF},
		"behind Caddy": {"HTTP/1.1\r\nX-Forwarded-For: 192.0.2.1", 503, nil},
		"no chunks":    {"HTTP/1.0", 503, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := new(fakeLog)
				log.publishErr = func(context.Context, []oncelog.Event) error {
					time.Sleep(time.Millisecond) // the rest of the body arrives
					if log.received > 0 {
						return oncelog.ErrOutcomeUnknown
					}
					return nil
				}
				conn := servePipes(t, log).dial()
				_, err := fmt.Fprintf(conn, "POST /publish/batch %s\r\nHost: x\r\n%s\r\nContent-Length: %d\r\n\r\n%s",
					c.protocol, asLines, len(file), file)
				require.NoError(t, err)
				res, err := http.ReadResponse(bufio.NewReader(conn), nil)
				require.NoError(t, err)
				results, err := io.ReadAll(res.Body)
				require.Equal(t, c.status, res.StatusCode)
				require.ErrorIs(t, err, c.err)
				require.EqualValues(t, log.received, strings.Count(string(results), `"event_id"`))
				require.Contains(t, string(results), `{"status":"error"`)
			})
		})
	}
}

// numberedLines returns n events with different ids.
func numberedLines(n int) string {
	var text strings.Builder
	for i := range n {
		text.WriteString(event(fmt.Sprint(i)) + "\n")
	}
	return text.String()
}

func TestResultsWithoutAFileWaitInMemory(t *testing.T) {
	t.Parallel()
	const uploads, lines = 4, 5000
	for name, lackFiles := range map[string]func(*httpapi.Config){
		"no directory":     func(c *httpapi.Config) { c.TempDir = t.TempDir() + "/missing" },
		"too many uploads": func(c *httpapi.Config) { c.MaxConnections = 8 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				log := &fakeLog{publishErr: func(context.Context, []oncelog.Event) error { time.Sleep(time.Millisecond); return nil }}
				// The bodies use up this memory, and the results only fit if they are compressed.
				server := servePipes(t, log, lackFiles, func(c *httpapi.Config) { c.MaxBufferedBytes = 512 << 10 })
				file, responses := numberedLines(lines), make([]answer, uploads)
				var posting sync.WaitGroup
				for i := range responses {
					posting.Go(func() { responses[i] = doBy(t, server.client(), "POST", "http://x/publish/batch", file, asLines) })
				}
				posting.Wait()
				for _, res := range responses {
					require.Equal(t, 200, res.StatusCode, "%.300s", res.text)
					results := strings.Split(strings.TrimSpace(res.text), "\n")
					require.Len(t, results, lines)
					for i, result := range results {
						require.Contains(t, result, fmt.Sprintf(`"event_id":"%d"`, i))
					}
				}
			})
		})
	}
}

// If the response began instead, nginx would cut the file off in silence.
func TestAFileFailsIfItsResultsHaveNoRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := servePipes(t, new(fakeLog), func(c *httpapi.Config) {
			c.TempDir, c.MaxBufferedBytes = t.TempDir()+"/missing", 64<<10
		})
		res := doBy(t, server.client(), "POST", "http://x/publish/batch", numberedLines(20_000), asLines)
		require.Equal(t, 503, res.StatusCode)
		require.Contains(t, res.text, "return=summary")
		res = doBy(t, server.client(), "POST", "http://x/publish/batch", numberedLines(3000), asLines)
		require.Equal(t, 200, res.StatusCode, "the memory is free again")
	})
}

func TestASlowSenderLearnsWhyTheNodeHasStopped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{publishErr: func(context.Context, []oncelog.Event) error { return oncelog.ErrDiskFull }}
		conn, file := servePipes(t, log).dial(), strings.Repeat(good+"\n", 50_000)
		r := linesRequest(t, paced(file, len(file)/20, 500*time.Millisecond), len(file))
		require.NoError(t, r.Write(conn))
		res, err := http.ReadResponse(bufio.NewReader(conn), r)
		require.NoError(t, err)
		require.Equal(t, 507, res.StatusCode)
		require.NoError(t, res.Body.Close())
	})
}
