package serve

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWhatALogDropsIsCounted(t *testing.T) {
	t.Parallel()
	read, write := io.Pipe()
	l := newLogWriter(write, logJSON)
	const lines = 20_000
	text := strings.Repeat("x", 200)
	for i := range lines {
		_, err := fmt.Fprintf(l, "{\"line\":%d,\"text\":%q}\n", i, text)
		require.NoError(t, err, "nobody reads, and nobody waits")
	}
	next, missing := 0, 0
	for reader := bufio.NewScanner(read); next < lines && reader.Scan(); {
		var line struct{ Line, Lines int }
		require.NoError(t, json.Unmarshal(reader.Bytes(), &line))
		if missing += line.Lines; line.Lines > 0 {
			next += line.Lines
			continue
		}
		require.Equal(t, next, line.Line, "in order")
		next++
	}
	require.Equal(t, lines, next, "each line is there or counted")
	require.Greater(t, missing, lines/4)
	require.NoError(t, read.Close())
	require.NoError(t, l.Close())
	_, err := l.Write([]byte("too late\n"))
	require.NoError(t, err)
}
