package eventfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/oncelog/oncelog/httpapi/wire"
)

// eventReader reads the events in one format.
type eventReader interface {
	// read returns a single event, or all events of a JSON array. The error is io.EOF at the end,
	// and otherwise a [*LineError]. If that is skippable, the next call continues after it.
	read() (Batch, error)
}

// open detects whether a source contains JSON or a table, and returns its reader.
func open(source io.Reader, o Options, found *findings, d *dates) (eventReader, error) {
	t, err := decode(source, o.Encoding)
	if err != nil {
		return nil, err
	}
	found.text = t
	t.acceptsUnfinished = func(line int) bool { return o.acceptsUnfinished(line, found) }
	if o.Payloads != nil {
		o.Payloads = o.Payloads.with(d)
	}
	if o.Payloads != nil && o.Payloads.Lines {
		return newLineReader(t, o, found), nil
	}
	if t.hasAt(0, byteOrderMark) {
		t.drop(len(byteOrderMark))
	}
	// Events that were read from one log can be published to another.
	event, schema := (&wire.Decoder{Stored: true}).Event, eventSchema(d)
	if o.Payloads != nil {
		event = o.Payloads.event
		schema = newTable(o.Payloads, found).schema()
	}
	asJSON := func() (eventReader, error) {
		// In UTF-16, a zero byte follows the opening bracket. The rest of a JSON line may take hours to arrive.
		if i := bytes.IndexAny(t.held, "{["); i >= 0 && t.hasAt(i+1, "\x00") {
			return nil, errors.New("the input isn't UTF-8; " + adviceOnUTF16)
		}
		switch isBlank := len(bytes.Trim(t.held, whiteSpace)) == 0; {
		case o.Payloads == nil && o.Zone != nil && o.Zone != time.UTC && !isBlank:
			return nil, errors.New("the input is JSON with complete events, whose times are in UTC unless they have " +
				"an offset; leave out --zone")
		case o.NoQuotes && !isBlank:
			return nil, errors.New("the input is JSON, not a table; leave out --quotes")
		case o.Payloads == nil || isBlank:
		case o.Payloads.Rows:
			return nil, errors.New("the input is JSON, not a table; use --event-id-from or --lines instead of --rows")
		case o.Payloads.hasTypes():
			return nil, errors.New("the input is JSON, whose values keep their types; " +
				"leave out --numbers and --booleans")
		case o.Payloads.Trim:
			return nil, errors.New("the input is JSON, whose values keep their spaces; leave out --trim")
		case o.Payloads.WholeLines:
			return nil, errors.New("the input is JSON, whose unfinished values are never published; leave out --whole-lines")
		}
		t.acceptsUnfinished = nil
		return newJSONReader(t, event), nil
	}
	if beginsLikeJSON(t) {
		return asJSON()
	}
	table, err := newCSVReader(t, schema, o.NoQuotes, found)
	if err == nil {
		return table, nil
	}
	// A program may print a greeting before its JSON. Only wait for the next line if that can help.
	if errors.As(err, new(noHeaderError)) && (o.KeepGoing || t.next < len(t.held)) && t.hasAt(t.next, `{"`) {
		return asJSON()
	}
	// Signatures such as BM for bitmaps also begin ordinary texts. So they only explain why an input
	// can't be read, and never decide it.
	if head := t.held[:min(len(t.held), 512)]; bytes.IndexByte(head, 0) >= 0 || errors.Is(err, errControl) {
		if kind := http.DetectContentType(head); !strings.HasPrefix(kind, "text/") {
			return nil, fmt.Errorf("the input is not text but %s; save it as JSON or CSV; %s", kind, adviceOnUTF16)
		}
	}
	return nil, err
}

// beginsLikeJSON reports whether a text begins with an object or an array, or is blank.
func beginsLikeJSON(t *text) bool {
	for i := 0; ; i++ {
		switch b, err := t.peek(i); {
		case err != nil:
			return bytes.IndexByte(t.held, 0) < 0 // A file of zeros has lost its content.
		case b == '{':
			return true
		case b == '[':
			// The name of a column can be in brackets too: [Order ID].
			b, _ = t.peek(i + 1)
			return b < 'A' || b == '[' || b == ']' || b == '{'
		case b != 0 && strings.IndexByte(whiteSpace, b) < 0:
			return false
		}
	}
}
