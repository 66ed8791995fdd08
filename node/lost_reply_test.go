package node

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// startLosingNode starts a temporary node with a meter that can refund orders.
func startLosingNode(t *testing.T) *Node {
	t.Helper()
	c := nodeWithTestClock(t, "n1")
	c.MayLoseReplies = true
	n := startReady(t, c)
	caller{t, n}.want("PUT /meters/orders", `{"topics":["order","refund"],"sum":"usd"}`, 201)
	awaitMeter(t, n, "orders")
	return n
}

func dollarIn(topic, id string) string {
	return fmt.Sprintf(`{"topic":%q,"event_id":%q,"source":"test","timestamp":"2040-01-15T00:00:00Z","payload":{"usd":1}}`, topic, id)
}

func TestOnlyTheNamedTopicLosesItsReply(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n := startLosingNode(t)
		for i, header := range []http.Header{
			nil, {"Prefer": {"return=minimal"}}, {"Prefer": {"respond-async"}}, {"Content-Type": {"application/x-ndjson"}},
		} {
			grant, order := dollarIn("grant", fmt.Sprint(i)), dollarIn("order", fmt.Sprint(i))
			alone, together := "["+grant+"]", "["+grant+","+order+"]"
			if header["Content-Type"] != nil {
				alone, together = grant, grant+"\n"+order
			}
			require.Regexp(t, "^204", postTo(t, n, "/test/lose-next-reply", `{"topic":"order"}`, nil))
			require.Regexp(t, "^20[02]", postTo(t, n, "/publish/batch", alone, header), header)
			require.Regexp(t, "EOF$", postTo(t, n, "/publish/batch", together, header), header)
			require.Regexp(t, "^200.*duplicate", postTo(t, n, "/publish", order, nil), header)
		}

		// Any of these would otherwise lose the wrong reply, or none.
		for _, body := range []string{`{"topic":""}`, `{"topic":["order"]}`} {
			require.Regexp(t, "^422.*/topic", postTo(t, n, "/test/lose-next-reply", body, nil))
		}
		require.Regexp(t, "^400", postTo(t, n, "/test/lose-next-reply?topic=order", "{}", nil))
		require.Regexp(t, "^200", postTo(t, n, "/publish", dollarIn("order", "kept"), nil))
	})
}

func TestALiveSenderGetsItsResultsUntilTheLoss(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n := startLosingNode(t)
		require.Regexp(t, "^204", postTo(t, n, "/test/lose-next-reply", `{"topic":"order"}`, nil))
		body, lines := io.Pipe()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, n.url()+"/publish/batch", body)
		require.NoError(t, err)
		r.Header.Set("Content-Type", "application/x-ndjson")
		go func() { _, _ = fmt.Fprintln(lines, dollarIn("grant", "1")) }()
		response, err := httpClientOf(n).Do(r)
		require.NoError(t, err)
		defer func() { _ = response.Body.Close() }()
		defer func() { _ = lines.Close() }()

		sent := time.Now()
		_, err = fmt.Fprintln(lines, dollarIn("order", "1"))
		require.NoError(t, err)
		results, err := io.ReadAll(response.Body)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		require.Less(t, time.Since(sent), 10*time.Second, "the sender has waited for the idle timeout")
		require.Contains(t, string(results), `"grant"`)
		require.NotContains(t, string(results), `"order"`)
	})
}

func TestALiveSenderLosesItsFirstResultWithoutEndingItsBody(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n := startLosingNode(t)
		for agent, want := range map[string]string{"curl/8": "^$", "Java/17.0.9": "^HTTP/1.1 $", "oncelog-python/1": "^HTTP/1.1 424"} {
			require.Regexp(t, "^204", postTo(t, n, "/test/lose-next-reply", "{}", nil))
			host := strings.TrimPrefix(n.url(), "http://")
			conn, err := httpClientOf(n).Transport.(*http.Transport).DialContext(t.Context(), "tcp", host)
			require.NoError(t, err)
			t.Cleanup(func() { _ = conn.Close() })
			require.NoError(t, conn.SetDeadline(time.Now().Add(10*time.Second)))
			line := dollarIn("order", agent) + "\n"
			_, err = fmt.Fprintf(conn, "POST /publish/batch HTTP/1.1\r\nHost: %s\r\nUser-Agent: %s\r\nConnection: close\r\n"+
				"Content-Type: application/x-ndjson\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n", host, agent, len(line), line)
			require.NoError(t, err)
			reply, err := io.ReadAll(conn)
			require.NoError(t, err, agent)
			require.Regexp(t, want, string(reply))
			require.Regexp(t, "^200.*duplicate", postTo(t, n, "/publish", line, nil))
		}
	})
}

func TestARefundLosesItsReplyButItsDryRunDoesNot(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n := startLosingNode(t)
		for i, loss := range []string{`{}`, `{"topic":"refund"}`} {
			id := fmt.Sprint(i)
			refund := `{"topic":"order","event_id":"` + id + `"`
			require.Regexp(t, "^200", postTo(t, n, "/publish", dollarIn("order", id), nil))
			require.Regexp(t, "^204", postTo(t, n, "/test/lose-next-reply", loss, nil))
			require.Regexp(t, "^200", postTo(t, n, "/refunds", refund+`,"dry_run":true}`, nil))
			require.Regexp(t, "EOF$", postTo(t, n, "/refunds", refund+"}", nil))
			require.Regexp(t, "^200.*duplicate", postTo(t, n, "/refunds", refund+"}", nil))
		}
	})
}

// HttpURLConnection silently repeats a POST unless the response begins with "HTTP/1.".
func TestJavaLosesAReplyWithinItsStatusLine(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n := startLosingNode(t)
		for agent, failure := range map[string]string{
			"Java/17.0.9": `malformed HTTP .*"HTTP/1.1"|malformed HTTP status code ""`, "Java-http-client/17.0.9": `": EOF$`,
		} {
			require.Regexp(t, "^204", postTo(t, n, "/test/lose-next-reply", "{}", nil))
			require.Regexp(t, failure, postTo(t, n, "/publish", dollarIn("order", agent), http.Header{"User-Agent": {agent}}))
			require.Regexp(t, "^200.*duplicate", postTo(t, n, "/publish", dollarIn("order", agent), nil))
		}
	})
}
