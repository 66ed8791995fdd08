//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// language is a program that uses one of the clients, with the nodes' URLs as its further arguments. Every 20 ms, it
// starts a write or a read, in turn. On SIGTERM, it waits for its requests and ends. It prints a line for each:
//
//	write 1798803367.120 0.0031
//
// That is the kind, the due time and the latency in seconds. A request that has failed has the latency -1.
type language struct {
	name string
	args []string
}

var languages = []language{
	{"go", []string{"/proc/self/exe", goClientCommand}},
	{"python", []string{"sh", "-c", `exec "$(cluster/e2e/interop/packages/find python)" loadgen/compare/slow/client.py "$@"`, "sh"}},
	{"typescript", []string{"node", "loadgen/compare/slow/client.mjs"}},
}

// goClientCommand makes this program run the Go client. It's for internal use.
const goClientCommand = "go-client"

func runGoClient(ctx context.Context, targets []string) error {
	c, err := client.New(targets, client.WithTimeout(10*time.Second))
	if err != nil {
		return err
	}
	defer c.Close()
	atFixedTimes(ctx, 20*time.Millisecond, func(i int, due time.Time) {
		var err error
		kind := "write"
		if i%2 == 0 {
			_, err = c.Publish(context.Background(), newEvent(1))
		} else {
			kind = "read"
			for _, failure := range c.Events(context.Background(), oncelog.Query{Limit: 1}, oncelog.Linearizable) {
				err = failure
			}
		}
		took := time.Since(due).Seconds()
		if err != nil {
			took = -1
		}
		_, _ = fmt.Fprintf(os.Stdout, "%s %f %f\n", kind, float64(due.UnixMicro())/1e6, took)
	})
	return nil
}

// clientProcess is a running program of a language.
type clientProcess struct {
	name   string
	port   int
	cmd    *exec.Cmd
	output string
	// ended is closed when the process has ended.
	ended chan struct{}
}

// startClient starts a client on its own host, with all nodes, and waits for its first response.
func (c *cluster) startClient(ctx context.Context, l language, port int) (*clientProcess, error) {
	output, err := os.Create(c.files + "-" + l.name + ".txt")
	if err != nil {
		return nil, err
	}
	defer func() { _ = output.Close() }()
	cmd := command(ctx, l.args[0], l.args[1:]...)
	for _, n := range c.nodes {
		cmd.Args = append(cmd.Args, n.url())
	}
	cmd.Env = append(cmd.Env, "PYTHONPATH=httpapi/python", "PYTHON="+os.Getenv("PYTHON"))
	cmd.Stdout, cmd.Stderr = output, os.Stderr
	if err := c.hosts[port].do(cmd.Start); err != nil {
		return nil, err
	}
	p := &clientProcess{l.name, port, cmd, output.Name(), make(chan struct{})}
	running, cancel := context.WithCancel(ctx)
	c.processes.Go(func() {
		_ = cmd.Wait()
		cancel()
		close(p.ended)
	})
	return p, poll(running, func(context.Context) error {
		if info, err := output.Stat(); err != nil || info.Size() == 0 {
			return errors.Join(errors.New("the client has printed nothing"), err)
		}
		return nil
	})
}

// finish stops the client, and returns its requests by kind. Their due times count from begin.
func (p *clientProcess) finish(begin time.Time) (map[string]series, error) {
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return nil, err
	}
	<-p.ended
	if !p.cmd.ProcessState.Success() {
		return nil, fmt.Errorf("the client has failed: %s", p.cmd.ProcessState)
	}
	text, err := os.ReadFile(p.output)
	if err != nil {
		return nil, err
	}
	requests := map[string]series{}
	for line := range strings.Lines(string(text)) {
		var kind string
		var due, took float64
		if _, err := fmt.Sscan(line, &kind, &due, &took); err != nil {
			return nil, fmt.Errorf("the client's line %q: %w", line, err)
		}
		s := sample{time.UnixMicro(int64(due * 1e6)).Sub(begin), time.Duration(took * float64(time.Second))}
		if took < 0 {
			s.took = failed
		}
		requests[kind] = append(requests[kind], s)
	}
	return requests, nil
}
