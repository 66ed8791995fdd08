package console

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/sys/unix"
)

// The colors of the output. Blue marks the leader, and orange marks problems.
const (
	Blue   = "\x1b[34m"
	Orange = "\x1b[33m"
	Plain  = "\x1b[0m"
)

// Painted is a text of this program, possibly with colors. A table shows it unchanged.
type Painted string

// Paint returns the text in a color if the output has colors.
func (c *Console) Paint(color, text string) Painted {
	if !c.Color {
		return Painted(text)
	}
	return Painted(color + text + Plain)
}

// Clear erases the terminal, if standard output is one.
func (c *Console) Clear() {
	if c.Screen != nil && !isDumb() {
		_, _ = io.WriteString(c.Screen, "\x1b[H\x1b[J")
	}
}

// Unlimited returns the console without a limit for the length of a row.
func (c *Console) Unlimited() *Console {
	free := *c
	free.Width = 0
	return &free
}

// monochrome matches the values of TERM for terminals without colors.
var monochrome = regexp.MustCompile(`^(|dumb|unknown|vt\d+|.*-(m|mono))$`)

// isDumb reports whether the terminal would print the codes that move its cursor.
func isDumb() bool { return os.Getenv("TERM") == "dumb" }

// useTerminal sets the fields that depend on standard output.
func (c *Console) useTerminal(stdout io.Writer) {
	f, ok := stdout.(*os.File)
	if !ok {
		return
	}
	if size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ); err == nil {
		const usual = 80 // columns, if the terminal doesn't know
		c.Screen = f
		c.Width = cmp.Or(int(size.Col), usual)
		c.Color = os.Getenv("NO_COLOR") == "" && !monochrome.MatchString(os.Getenv("TERM"))
	} else if info, err := f.Stat(); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
		c.pipe = f
	}
}

// WhileRead returns a context that also ends when standard output is a pipe that nobody reads any
// more, as in "oncelog tail | head". Without it, a command that waits for events would only notice
// that at the next event.
func (c *Console) WhileRead(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if c.pipe != nil {
		go func() {
			defer cancel()
			for ctx.Err() == nil && !isUnread(c.pipe) {
			}
		}()
	}
	return ctx, cancel
}

// isUnread waits until the other end of a pipe is closed, and then returns true. After half a
// second, it returns false.
func isUnread(pipe *os.File) bool {
	const patience = 500 // milliseconds
	ends := []unix.PollFd{{Fd: int32(pipe.Fd())}}
	_, _ = unix.Poll(ends, patience)
	return ends[0].Revents != 0
}

// ForTerminal returns w, wrapped in [forPeople] if it is a terminal. JSON with the additional
// escapes still means the same. A pipe gets the bytes unchanged.
func ForTerminal(w io.Writer) io.Writer {
	if f, ok := w.(*os.File); ok && IsTerminal(f) {
		return forPeople{w}
	}
	return w
}

// IsTerminal reports whether f is a terminal.
func IsTerminal(f *os.File) bool {
	_, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	return err == nil
}

// forPeople escapes control characters, because events may contain some that control the terminal.
// For example, U+009B is legal in JSON and starts a command on many terminals. All text for people
// passes through it, even in a pipe, which may lead to a pager.
type forPeople struct{ io.Writer }

// Write implements [io.Writer].
func (p forPeople) Write(text []byte) (int, error) {
	if _, err := p.Writer.Write(visible(text)); err != nil {
		return 0, err
	}
	return len(text), nil
}

// visible escapes invalid UTF-8, control characters except tabs and line feeds, and characters that
// change the direction of the text. It keeps this program's colors.
func visible(text []byte) []byte {
	shown := make([]byte, 0, len(text))
	for len(text) > 0 {
		if n := cmp.Or(printableLength(text), colorLength(text)); n > 0 {
			shown = append(shown, text[:n]...)
			text = text[n:]
			continue
		}
		r, size := utf8.DecodeRune(text)
		switch {
		case r == utf8.RuneError && size == 1:
			shown = fmt.Appendf(shown, `\x%02x`, text[0])
		case r != '\t' && r != '\n' && unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r):
			shown = fmt.Appendf(shown, `\u%04x`, r)
		default:
			shown = append(shown, text[:size]...)
		}
		text = text[size:]
	}
	return shown
}

// OneLine returns a text from outside as part of a line: it replaces tabs and line breaks with
// spaces, and disables colors. Otherwise the text could imitate other lines of this program.
func OneLine(text string) string {
	if printableLength(text) == len(text) {
		return text
	}
	return string(visible([]byte(lineBreaks.Replace(text))))
}

var lineBreaks = strings.NewReplacer("\t", " ", "\n", " ", "\r", " ", "\x1b", `\u001b`)

// printableLength returns how many printable ASCII characters the text starts with.
func printableLength[T string | []byte](text T) int {
	for i := range len(text) {
		if text[i] < ' ' || text[i] > '~' {
			return i
		}
	}
	return len(text)
}

// colorLength returns the length of the color code at the start of the text, or 0.
func colorLength(text []byte) int {
	for _, color := range []string{Blue, Orange, Plain} {
		if bytes.HasPrefix(text, []byte(color)) {
			return len(color)
		}
	}
	return 0
}
