package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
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
	r.Header.Set("Prefer", "return=minimal") // which only applies to arrays
	r.ContentLength = int64(length)
	return r
}

func requireResults(t *testing.T, res *http.Response, n int) {
	t.Helper()
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, 200, res.StatusCode)
	require.Equal(t, n, strings.Count(string(text), `"event_id":"e1"`))
}

func TestAClientMaySendAFileBeforeItReads(t *testing.T) {
	t.Parallel()
	file := strings.Repeat(good+"\n", 10_000)
	for _, pause := range []time.Duration{0, 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			conn := servePipes(t, new(fakeLog)).dial()
			r := linesRequest(t, paced(file, len(file)/10, pause), -1)
			require.NoError(t, r.Write(conn))
			res, err := http.ReadResponse(bufio.NewReader(conn), r)
			require.NoError(t, err)
			requireResults(t, res, 10_000)
		})
	}
}

// Proxies cut a file off when its response begins, but a live sender can't wait for the end.
func TestOnlyALiveSenderGetsResultsBeforeTheEnd(t *testing.T) {
	t.Parallel()
	const lines, line = 2000, len(good) + 1
	for name, c := range map[string]struct {
		length, part int
		pause        time.Duration
		isLive       bool
	}{
		"a file":                    {lines * line, 100 * line, 500 * time.Millisecond, false},
		"chunks on a slow network":  {-1, 100*line + 1, 2 * time.Second, false},
		"steady lines":              {-1, line, 5 * time.Millisecond, true},
		"steady bursts":             {-1, 100 * line, 500 * time.Millisecond, true},
		"waiting, despite a length": {lines * line, 100 * line, time.Minute, true},
		"waiting with half a line":  {-1, 100*line + 1, 9 * time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				begun := time.Now()
				r := linesRequest(t, paced(strings.Repeat(good+"\n", lines), c.part, c.pause), c.length)
				res, err := servePipes(t, new(fakeLog)).client().Do(r)
				require.NoError(t, err)
				waited := time.Since(begun)
				requireResults(t, res, lines)
				isEarly := waited < time.Since(begun)/2
				time.Sleep(c.pause) // the body's last pause
				require.Equal(t, c.isLive, isEarly, waited)
			})
		})
	}
}

func TestASummaryCountsTheLines(t *testing.T) {
	t.Parallel()
	url := serve(t, new(fakeLog)) + "/publish/batch"
	body := good + "\n\n" + good + "\n7\n" + strings.Replace(good, "1}", "2}", 1)
	res := do(t, "POST", url, body, asLines, asSummary, "Accept: application/json")
	require.Equal(t, 200, res.StatusCode)
	require.Equal(t, "return=summary", res.Header.Get("Preference-Applied"))
	require.Contains(t, res.text, `{"received":4,"stored":1,"duplicates":2,"conflicts":1,"refused":0,"invalid":1,"rejected":[{"status":"invalid","line":4,`)
	require.Contains(t, res.text, `"conflict":true,"line":5}]}`)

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
	require.Equal(t, handled, strings.Count(res.text, `"event_id"`))
	require.Contains(t, res.text, fmt.Sprintf(`{"status":"error","line":%d,`, handled+1))

	res, handled = post(asLines, asSummary)
	require.Equal(t, 507, res.StatusCode)
	require.Contains(t, res.text, fmt.Sprintf(`{"received":%d,`, handled))
	require.Contains(t, res.text, fmt.Sprintf(`"line":%d,"status":507,`, handled+1))
	require.Contains(t, res.text, `"outcome":"unknown"`)
}

func TestAFileFailsIfItsResultsHaveNoRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := servePipes(t, new(fakeLog), func(c *httpapi.Config) { c.TempDir = t.TempDir() + "/missing" })
		res := doBy(t, server.client(), "POST", "http://x/publish/batch", strings.Repeat(good+"\n", 20_000), asLines)
		require.Equal(t, 503, res.StatusCode)
		require.Contains(t, res.text, "return=summary")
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
