//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// isolate restarts this program in a new network namespace, unless it has already done so.
func isolate() error {
	const marker = "SLOW_HAS_ITS_NAMESPACE"
	if os.Getenv(marker) != "" {
		return nil
	}
	// A namespace belongs to a thread, and only the calling thread survives Exec.
	runtime.LockOSThread()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return err
	}
	return unix.Exec("/proc/self/exe", os.Args, append(os.Environ(), marker+"=1"))
}

// host is a network namespace, and the thread that lives in it. Closing calls ends the thread.
type host struct{ calls chan func() }

func newHost() (*host, error) {
	h := &host{calls: make(chan func())}
	go func() {
		// The thread stays locked, so that it ends with this goroutine and never runs another.
		runtime.LockOSThread()
		for call := range h.calls {
			call()
		}
	}()
	if err := h.do(func() error { return unix.Unshare(unix.CLONE_NEWNET) }); err != nil {
		close(h.calls)
		return nil, err
	}
	return h, nil
}

// do calls f in the namespace. The devices and processes that f creates stay there.
func (h *host) do(f func() error) error {
	result := make(chan error)
	h.calls <- func() { result <- f() }
	return <-result
}

// command returns a command that is killed when ctx or this program ends. It inherits no settings or proxies
// from the environment, and doesn't get the terminal's Ctrl-C.
func command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME")}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return cmd
}

// openTUN creates a network device in the calling thread's namespace. Each read or write of the file is one
// IP packet, and closing the file removes the device.
func openTUN(ctx context.Context, address string) (*os.File, error) {
	request, err := unix.NewIfreq("tun0")
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	tun := os.NewFile(uintptr(fd), "tun0")
	for _, args := range [][]string{
		{"link", "set", "lo", "up"},
		{"address", "add", address + "/24", "dev", "tun0"},
		{"link", "set", "tun0", "txqueuelen", "10000", "up"},
	} {
		if out, err := command(ctx, "ip", args...).CombinedOutput(); err != nil {
			return nil, errors.Join(fmt.Errorf("ip %v: %w: %s", args, err, out), tun.Close())
		}
	}
	return tun, nil
}
