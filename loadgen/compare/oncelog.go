package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

// onceLog is an oncelog cluster with a client that uses all its nodes.
type onceLog struct {
	*client.Client
	cluster *cluster.Cluster
}

// startOncelog starts a cluster. With customers, it has the setup for their usage.
func startOncelog(ctx context.Context, binary, dir string, customers int, options []client.Option) (eventLog, error) {
	nodes := cluster.Options{Nodes: replicas, Dir: dir, SlowHandover: true}
	if customers > 0 {
		nodes.Columns = loadgen.UsageColumns()
	}
	c, err := cluster.StartProcesses(ctx, binary, nodes)
	if err != nil {
		return nil, err
	}
	all, err := c.Client(options...)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	log := &onceLog{Client: all, cluster: c}
	if customers == 0 {
		return log, nil
	}
	if err := loadgen.SetUpUsage(ctx, all, customers); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return log, nil
}

// Readers implements [eventLog].
func (l *onceLog) Readers() []loadgen.Node { return l.cluster.Readers() }

// Close closes the connections and stops the nodes.
func (l *onceLog) Close() error {
	l.Client.Close()
	return l.cluster.Close()
}

// buildOncelog builds the oncelog program in dir. It uses the sources that this module refers to,
// with the dependencies of their own module.
func buildOncelog(ctx context.Context, dir string) (binary string, err error) {
	source, err := command(ctx, "", "go", "list", "-m", "-f", "{{.Dir}}", "github.com/oncelog/oncelog")
	if err != nil {
		return "", fmt.Errorf("find oncelog's sources, for want of --binary: %w", err)
	}
	binary = filepath.Join(dir, "oncelog")
	// With the flags of "make build", Go doesn't have to compile the packages again.
	_, err = command(ctx, strings.TrimSpace(source), "go", "build", "-trimpath", "-o", binary, "./cmd/oncelog")
	return binary, err
}

// command runs a program and returns its output.
func command(ctx context.Context, dir, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	out, err := cmd.Output()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return "", fmt.Errorf("%s %s: %w\n%s", name, args[0], err, exit.Stderr)
	}
	return string(out), err
}
