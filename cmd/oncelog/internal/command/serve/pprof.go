package serve

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// checkProfilesAddr checks that only this machine can read the profiles. They contain parts of the
// heap, including events, and need no password.
func checkProfilesAddr(place, addr string) error {
	if err := checkAddr(place, addr); err != nil {
		return err
	}
	host, port, _ := net.SplitHostPort(addr)
	if ip, err := netip.ParseAddr(host); host == "localhost" || err == nil && ip.IsLoopback() {
		return nil
	}
	return cli.Usagef("%s %s: must be a loopback address; from elsewhere: ssh -L %s:127.0.0.1:%s HOST",
		place, addr, port, port)
}

// serveProfiles serves the profiles of this process to "go tool pprof", until the caller closes the
// server. They have their own address, because clients must not read them.
func serveProfiles(ctx context.Context, addr string) (*http.Server, error) {
	var lc net.ListenConfig
	listener, err := lc.Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("--pprof-addr: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	server := &http.Server{Addr: listener.Addr().String(), Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	go func() { _ = server.Serve(listener) }()
	return server, nil
}
