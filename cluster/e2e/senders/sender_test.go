package senders

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/stretchr/testify/require"
)

// body is a number of events whose lines have the same length.
type body struct {
	lines, lineBytes int
	gzip             bool
}

// text returns the body. Its ids are long, so that few lines have large results.
func (b body) text(topic string) []byte {
	text := make([]byte, 0, b.lines*b.lineBytes)
	random, noise := rand.NewChaCha8([32]byte{}), make([]byte, b.lineBytes/5)
	for i := range b.lines {
		begin := len(text)
		text = fmt.Appendf(text, `{"topic":%q,"event_id":"%0*d","timestamp":"2026-01-01","source":"t","payload":{"x":"`,
			topic, min(b.lineBytes-200, 150), i)
		if b.gzip {
			_, _ = random.Read(noise)
			text = hex.AppendEncode(text, noise)
		}
		const end = "\"}}\n"
		text = append(text, strings.Repeat("x", begin+b.lineBytes-len(text)-len(end))...)
		text = append(text, end...)
	}
	if !b.gzip {
		return text
	}
	var zipped bytes.Buffer
	w, _ := gzip.NewWriterLevel(&zipped, gzip.BestSpeed)
	_, _ = w.Write(text)
	_ = w.Close()
	return zipped.Bytes()
}

// pace is how a sender writes: it pauses after that many bytes.
type pace struct {
	bytes int
	pause time.Duration
}

// livePatience is how long a live sender keeps its pace without a receipt.
const livePatience = 20 * time.Second

// pacedBody is a body at a sender's pace. When hurry ends, it stops pausing.
type pacedBody struct {
	pace
	text  []byte
	sent  int
	hurry context.Context
	ended atomic.Bool
}

func (b *pacedBody) Read(p []byte) (int, error) {
	if b.sent == len(b.text) {
		b.ended.Store(true)
		return 0, io.EOF
	}
	if b.bytes > 0 {
		p = p[:min(len(p), b.bytes-b.sent%b.bytes)]
	}
	if b.bytes > 0 && b.sent > 0 && b.sent%b.bytes == 0 {
		select {
		case <-time.After(b.pause):
		case <-b.hurry.Done():
		}
	}
	n := copy(p, b.text[b.sent:])
	b.sent += n
	return n, nil
}

// outcome is what a sender has seen.
type outcome struct {
	status, confirmed int
	// firstReceipt is how long the first receipt took. whileOpen is set if the body hadn't ended by then.
	firstReceipt time.Duration
	whileOpen    bool
	lastResult   string
	err          error
}

// unbuffered keeps [http.Request.Write] from buffering the body.
type unbuffered struct{ io.Writer }

func (u unbuffered) WriteByte(c byte) error {
	_, err := u.Write([]byte{c})
	return err
}

// post sends the sender's body over conn, and closes it.
func (s sender) post(t *testing.T, conn net.Conn, url, token, topic string) (o outcome) {
	t.Helper()
	text := s.body.text(topic)
	hurry, gotReceipt := context.WithCancel(t.Context())
	body := &pacedBody{pace: s.pace, text: text, hurry: t.Context()}
	if s.receiptWithin > 0 {
		body.hurry = hurry
		defer time.AfterFunc(livePatience, gotReceipt).Stop()
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url+"/publish/batch", body)
	require.NoError(t, err)
	r.Header = http.Header{"Content-Type": {"application/x-ndjson"}, "Authorization": {"Bearer " + token}}
	r.ContentLength = -1
	if s.length {
		r.ContentLength = int64(len(text))
	}
	if s.body.gzip {
		r.Header.Set("Content-Encoding", "gzip")
	}
	if s.summary {
		r.Header.Set("Prefer", "return=summary")
	}

	begun := time.Now()
	require.NoError(t, conn.SetDeadline(begun.Add(10*time.Minute)))
	var writing sync.WaitGroup
	defer writing.Wait()
	defer func() { _ = conn.Close() }()
	defer gotReceipt()
	writing.Go(func() { _ = r.Write(unbuffered{conn}) }) // after an error, receipts are missing
	if s.readsLast {
		writing.Wait()
	}
	res, err := http.ReadResponse(bufio.NewReader(conn), r)
	if err != nil {
		return outcome{err: err}
	}
	defer func() { _ = res.Body.Close() }()
	o.status = res.StatusCode
	results := bufio.NewScanner(res.Body)
	for results.Scan() {
		if o.confirmed == 0 {
			o.firstReceipt, o.whileOpen = time.Since(begun), hurry.Err() == nil && !body.ended.Load()
			gotReceipt()
		}
		o.lastResult = results.Text()
		o.confirmed += confirmedBy(results.Bytes())
	}
	o.err = results.Err()
	return o
}

// confirmedBy returns how many events a result or a summary reports as stored.
func confirmedBy(line []byte) int {
	if bytes.HasPrefix(line, []byte(`{"status":"stored"`)) {
		return 1
	}
	var summary struct{ Stored int }
	_ = json.Unmarshal(line, &summary) // anything else confirms nothing
	return summary.Stored
}

// requireNeeds checks all needs except the time for the first receipt, which only a virtual clock can measure.
func (s sender) requireNeeds(t *testing.T, o outcome, stored int) {
	t.Helper()
	t.Logf("status %d, %d stored and %d confirmed of %d, first receipt after %s, error %v",
		o.status, stored, o.confirmed, s.body.lines, o.firstReceipt.Round(time.Millisecond), o.err)
	if s.stopAfter > 0 {
		s.requireNoticesStop(t, o, stored)
		return
	}
	require.Equal(t, s.body.lines, stored, "events in the log")
	require.Equal(t, s.body.lines, o.confirmed, "events that the sender knows are stored")
	require.Equal(t, http.StatusOK, o.status)
	require.NoError(t, o.err)
	if s.receiptWithin > 0 {
		require.True(t, o.whileOpen, "no receipt while the stream was live")
	}
}

// requireNoticesStop checks the needs of a sender whose node has stopped.
func (s sender) requireNoticesStop(t *testing.T, o outcome, stored int) {
	t.Helper()
	require.GreaterOrEqual(t, stored, s.stopAfter, "events in the log")
	require.Less(t, stored, s.body.lines, "events in the log")
	if s.via != nginx { // it tries its next node instead, and sends a 502 if there is none
		require.Equal(t, stored, o.confirmed, "events that the sender knows are stored")
		require.Contains(t, o.lastResult, `"code":"shutting_down"`)
	}
	if s.via != direct {
		require.GreaterOrEqual(t, o.status, http.StatusInternalServerError, "a proxy may hide an aborted response")
	}
	looksGood := o.status == http.StatusOK && o.err == nil
	require.Equal(t, !s.length, looksGood, "a file must fail, and a live stream must end cleanly")
}

func (s sender) String() string { return fmt.Sprintf("%s/%s", s.via, s.name) }
