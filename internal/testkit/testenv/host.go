package testenv

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// OwnAddr returns a listen address with port 0, for a server that a test stops and then expects to
// be gone, or restarts on the same port.
//
// On 127.0.0.1, the kernel may give that port to any other listener or outgoing connection in the
// meantime. So the host is random if all of 127.0.0.0/8 is loopback, as is usual on Linux. macOS only
// has 127.0.0.1.
func OwnAddr() string {
	if !hasLoopbackRange() {
		return "127.0.0.1:0"
	}
	return fmt.Sprintf("127.%d.%d.%d:0", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
}

var hasLoopbackRange = sync.OnceValue(func() bool {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 1, 0, 1)})
	if err != nil {
		return false
	}
	_ = l.Close()
	return true
})
