package node

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestAStreamThatEndsBetweenLinesIsNoRejection(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n := start(t, testNode(t, "alone"))
		awaitReady(t, n)
		send := func(header, text string, closes bool) {
			conn, err := dialerOf(n)(t.Context(), "tcp", n.Addr())
			require.NoError(t, err)
			_, err = fmt.Fprintf(conn, "POST /publish/batch HTTP/1.1\nHost: localhost\nTransfer-Encoding: chunked%s\n\n%x\r\n%s\r\n",
				asLines+header, len(text), text)
			require.NoError(t, err)
			time.Sleep(time.Second)
			if !closes {
				response, _ := io.ReadAll(conn)
				require.Contains(t, string(response), "request_timeout")
			}
			require.NoError(t, conn.Close())
			time.Sleep(5 * time.Second)
		}
		line := usageJSON("a", "{}", "") + "\n"
		for _, closes := range []bool{true, false} {
			send("", line, closes)
			send("", "\n", closes)
			send("\nPrefer: return=summary", line, closes)
			assert.Empty(t, n.status().Rejections)
		}
		send("", line+`{"topic":`, false)
		require.Len(t, n.status().Rejections, 1, "half an event is lost")
	})
}
