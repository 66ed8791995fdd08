package client

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// message is one message of a stream of server-sent events. Missing fields are zero.
type message struct {
	event string
	id    uint64
	data  []byte
	// retry is how long to wait before the next request to the same node.
	retry time.Duration
}

// read reads the next message.
func (m *message) read(stream *lines) error {
	*m = message{data: m.data[:0]}
	for {
		line, err := stream.next()
		if err != nil || len(line) == 0 {
			return err
		}
		name, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimPrefix(value, []byte(" "))
		switch string(name) {
		case "event":
			m.event = string(value)
		case "data":
			m.data = append(m.data, value...)
		case "id":
			m.id, err = strconv.ParseUint(string(value), 10, 64)
		case "retry":
			var ms uint64
			ms, err = strconv.ParseUint(string(value), 10, 31)
			m.retry = time.Duration(ms) * time.Millisecond
		}
		if err != nil {
			return fmt.Errorf("client: %w: %w", wire.ErrAnswer, err)
		}
	}
}

const (
	// lineBuffer is as long as the chunks that nodes send.
	lineBuffer = 32 << 10
	// maxLineBytes is enough for the largest payload and the longest names.
	maxLineBytes = oncelog.MaxPayloadBytes + 16<<10
)

// lines splits a stream of events into lines, unless its scanner gets another split function. Its buffer
// can be reused for the next stream.
type lines struct {
	src io.Reader
	// waited is how long the last read of src took.
	waited  time.Duration
	scanner *bufio.Scanner
	decoder wire.Decoder
	buf     [lineBuffer]byte
}

// reset makes l read src.
func (l *lines) reset(src io.Reader) {
	l.src = src
	l.scanner = bufio.NewScanner(l)
	l.scanner.Buffer(l.buf[:], maxLineBytes)
	l.scanner.Split(wholeLine)
}

// Read implements [io.Reader] for the scanner.
func (l *lines) Read(p []byte) (int, error) {
	begun := time.Now()
	n, err := l.src.Read(p)
	l.waited = time.Since(begun)
	return n, err
}

// next returns the next line without its line feed. The line is valid until the next call. The
// error is io.EOF only if the stream ends after a complete line.
func (l *lines) next() ([]byte, error) {
	if l.scanner.Scan() {
		return l.scanner.Bytes(), nil
	}
	err := l.scanner.Err()
	if errors.Is(err, bufio.ErrTooLong) {
		return nil, fmt.Errorf("%w: it has an event or a line of more than %d bytes", wire.ErrAnswer, maxLineBytes)
	}
	return nil, cmp.Or(err, io.EOF)
}

// wholeLine is a [bufio.SplitFunc] like [bufio.ScanLines], which would also return half a line.
func wholeLine(data []byte, atEOF bool) (advance int, line []byte, err error) {
	if i := bytes.IndexByte(data, '\n'); i >= 0 {
		return i + 1, data[:i], nil
	}
	// Spaces after the last line only show that the node was still searching, see [wire.SpacedLines].
	if atEOF && len(bytes.TrimSpace(data)) > 0 {
		err = io.ErrUnexpectedEOF
	}
	return 0, nil, err
}
