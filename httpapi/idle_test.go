package httpapi_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// TestIdleStreamsHoldLittleMemory opens many streams, which then stay idle, and publishes a large
// batch at the same time.
func TestIdleStreamsHoldLittleMemory(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	// Two zstd decoders would use all memory except half a megabyte.
	const room, streams, lines = 33 << 19, 60, 2000
	much := new(strings.Builder)
	for i := range lines {
		fmt.Fprintln(much, event(fmt.Sprint(i)))
	}
	var zipped string
	for _, encoding := range []string{"gzip", "zstd"} {
		zipped = compressed(t, encoding, func(w io.Writer) { _, _ = io.WriteString(w, good+"\n") })
	}
	for name, c := range map[string]struct {
		header, text string
		answers      int
	}{
		"silent":             {"", "", 0},
		"one byte":           {"", "{", 0},
		"one line":           {"", good + "\n", 1},
		"many lines":         {"", much.String(), lines},
		"many and a part":    {"", much.String() + "{", lines},
		"silent, compressed": {"Content-Encoding: zstd\r\n", "", 0},
		"one byte of zstd":   {"Content-Encoding: zstd\r\n", zipped[:1], 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := serve(t, new(fakeLog), func(c *httpapi.Config) { c.MaxBufferedBytes = room })
			var conns []net.Conn
			for range streams {
				conn := dial(t, url)
				send(t, conn, "POST /publish/batch HTTP/1.1\r\nHost: x\r\n"+asLines+"\r\n"+c.header+"Content-Length: 9000000\r\n\r\n"+c.text)
				conns = append(conns, conn)
			}
			for _, conn := range conns {
				awaitLines(t, conn, c.answers)
			}
			res := do(t, "POST", url+"/publish", withPayload(400_000))
			require.Equal(t, 200, res.StatusCode, res.text)
		})
	}
}

// awaitLines reads n lines of receipts.
func awaitLines(t *testing.T, r io.Reader, n int) {
	t.Helper()
	if n == 0 {
		return
	}
	res, err := http.ReadResponse(bufio.NewReader(r), nil)
	require.NoError(t, err)
	for answers := bufio.NewScanner(res.Body); n > 0; {
		require.True(t, answers.Scan(), answers.Err())
		if strings.Contains(answers.Text(), `"event_id"`) {
			n--
		}
	}
}
