package console

import (
	"bufio"
	"context"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

const promptText = "> "

// Prompt reads commands from standard input. On a terminal, it has line editing and a history.
type Prompt struct {
	console *Console
	// tty is nil unless the input is a terminal.
	tty *os.File
	// editor reads the lines if the terminal can edit them, and otherwise plain does.
	editor *term.Terminal
	plain  *bufio.Scanner

	// mu guards the terminal's modes. original is nil until they have changed.
	mu       sync.Mutex
	original *unix.Termios
	closed   bool
}

// NewPrompt returns a prompt, which the caller must close.
func (c *Console) NewPrompt(ctx context.Context) *Prompt {
	p := &Prompt{console: c, plain: bufio.NewScanner(c.In)}
	keyboard, hasScreen := c.Keyboard(ctx)
	if keyboard == nil {
		return p
	}
	p.tty = c.In.(*os.File)
	p.plain = bufio.NewScanner(keyboard)
	if !hasScreen || c.Screen == nil || isDumb() {
		return p
	}
	p.editor = term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{&keys{tty: p.tty, ctx: ctx, prepare: p.takeKeys}, c.Err}, promptText)
	_ = p.editor.SetSize(c.Width, 0) // It has nothing to redraw yet.
	p.takeKeys()
	return p
}

// IsTerminal reports whether a person types the commands.
func (p *Prompt) IsTerminal() bool { return p.tty != nil }

// Next asks for a line. The channel delivers it, or is closed at the end of the input. Don't call Next again before
// that. A read from a pipe can't be interrupted, so its goroutine may outlast the prompt.
func (p *Prompt) Next() <-chan string {
	if p.editor == nil {
		p.show(promptText)
	}
	next := make(chan string, 1)
	go func() {
		defer close(next)
		if line, ok := p.read(); ok {
			next <- line
		}
	}()
	return next
}

func (p *Prompt) read() (line string, ok bool) {
	if p.editor == nil {
		ok = p.plain.Scan()
		return p.plain.Text(), ok
	}
	line, err := p.editor.ReadLine()
	return line, err == nil
}

// Interrupt lets say print messages while someone is typing, and then shows the prompt again.
func (p *Prompt) Interrupt(say func()) {
	p.EndLine()
	say()
	if p.editor != nil && p.console.IsForeground() {
		_, _ = p.editor.Write(nil) // redraws the unfinished line
		return
	}
	p.show(promptText)
}

// EndLine moves the cursor below a prompt that wasn't answered.
func (p *Prompt) EndLine() { p.show("\n") }

func (p *Prompt) show(text string) {
	if p.console.IsForeground() {
		_, _ = io.WriteString(p.console.Err, text)
	}
}

// takeKeys makes the terminal pass on each key without showing it. Unlike in raw mode, Ctrl-C and Ctrl-Z keep
// working. It's called repeatedly, because the shell resets the modes after Ctrl-Z.
func (p *Prompt) takeKeys() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || isBackground(p.tty) {
		return
	}
	control(p.tty, func(fd int) {
		modes, err := unix.IoctlGetTermios(fd, getModes)
		if err != nil || modes.Lflag&unix.ICANON == 0 {
			return
		}
		p.original = new(*modes)
		modes.Lflag &^= unix.ICANON | unix.ECHO
		modes.Cc[unix.VMIN] = 1
		_ = unix.IoctlSetTermios(fd, setModes, modes) // If this fails, whole lines still arrive.
	})
}

// Close restores the terminal.
func (p *Prompt) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	if p.original != nil && !isBackground(p.tty) {
		control(p.tty, func(fd int) { _ = unix.IoctlSetTermios(fd, setModes, p.original) })
	}
}
