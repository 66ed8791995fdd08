package console

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Keyboard returns a reader of what someone types, which fails when ctx ends. A plain read would
// wait for the next key. Keyboard returns false if nobody is there to type.
func (c *Console) Keyboard(ctx context.Context) (io.Reader, bool) {
	in, ok := c.In.(*os.File)
	if !ok || !IsTerminal(in) {
		return nil, false
	}
	out, ok := c.Err.(*os.File)
	return &keys{tty: in, ctx: ctx}, ok && IsTerminal(out)
}

// IsForeground reports whether the program runs in the foreground of a terminal, with its messages there.
func (c *Console) IsForeground() bool {
	_, ok := c.Keyboard(context.Background())
	return ok && !isBackground(c.In.(*os.File))
}

// OwnsKeyboard reports whether standard input is a terminal, with this program's job in its foreground.
func (c *Console) OwnsKeyboard() bool {
	in, ok := c.In.(*os.File)
	return ok && foregroundJob(in) == unix.Getpgrp()
}

// WasTyped reports whether a person has typed this command, and is waiting for it. An interactive shell makes each
// command the leader of a process group, whereas the commands of a script stay in the script's group.
func (c *Console) WasTyped() bool { return c.OwnsKeyboard() && unix.Getpgrp() == os.Getpid() }

// isBackground reports whether a terminal belongs to another job now. Reading it would suspend this program.
func isBackground(tty *os.File) bool {
	job := foregroundJob(tty)
	return job != noJob && job != unix.Getpgrp()
}

const noJob = -1

// foregroundJob returns the process group in the foreground, or noJob unless tty is this program's own terminal.
func foregroundJob(tty *os.File) int {
	job := noJob
	control(tty, func(fd int) {
		if group, err := unix.IoctlGetInt(fd, unix.TIOCGPGRP); err == nil {
			job = group
		}
	})
	return job
}

// control calls use with the descriptor of f, unless f is closed.
func control(f *os.File, use func(fd int)) {
	if raw, err := f.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { use(int(fd)) })
	}
}

// Confirm asks a question, and returns an error unless the user enters one of the answers. If
// nobody is there, it doesn't ask.
func (c *Console) Confirm(ctx context.Context, question string, answers ...string) error {
	keys, ok := c.Keyboard(ctx)
	if !ok {
		return nil
	}
	c.Say("%s", question)
	answer, err := bufio.NewReader(keys).ReadString('\n')
	if err != nil || !slices.Contains(answers, strings.TrimSpace(answer)) {
		return errors.New("not confirmed: nothing has changed")
	}
	return nil
}

// keyInterval is how often a reader of keys checks whether its context has ended.
const keyInterval = 50 * time.Millisecond

// keys reads from a terminal until a context ends.
type keys struct {
	tty *os.File
	ctx context.Context
	// prepare is called before each wait for a key. It may be nil.
	prepare func()
}

// Read implements [io.Reader].
func (k *keys) Read(p []byte) (int, error) {
	for {
		if k.prepare != nil {
			k.prepare()
		}
		ready, err := k.poll()
		// Keys that were pressed after the end of ctx are for the next reader.
		switch {
		case k.ctx.Err() != nil:
			return 0, context.Cause(k.ctx)
		case err != nil && !errors.Is(err, unix.EINTR):
			return 0, err
		case ready > 0 && isBackground(k.tty): // after Ctrl-Z and "bg", the keys are for the shell
			time.Sleep(keyInterval)
		case ready > 0:
			return k.tty.Read(p)
		}
	}
}

// poll waits a moment for a key. The terminal may be closed while it waits.
func (k *keys) poll() (ready int, err error) {
	raw, err := k.tty.SyscallConn()
	if err != nil {
		return 0, err
	}
	closed := raw.Control(func(fd uintptr) {
		ready, err = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(keyInterval.Milliseconds()))
	})
	return ready, errors.Join(closed, err)
}
