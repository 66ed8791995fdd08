package eventfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

const whiteSpace = " \t\r\n"

var errCutShort = errors.New("not JSON: the line ends within an event")

// jsonReader reads JSON values, each an event or an array of events.
type jsonReader struct {
	text *text
	// values only finds the end of each value; event checks it. base is the offset in the input at
	// which values started.
	values jsontext.Decoder
	base   int64
	event  func([]byte) (oncelog.Event, error)
	// afterZeros is set if no value has followed the last zero bytes.
	afterZeros bool
	// array is nil outside the brackets of an array.
	array *jsonArray
	// broken is set after a syntax error, until the reader has found the next event.
	broken *brokenValue
	// begun is set once the reader has tried to read an event.
	begun bool
}

// jsonArray is an array that is being read.
type jsonArray struct {
	line, elements int
	// held has the events that weren't returned yet, and size is their size in a request.
	held Batch
	size int
	// split is set if the array is too large for one request. Its events are then returned one by
	// one.
	split bool
}

// brokenValue describes what is left to skip of a value that isn't JSON.
type brokenValue struct {
	// lastLine is the last line that is known to belong to the value.
	lastLine int
	// multiline is set if the value has several lines. Indented lines then belong to it too.
	multiline bool
}

func newJSONReader(t *text, event func([]byte) (oncelog.Event, error)) *jsonReader {
	j := &jsonReader{text: t, event: event}
	j.restart()
	return j
}

// restart expects a new value at the beginning of the text.
func (j *jsonReader) restart() {
	j.text.next = 0
	j.base = j.text.offset
	j.array = nil
	j.broken = nil
	j.values.Reset(j.text, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// index converts an offset of the decoder to an index of the text.
func (j *jsonReader) index(offset int64) int { return int(j.base + offset - j.text.offset) }

// read implements eventReader.
func (j *jsonReader) read() (Batch, error) {
	if j.broken != nil {
		if err := j.skipBroken(); err != nil {
			return Batch{}, err
		}
	}
	for {
		a := j.array
		if a != nil && a.split && len(a.held.Events) > 0 {
			return a.held.takeFirst(), nil
		}
		j.text.drop(j.index(j.values.InputOffset()))
		kind := j.values.PeekKind()
		if a == nil && kind == jsontext.KindInvalid {
			dropped := j.dropFiller()
			if dropped {
				j.restart()
				continue
			}
		}
		j.afterZeros = j.afterZeros && kind == jsontext.KindInvalid
		switch {
		case a == nil && kind == '[', a != nil && kind == ']':
			if _, err := j.values.ReadToken(); err != nil {
				return Batch{}, j.syntaxError(err)
			}
			j.array = nil
			if a == nil {
				j.array = &jsonArray{
					line: j.text.lineAt(j.index(j.values.InputOffset())), held: Batch{whole: true}, size: len("[]"),
				}
			} else if len(a.held.Events) > 0 {
				return a.held, nil
			}
		default:
			one, err := j.readEvent()
			j.begun = true
			if err != nil || a == nil || a.split {
				return one, err
			}
			if err := a.hold(one); err != nil {
				return Batch{}, &LineError{one.Lines[0], err, true}
			}
		}
	}
}

// hold keeps an event until the array ends, or turns out to be too large.
func (a *jsonArray) hold(one Batch) error {
	encoded, err := wire.AppendEvent(nil, &one.Events[0])
	if err != nil {
		return err
	}
	a.held.add(one)
	a.size += len(encoded) + len(",")
	a.split = len(a.held.Events) > oncelog.MaxBatchEvents || a.size > oncelog.MaxBodyBytes
	return nil
}

// dropFiller reports whether the next value is preceded by a byte order mark or by zero bytes, and drops them. Joined
// files have such marks, and a file whose writer has crashed can have zeros.
func (j *jsonReader) dropFiller() bool {
	t, i := j.text, j.valueStart()
	switch {
	case t.hasAt(i, byteOrderMark):
		t.drop(i + len(byteOrderMark))
	case t.hasAt(i, "\x00"):
		j.afterZeros = true
		t.drop(len(t.held) - len(bytes.TrimLeft(t.held[i:], "\x00")))
	default:
		return false
	}
	return true
}

// valueStart returns the index of the value that the decoder is reading.
func (j *jsonReader) valueStart() int {
	between := whiteSpace
	if j.array != nil {
		between += ","
	}
	return len(j.text.held) - len(bytes.TrimLeft(j.text.held, between))
}

func (j *jsonReader) readEvent() (Batch, error) {
	value, err := j.values.ReadValue()
	if err != nil {
		return Batch{}, j.syntaxError(err)
	}
	t, a := j.text, j.array
	t.drop(j.index(j.values.InputOffset()) - len(value))
	if a != nil {
		a.elements++
	}
	if t.isGarbled(value) {
		return Batch{}, &LineError{t.line, errWrongEncoding, true}
	}
	event, err := j.event(value)
	if err == nil {
		return single(event, t.line), nil
	}
	line := t.line
	if wrong, ok := errors.AsType[*wire.SyntaxError](err); ok {
		line = t.lineAt(min(wrong.Offset, len(value)))
	}
	if invalid, ok := errors.AsType[*oncelog.ValidationError](err); ok && a != nil {
		for i, field := range invalid.Fields {
			invalid.Fields[i].Pointer = fmt.Sprintf("/%d%s", a.elements-1, field.Pointer)
		}
	}
	// A line such as "2026-03-01 started" or "[17:05] started" only happens to begin like JSON.
	if kind := value.Kind(); kind != '{' && kind != '[' && (a == nil || a.elements == 1 && a.line == line) {
		j.broken = &brokenValue{lastLine: line}
	}
	if !utf8.Valid(value) {
		err = errNotUTF8
	}
	return Batch{}, &LineError{line, j.explain(err), true}
}

// explain adds advice to the error of the current value, if that's the input's first value and a wrapper.
func (j *jsonReader) explain(err error) error {
	switch {
	case j.begun || j.array != nil || !isWrapper(j.text.held):
		return err
	case errors.Is(err, errLongEvent): // No quote or bracket is missing.
		return errWrapper
	}
	return fmt.Errorf("%w; %w", err, errWrapper)
}

// syntaxError explains an error of the decoder, and notes what to skip if reading continues.
func (j *jsonReader) syntaxError(err error) error {
	t := j.text
	start := j.valueStart()
	at := len(t.held)
	syntax, isSyntax := errors.AsType[*jsontext.SyntacticError](err)
	switch {
	case errors.Is(err, io.EOF) && j.afterZeros:
		j.afterZeros = false
		return &LineError{t.lineAt(start), errors.New("the input ends with zero bytes, like an unfinished download; get it again"), true}
	case errors.Is(err, io.EOF):
		return io.EOF
	case errors.Is(err, errLongEvent):
		at, err = start, j.explain(errLongEvent)
	case !isSyntax || errors.Is(err, t.err): // the source failed
		return &LineError{t.lineAt(start), t.err, false}
	case errors.Is(err, io.ErrUnexpectedEOF) && j.array != nil:
		err = errors.New("the input ends within an array")
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("the input ends within an event")
	default:
		at = j.index(syntax.ByteOffset)
		err = fmt.Errorf("not JSON: %w", syntax.Err)
		if t.hasAt(at, "\n") || t.hasAt(at, "\r") {
			err = errCutShort
		}
	}
	first := t.lineAt(start)
	line := max(first, t.lineAt(len(bytes.TrimRight(t.held[:min(at+1, len(t.held))], whiteSpace))))
	switch {
	case line > first && j.isCutShort(start, at):
		line, err = first, errCutShort
	case line > first:
		err = fmt.Errorf("%w; the event begins on line %d", err, first)
	}
	j.broken = &brokenValue{lastLine: line, multiline: line > first}
	// Within an array of several lines, nothing shows where the next element begins.
	return &LineError{line, err, j.array == nil || j.array.line == line && !j.array.split}
}

// isCutShort reports whether a value is an incomplete line of JSON Lines. The decoder takes the
// next event for a part of such a value, and only fails where a later line begins.
func (j *jsonReader) isCutShort(start, failed int) bool {
	held := j.text.held
	n, _ := j.text.firstLine(held[start:])
	next := bytes.TrimLeft(held[start+n:], "\r\n")
	return len(next) > 0 && (next[0] == '{' || next[0] == '[') &&
		(failed == len(held) || held[failed-1] == '\n' || held[failed-1] == '\r')
}

// skipBroken continues at the next line that isn't indented. An object on an indented line may be a
// part of the broken value, and must not become an event of its own.
func (j *jsonReader) skipBroken() error {
	for t := j.text; ; {
		line := t.line
		first, err := t.peek(0)
		isPart := line <= j.broken.lastLine || j.broken.multiline && strings.IndexByte(" \t}]", first) >= 0
		if err == nil && !isPart && strings.IndexByte(whiteSpace, first) < 0 {
			j.restart()
			return nil
		}
		isPart = isPart || j.isBlankLine()
		switch err := t.dropLine(); {
		case errors.Is(err, io.EOF):
			return io.EOF
		case err != nil:
			return &LineError{line, err, false}
		case !isPart:
			return &LineError{line, errors.New("it's indented, so it may belong to the invalid line above it"), true}
		}
	}
}

// isBlankLine reports whether the first line of the text contains only white space.
func (j *jsonReader) isBlankLine() bool {
	j.text.next = 0
	line, err := j.text.readLine()
	return err == nil && len(bytes.Trim(line, whiteSpace)) == 0
}
