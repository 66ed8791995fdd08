package eventfile

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const oneEvent = `{"topic":"a","event_id":"1","timestamp":"2026-01-01T00:00:00Z","source":"t","payload":{}}`

func TestBatches(t *testing.T) {
	t.Parallel()
	large := strings.Replace(oneEvent, "{}", `{"x":"`+strings.Repeat("y", 1000<<10)+`"}`, 1)
	b := NewBatches(strings.NewReader(strings.Repeat(oneEvent+"\n", 1001)+"["+oneEvent+","+oneEvent+"]"+strings.Repeat(large, 6)+"{"), Options{})
	b.pause = time.Hour
	go b.Run(t.Context())
	for _, want := range []struct{ events, line int }{{1000, 1}, {1, 1001}, {2, 1002}, {5, 1002}, {1, 1002}} {
		got, err := b.Next(t.Context())
		require.NoError(t, err)
		require.Len(t, got.Events, want.events)
		require.Equal(t, want.line, got.Lines[0])
	}
	_, err := b.Next(t.Context())
	require.ErrorContains(t, err, "line 1002: ")

	for _, empty := range []string{"", " \n", "[]", "[\n]\n", "topic,event_id,timestamp,source,payload", "\ufeff"} {
		b = NewBatches(strings.NewReader(empty), Options{})
		go b.Run(t.Context())
		_, err = b.Next(t.Context())
		require.ErrorIs(t, err, io.EOF, "%q", empty)
	}
}

// A slow program can write into publish: no event waits for more than a moment, even if others keep
// coming.
func TestNoEventWaitsForLong(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		go func() {
			for range 40 {
				_, _ = io.WriteString(w, oneEvent+"\n")
				time.Sleep(51 * time.Millisecond)
			}
			_ = w.Close()
		}()
		b := NewBatches(r, Options{})
		go b.Run(t.Context())
		for total := 0; total < 40; {
			got, err := b.Next(t.Context())
			require.NoError(t, err)
			require.LessOrEqual(t, len(got.Events), 2)
			total += len(got.Events)
		}
		_, err := b.Next(t.Context())
		require.ErrorIs(t, err, io.EOF)
	})
}

// repeated is a text that repeats without end.
type repeated struct{ first, text string }

// Read implements [io.Reader].
func (r *repeated) Read(p []byte) (int, error) {
	n := copy(p, r.first)
	if r.first = r.first[n:]; n == 0 {
		n = copy(p, r.text)
		r.first = r.text[n:]
	}
	return n, nil
}

// An array that fits into one request stays whole. A longer one is read piece by piece, so it can
// have any length.
func TestArraysOfAnyLength(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	b := NewBatches(strings.NewReader("["+strings.Repeat(oneEvent+",\n", oncelog.MaxBatchEvents-1)+oneEvent+"]"), Options{})
	v, err := b.value()
	require.NoError(t, err)
	require.True(t, v.whole)
	require.Len(t, v.Events, oncelog.MaxBatchEvents)

	for _, fault := range []string{`{"topic":"a"}]`, "]", "{"} {
		events, err := readAll("[" + oneEvent + "," + fault)
		require.ErrorContains(t, err, "line 1: ")
		require.Empty(t, events, "none of an array with a fault is published")
	}

	b = NewBatches(&repeated{"[" + oneEvent, ",\n" + oneEvent}, Options{})
	for i := range 3 * oncelog.MaxBatchEvents {
		v, err = b.value()
		require.NoError(t, err)
		require.False(t, v.whole)
		require.Equal(t, []int{i + 1}, v.Lines)
	}
	require.Less(t, cap(b.input.(*jsonReader).text.held), 1<<20, "lines that were read are forgotten")
}

// An unclosed quote must not make the command read everything into memory.
func TestEventsWithoutAnEnd(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, begin := range []string{oneEvent + "\n" + `{"topic":"`, "topic,event_id,timestamp,source,payload\n\"", "topic,"} {
		b := NewBatches(&repeated{begin, strings.Repeat("0123456789", 1000)}, Options{})
		_, err := b.value()
		if err == nil {
			_, err = b.value()
			require.ErrorContains(t, err, "line 2: ")
		}
		require.ErrorIs(t, err, errLongEvent)
	}
}
