package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/oncelog/oncelog/cluster"
)

// serveCommand makes this program run a NATS server. Its argument is the server's configuration
// file. It's for internal use.
const serveCommand = "nats-server"

// serveNATS runs one server until it has read alive to its end, which happens when the parent
// process closes it or dies. It returns the exit status.
func serveNATS(config string, alive io.Reader, errOut io.Writer) int {
	// Ctrl-C also signals this process. Ignore that, because the parent handles the signal and
	// closes alive.
	signal.Ignore(os.Interrupt)
	s, err := newNATS(config)
	if err != nil {
		_, _ = fmt.Fprintln(errOut, "nats-server:", err)
		return exitFailed
	}
	s.Start()
	_, _ = io.Copy(io.Discard, alive)
	s.Shutdown()
	s.WaitForShutdown()
	return exitGood
}

func newNATS(config string) (*server.Server, error) {
	opts, err := server.ProcessConfigFile(config)
	if err != nil {
		return nil, err
	}
	opts.NoSigs = true
	s, err := server.NewServer(opts)
	if err != nil {
		return nil, err
	}
	s.ConfigureLogger()
	return s, nil
}

// natsServer is the process of one server.
type natsServer struct {
	name string
	url  string
	cmd  *exec.Cmd
	// alive is the process's standard input. The process stops when it's closed.
	alive io.Closer
}

// startNATS starts a cluster of n servers, with their data and output in dir. They stop when
// stopNATS is called or this process dies.
func startNATS(dir string, n int, sync string) (servers []*natsServer, err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, stopNATS(servers))
		}
	}()
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	// An oncelog cluster that isn't started has free ports for as many nodes.
	free, err := cluster.NewProcesses("", cluster.Options{Nodes: n, Dir: dir})
	if err != nil {
		return nil, err
	}
	var clients, routes []string
	for _, node := range free.Nodes() {
		clients = append(clients, node.Addresses().HTTP)
		routes = append(routes, node.Addresses().Raft)
	}
	if err := free.Close(); err != nil {
		return nil, err
	}
	for i := range n {
		name := fmt.Sprintf("n%d", i+1)
		config := filepath.Join(dir, name+".conf")
		text := natsConfig(dir, name, clients[i], routes[i], routes, sync)
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			return servers, err
		}
		// Don't use ctx, because stopNATS stops the server by closing its input.
		cmd := exec.CommandContext(context.Background(), program, serveCommand, config)
		cmd.Stderr = os.Stderr
		alive, err := cmd.StdinPipe()
		if err != nil {
			return servers, err
		}
		if err := cmd.Start(); err != nil {
			return servers, fmt.Errorf("start %s: %w", name, errors.Join(err, alive.Close()))
		}
		servers = append(servers, &natsServer{name: name, url: "nats://" + clients[i], cmd: cmd, alive: alive})
	}
	return servers, nil
}

// natsConfig returns a server's configuration. It uses the defaults, except for sync_interval and
// what a cluster with JetStream needs.
func natsConfig(dir, name, client, route string, routes []string, sync string) string {
	interval := ""
	if sync == syncAlways {
		interval = "sync_interval: always"
	}
	return fmt.Sprintf(`server_name: %s
listen: "%s"
log_file: %q
jetstream { store_dir: %q, %s }
cluster { name: compare, listen: "%s", routes: ["nats-route://%s"] }
`, name, client, filepath.Join(dir, name+".log"), filepath.Join(dir, name), interval,
		route, strings.Join(routes, `", "nats-route://`))
}

// stopNATS stops all servers and waits for them. If a server doesn't stop within 20 s, stopNATS
// kills it.
func stopNATS(servers []*natsServer) error {
	const patience = 20 * time.Second
	var failures []error
	for _, s := range servers {
		failures = append(failures, s.alive.Close())
	}
	for _, s := range servers {
		kill := time.AfterFunc(patience, func() { _ = s.cmd.Process.Kill() })
		failures = append(failures, s.cmd.Wait())
		kill.Stop()
	}
	return errors.Join(failures...)
}
