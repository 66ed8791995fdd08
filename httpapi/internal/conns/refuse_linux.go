package conns

import (
	"math"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// refuse makes the kernel refuse new connections to l, and keep the queue of connections that l
// hasn't accepted yet. Closing l would reset them, and their clients couldn't know whether the node
// has received their requests. So l is bound to a network interface that doesn't exist.
func refuse(l net.Listener) {
	control(l, func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BINDTOIFINDEX, math.MaxInt32)
	})
}

// queued reports whether l has connections in its queue.
func queued(l net.Listener) bool {
	var n int
	control(l, func(fd int) {
		n, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	})
	return n > 0
}

// control calls f with the socket of l, if l has one.
func control(l net.Listener, f func(fd int)) {
	socket, ok := l.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}
