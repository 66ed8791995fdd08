package httpapi_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const asLines = "Content-Type: application/x-ndjson"

func event(id string) string { return strings.Replace(good, "e1", id, 1) }

func TestStreamAnswersEachLine(t *testing.T) {
	t.Parallel()
	url := serve(t, new(fakeLog))
	body := event("a") + "\n\n  \r\n" + event("b") + "\r\n" + `{"topic":7}` + "\n{\n" + event("a") + "\n" +
		strings.Replace(event("big"), "1}", `"`+strings.Repeat("x", 1<<20)+`"}`, 1) + "\n" + event("c")
	res := do(t, "POST", url+"/publish/batch", body, asLines)
	require.Equal(t, 200, res.StatusCode)
	require.Equal(t, "application/x-ndjson", res.Header.Get("Content-Type"))
	got := strings.Split(strings.TrimSuffix(res.text, "\n"), "\n")
	require.Len(t, got, 7)
	require.JSONEq(t, `{"status":"stored","topic":"order","event_id":"a","id":1}`, got[0])
	require.JSONEq(t, `{"status":"stored","topic":"order","event_id":"b","id":2}`, got[1])
	require.Contains(t, got[2], `{"status":"invalid","line":5,"errors":[{"pointer":"/topic","detail":"must be a string"}`)
	require.Contains(t, got[3], `{"status":"invalid","line":6,"errors":[{"pointer":"","detail":"not I-JSON`)
	require.Contains(t, got[4], `{"status":"duplicate","topic":"order","event_id":"a","id":1,"conflict":false}`)
	require.Contains(t, got[5], `{"status":"invalid","line":8,"errors":[{"pointer":"","detail":"a value of more than`)
	require.JSONEq(t, `{"status":"stored","topic":"order","event_id":"c","id":3}`, got[6])

	require.Empty(t, do(t, "POST", url+"/publish/batch", "\n\n", asLines).text)
	require.Equal(t, 406, do(t, "POST", url+"/publish/batch", good, asLines, "Accept: application/json").StatusCode)
}

// duplexStream is a stream that sends lines one by one, and reads results in between.
type duplexStream struct {
	t       *testing.T
	in      *io.PipeWriter
	answers *bufio.Scanner
	res     *http.Response
}

// openStream opens a stream and sends its first line.
func openStream(t *testing.T, url, first string) *duplexStream {
	t.Helper()
	return openStreamBy(t, http.DefaultClient, url, first)
}

func openStreamBy(t *testing.T, client *http.Client, url, first string) *duplexStream {
	t.Helper()
	body, in := io.Pipe()
	r, err := http.NewRequestWithContext(t.Context(), "POST", url+"/publish/batch", body)
	require.NoError(t, err)
	r.Header.Set("Content-Type", "application/x-ndjson")
	go func() { _, _ = io.WriteString(in, first+"\n") }()
	res, err := client.Do(r)
	require.NoError(t, err)
	t.Cleanup(func() { _ = res.Body.Close(); _ = in.Close() })
	return &duplexStream{t, in, bufio.NewScanner(res.Body), res}
}

func (c *duplexStream) send(line string) {
	c.t.Helper()
	_, err := io.WriteString(c.in, line+"\n")
	require.NoError(c.t, err)
}

func (c *duplexStream) receive() string {
	c.t.Helper()
	require.True(c.t, c.answers.Scan(), "the stream has ended: %v", c.answers.Err())
	return c.answers.Text()
}

func TestStreamAnswersWhileItIsOpen(t *testing.T) {
	t.Parallel()
	c := openStream(t, serve(t, new(fakeLog)), event("e0"))
	require.Contains(t, c.receive(), `"event_id":"e0","id":1`)
	for i := 1; i < 50; i++ {
		c.send(event(fmt.Sprintf("e%d", i)))
		require.Contains(t, c.receive(), fmt.Sprintf(`"event_id":"e%d","id":%d`, i, i+1))
	}
	require.NoError(t, c.in.Close())
	require.False(t, c.answers.Scan())
	require.NoError(t, c.answers.Err(), "a stream that ends well is not cut")
}

// TestStreamJoinsWhatIsThere delays the first batch until all other lines are sent. These lines
// must then be in few batches.
func TestStreamJoinsWhatIsThere(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	log := &fakeLog{publishErr: func(context.Context, []oncelog.Event) error { <-release; return nil }}
	url := serve(t, log)
	body, in := io.Pipe()
	const lines = 3000
	go func() {
		for i := range lines {
			_, _ = io.WriteString(in, event(fmt.Sprint(i))+"\n")
		}
		close(release)
		_ = in.Close()
	}()
	r, err := http.NewRequestWithContext(t.Context(), "POST", url+"/publish/batch", body)
	require.NoError(t, err)
	r.Header.Set("Content-Type", "application/x-ndjson")
	res, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	for i, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
		require.Contains(t, line, fmt.Sprintf(`"event_id":"%d","id":%d}`, i, i+1))
	}
	require.Equal(t, lines, strings.Count(string(text), "\n"))
	require.Less(t, len(log.calls), lines/10)
	for _, n := range log.calls {
		require.LessOrEqual(t, n, 1000)
	}
}

func TestStreamEndsWithWhatWentWrong(t *testing.T) {
	t.Parallel()
	log := &fakeLog{publishErr: func(_ context.Context, events []oncelog.Event) error {
		if events[0].EventID == "bad" {
			return oncelog.ErrOutcomeUnknown
		}
		return nil
	}}
	c := openStream(t, serve(t, log), event("a"))
	require.Contains(t, c.receive(), "stored")
	c.send("{}")
	require.Contains(t, c.receive(), `{"status":"invalid","line":2,`)
	c.send("")
	c.send(event("bad"))
	last := c.receive()
	require.Contains(t, last, `{"status":"error","line":3,`)
	require.Contains(t, last, `"code":"outcome_unknown","outcome":"unknown","retryable":true}`)
	require.False(t, c.answers.Scan())
	require.NoError(t, c.answers.Err())
}

func TestAnIncompleteLineIsNotStored(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	url := serve(t, log)
	c := openStream(t, url, event("a"))
	require.Contains(t, c.receive(), "stored")
	_, err := io.WriteString(c.in, event("b"))
	require.NoError(t, err)
	require.NoError(t, c.in.CloseWithError(io.ErrUnexpectedEOF))
	require.NoError(t, c.res.Body.Close())
	require.Equal(t, 200, do(t, "POST", url+"/publish", event("c")).StatusCode)
	require.Eventually(t, func() bool {
		log.mu.Lock()
		defer log.mu.Unlock()
		return len(log.records) == 2
	}, time.Minute, time.Millisecond)
}

func TestShutdownEndsStreams(t *testing.T) {
	t.Parallel()
	s, l := listen(t, new(fakeLog))
	done := make(chan error)
	go func() { done <- s.Serve(l) }()
	c := openStream(t, "http://"+l.Addr().String(), event("a"))
	require.Contains(t, c.receive(), "stored")
	down := make(chan error)
	go func() { down <- s.Shutdown(context.Background()) }()
	require.Contains(t, c.receive(), `"code":"shutting_down"`)
	_ = c.in.Close()
	require.NoError(t, <-down)
	require.NoError(t, <-done)
}

func TestStalledLineIsCutAnIdleStreamIsNot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := servePipes(t, new(fakeLog), func(c *httpapi.Config) { c.StallTimeout, c.IdleTimeout = 10*time.Second, time.Minute })
		c := openStreamBy(t, server.client(), "http://x", event("a"))
		require.Contains(t, c.receive(), "stored")
		time.Sleep(50 * time.Second)
		c.send(event("b"))
		require.Contains(t, c.receive(), "stored")
		begin := time.Now()
		_, err := io.WriteString(c.in, `{"topic":`)
		require.NoError(t, err)
		require.Contains(t, c.receive(), `"code":"request_timeout"`)
		require.Equal(t, 10*time.Second, time.Since(begin))
	})
}

func compressed(t testing.TB, encoding string, write func(io.Writer)) string {
	t.Helper()
	var b bytes.Buffer
	var w io.WriteCloser = gzip.NewWriter(&b)
	if encoding == "zstd" {
		var err error
		w, err = zstd.NewWriter(&b)
		require.NoError(t, err)
	}
	write(w)
	require.NoError(t, w.Close())
	return b.String()
}

func TestCompressedBodies(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	url := serve(t, log)
	for _, encoding := range []string{"gzip", "zstd"} {
		header := "Content-Encoding: " + encoding
		one := compressed(t, encoding, func(w io.Writer) { _, _ = io.WriteString(w, event("one"+encoding)) })
		require.Equal(t, 200, do(t, "POST", url+"/publish", one, header).StatusCode)
		batch := compressed(t, encoding, func(w io.Writer) { _, _ = io.WriteString(w, "["+event("two"+encoding)+"]") })
		require.Equal(t, 200, do(t, "POST", url+"/publish/batch", batch, header).StatusCode)
		lines := compressed(t, encoding, func(w io.Writer) { _, _ = io.WriteString(w, event("x"+encoding)+"\n"+event("y"+encoding)) })
		require.Equal(t, 2, strings.Count(do(t, "POST", url+"/publish/batch", lines, header, asLines).text, "stored"))
		require.Equal(t, 400, do(t, "POST", url+"/publish", one[:len(one)-4], header).StatusCode)
		require.Equal(t, 400, do(t, "POST", url+"/publish/batch", lines[:len(lines)/2], header, asLines).StatusCode)
		require.Equal(t, 400, do(t, "POST", url+"/publish", "", header).StatusCode)
	}
	require.Len(t, log.records, 8)
}

// TestBombs doesn't run in parallel, because it measures the allocations of the whole process.
func TestBombs(t *testing.T) {
	testenv.Slow(t)
	url := serve(t, new(fakeLog))
	zeros := make([]byte, 1<<20)
	for _, encoding := range []string{"gzip", "zstd"} {
		bomb := compressed(t, encoding, func(w io.Writer) {
			for range 100 {
				_, _ = w.Write(zeros)
			}
		})
		header := "Content-Encoding: " + encoding
		require.Equal(t, 413, do(t, "POST", url+"/publish", bomb, header).StatusCode)
		require.Equal(t, 413, do(t, "POST", url+"/publish/batch", bomb, header).StatusCode)
		res := do(t, "POST", url+"/publish/batch", bomb, header, asLines)
		require.Equal(t, 422, res.StatusCode)
		require.Contains(t, res.text, `{"status":"invalid","line":1,"errors":[{"pointer":"","detail":"a line of more than`)
	}
	for _, c := range []struct {
		text   string
		status int
	}{
		{strings.Repeat("[", 30<<20), 422},
		{strings.Repeat(`{"a":`, 6<<20), 422},
		{strings.Replace(good, "1}", strings.Repeat("9", 30<<20)+"}", 1), 413},
	} {
		before := heapAllocated()
		require.Equal(t, c.status, do(t, "POST", url+"/publish", c.text).StatusCode)
		require.Less(t, heapAllocated()-before, uint64(256<<20))
	}
}

func heapAllocated() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.TotalAlloc
}

// TestBufferedBytesAreBounded uses up the memory for bodies with requests that never end.
func TestBufferedBytesAreBounded(t *testing.T) {
	t.Parallel()
	url := serve(t, new(fakeLog), func(c *httpapi.Config) { c.MaxBufferedBytes = 1 << 20 })
	payload := strings.Replace(good, "1}", `"`+strings.Repeat("x", 900_000)+`"}`, 1)
	res := do(t, "POST", url+"/publish", payload)
	require.Equal(t, 429, res.StatusCode)
	require.Equal(t, "1", res.Header.Get("Retry-After"))
	require.Equal(t, 200, do(t, "POST", url+"/publish", good).StatusCode, "small ones find room")
	for range 20 {
		require.Equal(t, 200, do(t, "POST", url+"/publish", payload[:len(payload)-500_003]+`"}}`).StatusCode, "room is given back")
	}
	require.Equal(t, 429, do(t, "POST", url+"/publish/batch", payload, asLines, "Request-Timeout: 0.2").StatusCode)
}

// The lines before a large one use the memory that it needs. They are stored in time, but together
// they may take longer than the timeouts.
func TestALargeLineWaitsForThoseBefore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, waitForThoseBefore)
}

func waitForThoseBefore(t *testing.T) {
	t.Helper()
	log := &fakeLog{publishErr: func(context.Context, []oncelog.Event) error { time.Sleep(600 * time.Millisecond); return nil }}
	for _, test := range []struct {
		memory int64
		before string
		large  string
	}{
		{1 << 20, strings.Repeat(good+"\n", 2000), withPayload(400_000)},
		{9 << 10, withPayload(9000) + "\n", withPayload(9000)},
	} {
		server := servePipes(t, log, func(c *httpapi.Config) { c.MaxBufferedBytes, c.StallTimeout = test.memory, time.Second })
		res := doBy(t, server.client(), "POST", "http://x/publish/batch", test.before+test.large, asLines, "Request-Timeout: 1")
		require.Equal(t, 200, res.StatusCode)
		require.Equal(t, strings.Count(test.before, "\n")+1, strings.Count(res.text, `"event_id":"e1"`), "%s", res.text[max(0, len(res.text)-200):])
	}
}

// TestSameResultInThreeForms publishes random texts as a single event, as a batch and as a line.
func TestSameResultInThreeForms(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		text := []byte(event("e"))
		for range rapid.IntRange(0, 2).Draw(rt, "damages") {
			at := rapid.IntRange(1, len(text)-1).Draw(rt, "at")
			piece := rapid.SampledFrom([]string{`"`, "{", "}", ",", " ", "\xff", `\ud800`, `\u0000`, "null", "x", `"a":1,`}).Draw(rt, "piece")
			text = append(text[:at:at], append([]byte(piece), text[at:]...)...)
		}
		alone := call(t, new(fakeLog), "POST", "/publish", string(text))
		batch := call(t, new(fakeLog), "POST", "/publish/batch", "["+string(text)+"]")
		lines := call(t, new(fakeLog), "POST", "/publish/batch", string(text)+"\n", asLines)
		require.Equal(rt, alone.Code, batch.Code, "%s", text)
		require.Equal(rt, alone.Code == 200, lines.Code == 200, "%s", text)
		require.Equal(rt, alone.Code == 200, strings.Contains(lines.Body.String(), `"status":"stored"`), "%s", text)
		require.Equal(rt, alone.Code != 200, strings.Contains(lines.Body.String(), `"status":"invalid"`), "%s", text)
	})
}

// A client that only checks the status must not believe that events are stored if they aren't.
func TestTheStatusOfAStreamSaysWhetherEventsAreStored(t *testing.T) {
	t.Parallel()
	joined := fmt.Sprintf("at byte %d: another event follows on the same line; curl keeps line feeds with --data-binary", len(event("a")))
	many := strings.Repeat("{}\n", 1500)
	for _, test := range []struct {
		name, body              string
		status, answers, stored int
		says                    string
	}{
		{"two lines ran together", event("a") + event("b"), 422, 1, 0, joined},
		{"the same with spaces", event("a") + "  " + event("b") + "\n", 422, 1, 0, "--data-binary"},
		{"each line is invalid", "{}\n7\n", 422, 2, 0, `"line":2`},
		{"the last line is stored", "{}\n7\n" + event("a"), 200, 3, 1, `"line":2`},
		{"many invalid lines come first", many + event("a"), 200, 1501, 1, `"line":1500`},
		{"a line is too long", strings.Repeat("x", oncelog.MaxBodyBytes+8<<10) + "\n" + event("a"), 200, 2, 1, "a line of more than"},
		{"a duplicate", event("a") + "\n" + event("a"), 200, 2, 1, "duplicate"},
		{"a byte order mark", "\ufeff" + event("a") + "\n" + event("b"), 200, 2, 2, ""},
		{"a byte order mark in the second line", event("a") + "\n\ufeff" + event("b"), 200, 2, 1, `"line":2`},
		{"nothing to store", "\ufeff\n", 200, 0, 0, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			log := new(fakeLog)
			res := do(t, "POST", serve(t, log)+"/publish/batch", test.body, asLines)
			require.Equal(t, test.status, res.StatusCode, "%.1000s", res.text)
			require.Equal(t, "application/x-ndjson", res.Header.Get("Content-Type"))
			require.Equal(t, test.answers, strings.Count(res.text, "\n"))
			require.Contains(t, res.text, test.says)
			require.Len(t, log.records, test.stored)
		})
	}
}

// If a client reads the result of each line before it sends the next one, it gets that result even
// if the first line is invalid.
func TestAnInvalidFirstLineIsAnsweredWhileTheStreamIsOpen(t *testing.T) {
	t.Parallel()
	c := openStream(t, serve(t, new(fakeLog)), "{}")
	require.Contains(t, c.receive(), `{"status":"invalid","line":1,`)
	require.Equal(t, 200, c.res.StatusCode)
	c.send(event("a"))
	require.Contains(t, c.receive(), "stored")
}

func TestLinesThatTheLogRefusesAreInvalid(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	log.publishErr = func(_ context.Context, events []oncelog.Event) error {
		for i, e := range events { // one at a time: the stream asks until none is left
			if strings.HasPrefix(e.EventID, "bad") {
				return &oncelog.ValidationError{Fields: []oncelog.FieldError{{Pointer: fmt.Sprintf("/%d/topic", i), Detail: e.EventID}}}
			}
		}
		return nil
	}
	url := serve(t, log)
	lines := []string{event("bad1"), event("a"), "{", event("bad2"), event("bad3"), event("b")}
	got := strings.Split(do(t, "POST", url+"/publish/batch", strings.Join(lines, "\n"), asLines).text, "\n")
	require.JSONEq(t, `{"status":"invalid","line":1,"errors":[{"pointer":"/topic","detail":"bad1"}]}`, got[0])
	require.JSONEq(t, `{"status":"stored","topic":"order","event_id":"a","id":1}`, got[1])
	require.Contains(t, got[2], `{"status":"invalid","line":3,`)
	require.JSONEq(t, `{"status":"invalid","line":4,"errors":[{"pointer":"/topic","detail":"bad2"}]}`, got[3])
	require.JSONEq(t, `{"status":"invalid","line":5,"errors":[{"pointer":"/topic","detail":"bad3"}]}`, got[4])
	require.JSONEq(t, `{"status":"stored","topic":"order","event_id":"b","id":2}`, got[5])
	require.Contains(t, do(t, "POST", url+"/publish", event("bad4")).text, `"errors":[{"pointer":"/topic","detail":"bad4"}]`)
}

func TestABodyInAnotherEncodingIsNamed(t *testing.T) {
	t.Parallel()
	widened := func(zeros string) string { return strings.Join(strings.Split(good, ""), zeros) + zeros }
	zipped := compressed(t, "gzip", func(w io.Writer) { _, _ = io.WriteString(w, good) })
	for body, want := range map[string]string{
		"\xff\xfe" + widened("\x00"): "UTF-16", widened("\x00"): "UTF-16", "\x00" + widened("\x00"): "UTF-16",
		widened("\x00\x00\x00"): "UTF-32", event("caf\xe9"): "Latin-1", zipped: "Content-Encoding: gzip",
	} {
		require.Contains(t, call(t, new(fakeLog), "POST", "/publish", body).Body.String(), want)
		require.Contains(t, call(t, new(fakeLog), "POST", "/publish/batch", body, asLines).Body.String(), want)
	}
	require.Contains(t, call(t, new(fakeLog), "POST", "/publish/batch", "[\x00"+widened("\x00")).Body.String(), "UTF-16")
}
