// Package console is how commands talk to people: messages, tables, progress and questions.
//
// Text for people has its control characters escaped, since it may come from an event. The package
// knows no commands and no flags.
package console

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/jedib0t/go-pretty/v6/text"
)

// Console has the input and outputs of a command.
type Console struct {
	In  io.Reader
	Out io.Writer
	Err io.Writer

	// Log is Err while a node runs in this process.
	Log io.WriteCloser
	// output is Out in a console from New.
	output *output

	// Screen is standard output if it is a terminal, and is only used to erase it. Text goes to
	// Out.
	Screen io.Writer
	// pipe is standard output if it is a pipe.
	pipe *os.File
	// Width is the length of a row on the terminal, or 0 without a limit.
	Width int
	// Color is set if the output may contain colors.
	Color bool
}

// New returns a console for the standard streams of a program.
func New(stdin io.Reader, stdout, stderr io.Writer) *Console {
	out := &output{Writer: ForTerminal(stdout)}
	c := &Console{In: stdin, Out: out, Err: stderr, output: out}
	c.useTerminal(stdout)
	return c
}

// OutputError returns the first error of standard output.
func (c *Console) OutputError() error { return c.output.err }

// CloseLog writes what is left of a node's output.
func (c *Console) CloseLog() {
	if c.Log != nil {
		_ = c.Log.Close() // There is nowhere left to report an error.
	}
}

// Say writes a message to standard error.
func (c *Console) Say(format string, args ...any) {
	_, _ = fmt.Fprintf(forPeople{c.Err}, format+"\n", args...)
}

// SurviveReaders lets the program continue after a reader of its outputs has ended. By default, the
// program ends too, as in "oncelog events | head".
func (*Console) SurviveReaders() { signal.Ignore(syscall.SIGPIPE) }

// output records the first write error, because the table writer ignores errors.
type output struct {
	io.Writer
	// err is the first error. Only the command's own goroutine writes.
	err error
}

// Write implements [io.Writer].
func (o *output) Write(p []byte) (int, error) {
	n, err := o.Writer.Write(p)
	if err != nil && o.err == nil {
		o.err = fmt.Errorf("the output is incomplete: %w", err)
	}
	return n, err
}

// PrintJSON writes a JSON document to standard output. It takes what the functions of package wire
// return.
func (c *Console) PrintJSON(text []byte, err error) error {
	if err != nil {
		return err
	}
	_, err = c.Out.Write(append(text, '\n'))
	return err
}

// Print writes a line to standard output.
func (c *Console) Print(format string, args ...any) {
	_, _ = fmt.Fprintf(forPeople{c.Out}, format+"\n", args...)
}

// Wrap breaks a text between words so that it fits the terminal.
func (c *Console) Wrap(line string) string {
	if c.Width == 0 {
		return line
	}
	lines := strings.Split(text.WrapSoft(line, c.Width), "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}
	return strings.Join(lines, "\n")
}

// WriteJSON writes an indented JSON document.
func WriteJSON(w io.Writer, document any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	return e.Encode(document)
}
