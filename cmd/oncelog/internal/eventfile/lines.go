package eventfile

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// lineReader reads a log file, in which each line that isn't blank is an event.
//
// A line's event_id is a hash of the line and of the hash before it, starting with the source. So a
// line gets the same id each time the file is read, even if the file has grown, and equal lines get
// different ids.
//
// Invariant: the hash of a line never changes. Otherwise, an upgrade would store files again.
type lineReader struct {
	text *text
	*Payloads
	options Options
	hash    [sha256.Size]byte
	// ids and times follow whether the lines have the fields that the flags name.
	ids, times fieldUse
	findings   *findings
	// begun is set after the first line that isn't blank.
	begun bool
}

func newLineReader(t *text, o Options, found *findings) *lineReader {
	return &lineReader{
		text: t, Payloads: o.Payloads, options: o, hash: sha256.Sum256([]byte(o.Payloads.Source)), findings: found,
		ids:   fieldUse{flag: "--event-id-from", instead: "a hash as its event_id"},
		times: fieldUse{flag: "--timestamp-from", instead: "the current time"},
	}
}

var errLongLine = fmt.Errorf("is too long for a payload, which can have %d MiB", oncelog.MaxPayloadBytes>>20)

func (r *lineReader) read() (Batch, error) {
	for {
		r.text.drop(r.text.next)
		number := r.text.line
		line, err := r.text.readLine()
		if errors.Is(err, errLongEvent) {
			_ = r.checkStart(nil) // It only fails for a line.
			_ = r.text.dropLine() // If the source fails, the next read reports that.
			return Batch{}, &LineError{Line: number, Err: errLongLine, Skippable: true}
		}
		if errors.Is(err, io.EOF) {
			r.ids.warnIfUnused(r.findings)
			r.times.warnIfUnused(r.findings)
			return Batch{}, err
		}
		if err != nil {
			return Batch{}, &LineError{Line: number, Err: err}
		}
		// A line loses one mark, and decoding has already removed the first line's.
		if number > 1 || line[0] == 0 {
			// After logrotate's copytruncate, a file can begin with a run of zeros.
			line = bytes.TrimPrefix(bytes.TrimLeft(line, "\x00"), []byte(byteOrderMark))
		}
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		if err := r.checkStart(line); err != nil {
			return Batch{}, err
		}
		event, hasTime, err := r.event(bytes.TrimRight(line, "\r\n"))
		if err != nil {
			return Batch{}, &LineError{Line: number, Err: err, Skippable: true}
		}
		b := single(event, number)
		b.LacksTime = !hasTime
		return b, nil
	}
}

// checkStart checks the first line that isn't blank. It looks for a wrapper in all that has arrived, because an indented
// wrapper has many lines.
func (r *lineReader) checkStart(line []byte) error {
	if r.begun {
		return nil
	}
	r.begun = true
	// An object with an id of its own is an event, whatever it contains.
	id := ""
	if jsontext.Value(line).IsValid() {
		id, _ = r.id(line)
	}
	if id == "" && !r.options.isChecked && isWrapper(r.text.held) && r.options.mayOnlyWrap() {
		r.findings.doubt("wrapper", "%v", errWrapper)
	}
	return r.options.checkFirstLine(line)
}

// event returns the event for a line without its ending, and reports whether its timestamp is from the line.
func (r *lineReader) event(line []byte) (e oncelog.Event, hasTime bool, err error) {
	e = oncelog.Event{Topic: r.Topic, Source: r.Source, Limits: r.Limits}
	var isJSON bool
	if e.Payload, isJSON, err = payloadOfLine(line); err != nil {
		return e, false, err
	}
	// Lines with an id of their own extend the chain too. If the chain continued from such an id, the
	// lines after a repeated one would pass for duplicates.
	r.hash = sha256.Sum256(append(r.hash[:], line...))
	if e.Timestamp, hasTime = r.ownTime(e.Payload, isJSON); !hasTime {
		e.Timestamp = cmp.Or(r.Timestamp, time.Now())
	}
	e.EventID, err = r.ownID(e)
	if err != nil || len(r.IDs) == 0 {
		e.EventID = hex.EncodeToString(r.hash[:16])
	}
	r.ids.note(r.findings, r.text.line, isJSON, err)
	return e, hasTime, e.Validate()
}

// ownTime returns the time in a line's payload, and reports whether it has a usable one.
func (r *lineReader) ownTime(payload []byte, isJSON bool) (time.Time, bool) {
	if len(r.Time) == 0 {
		return r.dates.ofLine(payload)
	}
	at, err := r.dates.in(payload, r.Time)
	r.times.note(r.findings, r.text.line, isJSON, err)
	return at, err == nil
}

// ownID returns the event_id in the payload of an event, or "" if no flag names one.
func (r *lineReader) ownID(e oncelog.Event) (_ string, err error) {
	e.EventID, err = r.id(e.Payload)
	if err != nil || len(r.IDs) == 0 {
		return "", err
	}
	// Cleaning replaces invalid bytes with U+FFFD, which could make two ids equal.
	if strings.ContainsRune(e.EventID, utf8.RuneError) {
		return "", fmt.Errorf("%.40q isn't UTF-8", e.EventID)
	}
	return e.EventID, e.Validate()
}

// payloadOfLine returns a line that is a JSON object as it is, and any other line as a message.
func payloadOfLine(line []byte) (payload []byte, isJSON bool, err error) {
	if bytes.HasPrefix(bytes.TrimLeft(line, whiteSpace), []byte("{")) {
		if payload, err := wire.AppendCleanPayload(nil, line); err == nil {
			return payload, true, nil
		}
	}
	payload, _ = jsontext.AppendQuote([]byte(`{"message":`), line) // It replaces invalid UTF-8.
	payload = append(payload, '}')
	if len(payload) > oncelog.MaxPayloadBytes {
		return nil, false, errLongLine
	}
	return payload, false, nil
}
