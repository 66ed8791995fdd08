// Package textfile reads the files that people hand to oncelog: events, schemas, settings, secrets,
// tokens and certificates. It accepts them as editors, shells and spreadsheets save them, and knows
// nothing about what they contain.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/text/transform"
)

// maxFileBytes limits the memory for a file that was named by mistake, such as a backup.
const maxFileBytes = 32 << 20

// ErrTooLarge means that a text exceeds the limit of [ReadAll].
var ErrTooLarge = errors.New("the text is too large")

// Read returns the text of a small file, as [ReadAll] does. The error is an [*fs.PathError].
func Read(file string) ([]byte, error) {
	f, err := os.Open(file)
	if file == "-" && errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w; for standard input, write /dev/stdin", fs.ErrNotExist)
		return nil, &fs.PathError{Op: "open", Path: file, Err: err}
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	text, err := ReadAll(f, maxFileBytes)
	if err != nil && !errors.As(err, new(*fs.PathError)) {
		err = &fs.PathError{Op: "read", Path: file, Err: err}
	}
	return text, err
}

// ReadAll returns the text of a [NewReader] without a byte order mark. Its lines end with LF or CRLF.
// The error is an [ErrTooLarge] if the text has more than limit bytes.
func ReadAll(source io.Reader, limit int) ([]byte, error) {
	const byteOrderMark = "\ufeff"
	r, err := NewReader(source, transform.Nop)
	if err != nil {
		return nil, err
	}
	tooLong := len(byteOrderMark) + limit + 1
	raw, err := io.ReadAll(io.LimitReader(r, int64(tooLong)))
	if err != nil {
		return nil, err
	}
	// A program that doesn't know the mark keeps it as text, and the next editor adds another one.
	text := bytes.TrimLeft(raw, byteOrderMark)
	switch {
	case len(raw) == tooLong || len(text) > limit:
		return nil, fmt.Errorf("%w: it has more than %d KiB", ErrTooLarge, limit>>10)
	case bytes.IndexByte(text[:min(len(text), 2)], 0) >= 0: // A secret would otherwise become another one, in silence.
		return nil, errors.New("the input has a zero byte, like UTF-16 without a byte order mark; save it as UTF-8")
	case len(text) == 0:
		return []byte{}, nil // To a caller, nil may mean that there is no file.
	case !bytes.Contains(text, []byte("\n")): // Old Macs end a line with CR.
		return bytes.ReplaceAll(text, []byte("\r"), []byte("\n")), nil
	}
	// A program that writes \r\n to a text file on Windows produces \r\r\n.
	return bytes.ReplaceAll(text, []byte("\r\r\n"), []byte("\r\n")), nil
}

// ReadToken returns the token in a file, or "" if the file has none. It ignores white space, and
// lines that begin with #. Its errors never repeat the file's text.
func ReadToken(file string) (token string, err error) {
	text, err := Read(file)
	if err != nil {
		return "", err
	}
	number := 0
	for line := range strings.Lines(string(text)) {
		number++
		line = strings.TrimSpace(line)
		switch {
		case line == "" || line[0] == '#':
		case token != "":
			return "", fmt.Errorf("%s:%d: the file must contain only one token, but has a second line", file, number)
		case strings.ContainsFunc(line, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' || r == '\'' }),
			strings.Contains(strings.TrimRight(line, "="), "="): // Only base64's padding belongs to a token.
			return "", fmt.Errorf(`%s:%d: the line must contain only the token, without quotes, spaces, `+
				`invisible characters or a prefix such as "Bearer" or "TOKEN="`, file, number)
		default:
			token = line
		}
	}
	return token, nil
}
