package eventfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/oncelog/oncelog"
)

// LineError explains why a line of the input can't be published.
type LineError struct {
	Line int
	Err  error
	// Skippable is set if it's known where the next event begins, so that reading can continue.
	Skippable bool
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }

// Unwrap returns the cause.
func (e *LineError) Unwrap() error { return e.Err }

// HasBetterRemedy reports whether an error names a remedy that keeps its line, so nobody should be told to skip it.
func HasBetterRemedy(err error) bool {
	return errors.Is(err, errNotUTF8) || errors.Is(err, errWrongEncoding) || errors.Is(err, errWrapper)
}

var errLongEvent = errors.New("an event has more than 32 MiB; is a quote or a bracket missing?")

// byteOrderMark begins many files from Windows. Where files were joined, it's in the middle too.
const byteOrderMark = "\ufeff"

// text is an input in UTF-8. It holds what was read until a reader drops it, so the reader can go
// back to the beginning of an event. Indexes refer to held, and change with each drop.
type text struct {
	source io.Reader
	// err is the error that ended the source, usually io.EOF.
	err error
	// loneCR is set if a carriage return ends a line even without a line feed, as on old Macs.
	loneCR bool
	// lacksReplacement is set if the source's encoding can't contain U+FFFD.
	lacksReplacement bool
	// acceptsUnfinished, if set, decides whether readLine returns a last line that has no line break.
	acceptsUnfinished func(line int) bool

	held []byte
	// next is the index where Read and readLine continue.
	next int
	// offset and line are the place of held[0] in the input.
	offset int64
	line   int
}

// fill reads more of the source. It fails if the text holds more than fits into a request.
func (t *text) fill() error {
	if t.err != nil {
		return t.err
	}
	if len(t.held) > oncelog.MaxBodyBytes {
		return errLongEvent
	}
	if cap(t.held)-len(t.held) < 4<<10 {
		t.held = slices.Grow(t.held, 64<<10)
	}
	n, err := t.source.Read(t.held[len(t.held):cap(t.held)])
	t.held = t.held[:len(t.held)+n]
	t.err = err
	return nil
}

// peek returns the byte at an index, and waits for it if necessary.
func (t *text) peek(i int) (byte, error) {
	for i >= len(t.held) {
		if err := t.fill(); err != nil {
			return 0, err
		}
	}
	return t.held[i], nil
}

// hasAt reports whether s is at an index. It waits for no more bytes than it needs to decide.
func (t *text) hasAt(i int, s string) bool {
	for j := range len(s) {
		if b, err := t.peek(i + j); err != nil || b != s[j] {
			return false
		}
	}
	return true
}

// Read implements [io.Reader].
func (t *text) Read(p []byte) (int, error) {
	if _, err := t.peek(t.next); err != nil {
		return 0, err
	}
	n := copy(p, t.held[t.next:])
	t.next += n
	return n, nil
}

// readLine returns the next line with its ending. The last line may lack one, unless the source
// failed: then that line may be incomplete, and readLine returns the error instead.
func (t *text) readLine() ([]byte, error) {
	for begin, from := t.next, t.next; ; {
		n, complete := t.firstLine(t.held[from:])
		if complete || t.isLastLine(begin) {
			t.next = from + n
			return t.held[begin:t.next], nil
		}
		from = max(begin, len(t.held)-len("\r\r")) // this may be the start of an ending
		if err := t.fill(); err != nil {
			return nil, err
		}
	}
}

// isLastLine reports whether the source has ended, and the text that starts at an index counts as a line.
func (t *text) isLastLine(begin int) bool {
	rest := t.held[begin:]
	switch {
	case !errors.Is(t.err, io.EOF) || len(rest) == 0:
		return false
	case t.acceptsUnfinished == nil || bytes.HasSuffix(rest, []byte("\r")) || len(bytes.TrimSpace(rest)) == 0:
		return true
	}
	return t.acceptsUnfinished(t.lineAt(begin))
}

// firstLine returns the length of the first line in b, and whether more bytes can't extend it.
func (t *text) firstLine(b []byte) (n int, complete bool) {
	endings := "\n"
	if t.loneCR {
		endings = "\r\n"
	}
	i := bytes.IndexAny(b, endings)
	if i < 0 {
		return len(b), false
	}
	// A program that writes \r\n to a text file on Windows produces \r\r\n.
	for _, ending := range [...]string{"\n", "\r\n", "\r\r\n"} {
		if n := min(len(ending), len(b)-i); string(b[i:i+n]) == ending[:n] {
			return i + n, n == len(ending)
		}
	}
	return i + 1, true
}

// dropLine drops the rest of the first line, however long it is.
func (t *text) dropLine() error {
	for {
		t.next = 0
		line, err := t.readLine()
		if !errors.Is(err, errLongEvent) {
			t.drop(len(line))
			return err
		}
		t.drop(len(t.held) - len("\r\r"))
	}
}

// drop forgets the first n bytes. It must not split a line ending.
func (t *text) drop(n int) {
	t.line = t.lineAt(n)
	t.held = t.held[n:]
	t.next = max(0, t.next-n)
	t.offset += int64(n)
}

// lineAt returns the line that contains an index.
func (t *text) lineAt(i int) int {
	before := t.held[:i]
	line := t.line + bytes.Count(before, []byte("\n"))
	if t.loneCR && bytes.IndexByte(before, '\r') >= 0 {
		count := func(s string) int { return bytes.Count(before, []byte(s)) }
		line += count("\r") - count("\r\n") - count("\r\r\n")
	}
	return line
}
