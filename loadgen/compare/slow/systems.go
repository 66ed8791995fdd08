//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// The names of the systems.
const (
	now       = "now"
	earlier   = "earlier"
	jetStream = "jetstream"
)

// system is a log that can be measured.
type system struct {
	name, label, color string
	// args returns the arguments that start a node. It may write files into the node's directory.
	args func(n *node) ([]string, error)
	// connect returns a connection to a node, once the log can store events.
	connect func(ctx context.Context, n *node) (connection, error)
	program string
}

var systems = []system{
	{name: now, label: "this version", color: "#2b50d6", args: oncelogArgs, connect: connectOncelog},
	{name: earlier, label: "earlier", color: "#c2571a", args: oncelogArgs, connect: connectOncelog},
	{name: jetStream, label: "JetStream", color: "#777", args: natsArgs, connect: connectNATS},
}

// use sets the system's program. It labels an earlier program with its version.
func (s *system) use(ctx context.Context, program string) (err error) {
	if s.program, err = exec.LookPath(program); err != nil || s.name != earlier {
		return err
	}
	out, err := command(ctx, s.program, "version").Output()
	if version := regexp.MustCompile(`\d+\.\d+\.\d+`).Find(out); version != nil {
		s.label = string(version)
	}
	return err
}

// connection talks to one node, and never retries.
type connection interface {
	publish(context.Context, oncelog.Event) error
	// leader returns the name of the node that this one follows, or "".
	leader(context.Context) (string, error)
	Close()
}

// oncelogArgs leaves all other settings at their defaults, so a slow leader hands over.
func oncelogArgs(n *node) ([]string, error) {
	ip := address(n.port)
	return []string{
		"serve", "--name", n.name, "--data-dir", n.dir, "--insecure", "--bootstrap-expect", fmt.Sprint(nodeCount),
		"--http-addr", ip + ":8080", "--raft-addr", ip + ":7000", "--gossip-addr", ip + ":7946",
		"--join", address(n.port%nodeCount+1) + ":7946",
	}, nil
}

type oncelogConnection struct{ *client.Client }

func connectOncelog(_ context.Context, n *node) (connection, error) {
	direct := client.WithTransport(func(t *http.Transport) http.RoundTripper {
		t.Proxy = nil
		return t
	})
	c, err := client.New([]string{n.url()}, direct, client.WithoutRetries(), client.WithoutJoining())
	return oncelogConnection{c}, err
}

func (c oncelogConnection) publish(ctx context.Context, e oncelog.Event) error {
	_, err := c.Publish(ctx, e)
	return err
}

func (c oncelogConnection) leader(ctx context.Context) (string, error) {
	view, err := c.Cluster(ctx)
	return view.Leader, err
}

func natsArgs(n *node) ([]string, error) {
	config := filepath.Join(n.dir, "nats.conf")
	text := fmt.Sprintf(`server_name: %s
listen: "%[2]s:4222"
http: "%[2]s:8080"
jetstream { store_dir: %q, sync_interval: always }
cluster { name: slow, listen: "%[2]s:6222", routes: ["nats://%[4]s:6222", "nats://%s:6222", "nats://%s:6222"] }
`, n.name, address(n.port), n.dir, address(1), address(2), address(3))
	return []string{"--config", config}, os.WriteFile(config, []byte(text), 0o600)
}

type natsConnection struct {
	jetstream.JetStream
	monitor *http.Client
	url     string
}

func connectNATS(ctx context.Context, n *node) (connection, error) {
	conn, err := nats.Connect(address(n.port), nats.IgnoreDiscoveredServers())
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn)
	if err == nil {
		_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: topic, Storage: jetstream.FileStorage, Replicas: nodeCount})
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return natsConnection{js, &http.Client{Transport: new(http.Transport)}, n.url()}, nil
}

func (c natsConnection) publish(ctx context.Context, e oncelog.Event) error {
	data, err := wire.AppendEvent(nil, &e)
	if err != nil {
		return err
	}
	_, err = c.Publish(ctx, topic, data, jetstream.WithMsgID(e.EventID), jetstream.WithRetryAttempts(0))
	return err
}

// leader uses the server's monitoring port, because JetStream's API only responds through a leader.
func (c natsConnection) leader(ctx context.Context) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.url+"/jsz?streams=true", nil)
	if err != nil {
		return "", err
	}
	response, err := c.monitor.Do(request)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	var state struct {
		Accounts []struct {
			Streams []struct{ Cluster jetstream.ClusterInfo } `json:"stream_detail"`
		} `json:"account_details"`
	}
	if err := json.NewDecoder(response.Body).Decode(&state); err != nil {
		return "", err
	}
	if len(state.Accounts) == 0 || len(state.Accounts[0].Streams) == 0 {
		return "", errors.New("the server has no stream")
	}
	return state.Accounts[0].Streams[0].Cluster.Leader, nil
}

func (c natsConnection) Close() {
	c.Conn().Close()
	c.monitor.CloseIdleConnections()
}
