package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
)

// CheckAddr returns an error if a node can't listen at addr, a host:port, or if others couldn't
// reach it there or at the advertised host.
func CheckAddr(addr, advertised string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		return fmt.Errorf("port %q: must be 0 to 65535", port)
	}
	if advertised == "" && !Reachable(host) {
		return errors.New("other nodes can't connect to this address: " +
			"use the address of one interface, or set the advertise host")
	}
	return nil
}

// Reachable reports whether host identifies a single machine that others could connect to.
func Reachable(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return !ip.IsUnspecified()
	}
	// These characters mean a port or a bracketed address, not a host name.
	return host != "" && !strings.ContainsAny(host, ":[]")
}

// CheckFree returns an error if another program is listening on the TCP port of addr or, if udp is
// true, on its UDP port. what names the address in the error. CheckFree ignores other errors, which
// will occur again when the node listens there.
func CheckFree(what, addr string, udp bool) error {
	err := TryListen(context.Background(), addr, udp)
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("%s address %s: another program listens there; choose another port: %w",
			what, addr, syscall.EADDRINUSE)
	}
	return nil
}

// TryListen briefly listens at an address, on TCP and, if udp is true, on UDP.
func TryListen(ctx context.Context, addr string, udp bool) error {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	if err := l.Close(); err != nil {
		return err
	}
	if !udp {
		return nil
	}
	packets, err := lc.ListenPacket(ctx, "udp", addr)
	if err != nil {
		return err
	}
	return packets.Close()
}
