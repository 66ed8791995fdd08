package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"

	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/httpapi/client"
)

// Errors of methods that don't fit the node's state.
var (
	ErrRunning    = errors.New("the node runs already")
	ErrNotRunning = errors.New("the node does not run")
)

// Node is a node of a [Cluster], whether it's running or not. Its methods are safe for concurrent
// use.
type Node struct {
	spec   launch.Spec
	start  func(launch.Spec) (*nodeRun, error)
	client *client.Client
	report func(Failure)
	// proxy is nil without Options.Links.
	proxy *faultnet.Proxy

	// turn is a lock that is held during a start, and taken before mu. A start can wait for the network, so
	// a mutex would stop the time inside synctest.Test.
	turn chan struct{}

	// mu guards the fields below.
	mu sync.Mutex
	// current is the current or the last run, or nil before the first.
	current *nodeRun
	// runs counts the runs, including the current one.
	runs   int
	paused bool
	// join replaces the addresses in spec once the cluster has added or retired a node.
	join []string
}

func newNode(s launch.Spec, start func(launch.Spec) (*nodeRun, error), report func(Failure)) *Node {
	return &Node{spec: s, start: start, report: report, turn: make(chan struct{}, 1)}
}

func (n *Node) takeTurn() { n.turn <- struct{}{} }
func (n *Node) endTurn()  { <-n.turn }

// nodeRun is one run of a node: a process, or a node in this process.
type nodeRun struct {
	// pid is the process id, or 0 for a node in this process.
	pid int
	// signal sends a signal to the process. For a node in this process, it does what the signal
	// would do, or returns an errors.ErrUnsupported.
	signal func(syscall.Signal) error
	// ended is closed when the run has ended. err is then why it ended, or nil after a clean stop.
	ended chan struct{}
	err   error
	// stopped is set when this package ends the node. Node.mu guards it.
	stopped bool
	// reported is closed after the run has ended and Options.OnFailure has returned.
	reported chan struct{}
}

func newNodeRun() *nodeRun {
	return &nodeRun{ended: make(chan struct{}), reported: make(chan struct{})}
}

// end records the end of the run.
func (l *nodeRun) end(err error) {
	l.err = err
	close(l.ended)
}

func (l *nodeRun) running() bool {
	if l == nil {
		return false
	}
	select {
	case <-l.ended:
		return false
	default:
		return true
	}
}

// Name returns the node's name, such as "n1".
func (n *Node) Name() string { return n.spec.Name }

// Addresses returns the node's listen addresses. With [Options.Links], Raft is its proxy's address.
func (n *Node) Addresses() Addresses {
	raft := cmp.Or(n.spec.RaftAdvertise, n.spec.RaftAddr)
	return Addresses{HTTP: n.spec.HTTPAddr, Raft: raft, Gossip: n.spec.GossipAddr, Pprof: n.spec.Pprof}
}

// Zone returns the node's zone from [Options.Zones], or "".
func (n *Node) Zone() string { return n.spec.FailureZone }

// Dir returns the node's data directory.
func (n *Node) Dir() string { return n.spec.DataDir }

// LogPath returns the path of the file with the node's output.
func (n *Node) LogPath() string { return n.spec.LogPath }

// URL returns the base URL of the node's API.
func (n *Node) URL() string {
	if n.spec.Security.SecretFile != "" && !n.spec.Security.PlainAPI {
		return "https://" + n.spec.HTTPAddr
	}
	return "http://" + n.spec.HTTPAddr
}

// connect creates the node's client.
func (n *Node) connect() error {
	options, err := n.spec.ClientOptions()
	if err != nil {
		return err
	}
	n.client, err = client.New([]string{n.URL()}, append(options, client.WithoutRetries())...)
	return err
}

// PageURL returns the address of the node's web page.
func (n *Node) PageURL() string {
	return strings.Replace(n.URL(), "127.0.0.1", "localhost", 1) + "/"
}

// Client returns a client that sends requests to this node only, and does not retry.
func (n *Node) Client() *client.Client { return n.client }

// String returns the name and the process id, such as "n1 (pid 4711)".
func (n *Node) String() string {
	if pid := n.PID(); pid != 0 {
		return fmt.Sprintf("%s (pid %d)", n.spec.Name, pid)
	}
	return n.spec.Name
}

// PID returns the process id of the current or last run, or 0 if there is none.
func (n *Node) PID() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.current == nil {
		return 0
	}
	return n.current.pid
}

// Runs returns how many times the node was started. Unlike a process id, this number is never
// reused.
func (n *Node) Runs() int {
	n.takeTurn() // a run that is starting may already respond
	defer n.endTurn()
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.runs
}

// started reports whether the node was ever started.
func (n *Node) started() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.current != nil
}

// Alive reports whether the node is running and not paused.
func (n *Node) Alive() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.current.running() && !n.paused
}

// Err returns why the node ended unexpectedly. It returns nil if the node is running, or if this
// package ended it.
func (n *Node) Err() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.current == nil || n.current.running() || n.current.stopped {
		return nil
	}
	return endOf(n.current)
}

// endOf returns why a run ended unexpectedly.
func endOf(l *nodeRun) error {
	if l.err != nil {
		return l.err
	}
	return errors.New("it stopped in order by itself")
}

// Start starts the node. It doesn't wait until the node is ready.
func (n *Node) Start() error {
	n.takeTurn()
	defer n.endTurn()
	if n.running() {
		return fmt.Errorf("%s: %w", n.spec.Name, ErrRunning)
	}
	run, err := n.start(n.nextSpec())
	if err != nil {
		return fmt.Errorf("start %s: %w", n.spec.Name, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.current = run
	n.runs++
	n.paused = false
	go n.watch(n.current)
	return nil
}

// nextSpec returns the settings for the node's next start.
func (n *Node) nextSpec() launch.Spec {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.spec
	if len(n.join) == 0 {
		return s
	}
	s.Join = n.join
	if s.BootstrapExpect == 1 {
		s.BootstrapExpect = 0 // a node that founds a cluster alone can't have addresses to join
	}
	return s
}

func (n *Node) running() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.current.running()
}

// watch waits until a run ends. If this package didn't end it, watch reports the failure.
func (n *Node) watch(l *nodeRun) {
	defer close(l.reported)
	<-l.ended
	n.mu.Lock()
	stopped := l.stopped
	n.mu.Unlock()
	if !stopped && n.report != nil {
		n.report(Failure{Node: n, PID: l.pid, Err: endOf(l)})
	}
}

// Stop stops the node cleanly, as SIGTERM does, and waits until it has ended. If ctx ends first,
// Stop kills the process and returns an error. It does nothing if the node isn't running.
func (n *Node) Stop(ctx context.Context) error {
	l, err := n.end(syscall.SIGTERM)
	if l == nil || err != nil {
		return err
	}
	select {
	case <-l.reported:
		if l.err != nil && !endedBy(l.err, syscall.SIGTERM) {
			return fmt.Errorf("%s did not stop in order: %w", n.spec.Name, l.err)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s did not stop in time: %w", n.spec.Name, errors.Join(ctx.Err(), n.Kill()))
	}
}

// endedBy reports whether the process died of the signal itself, rather than handling it. For
// SIGTERM, that isn't an error: a process that has just started doesn't handle it yet, and has
// nothing to clean up.
func endedBy(err error, s syscall.Signal) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return false
	}
	status, ok := exit.Sys().(syscall.WaitStatus)
	return ok && status.Signaled() && status.Signal() == s
}

// Kill kills the node's process, as a crash would, and waits until it has ended. For a node in this
// process, it returns an errors.ErrUnsupported; use [Node.Crash] there.
func (n *Node) Kill() error {
	l, err := n.end(syscall.SIGKILL)
	if l == nil || err != nil {
		return err
	}
	<-l.reported
	return nil
}

// Crash is like Kill, but also works for a node in this process. That node breaks its connections, and
// neither hands over leadership nor flushes its store.
func (n *Node) Crash() error {
	if n.spec.Binary != "" {
		return n.Kill()
	}
	l, err := n.end(crashSignal)
	if l == nil || err != nil {
		return err
	}
	<-l.reported
	return l.err
}

// end sends a signal that ends the node. It returns nil if the node isn't running.
func (n *Node) end(s syscall.Signal) (l *nodeRun, err error) {
	n.takeTurn()
	defer n.endTurn()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.current.running() {
		return nil, nil
	}
	before := n.current.stopped
	n.current.stopped = true
	if err := n.send(s); err != nil {
		n.current.stopped = before
		return nil, err
	}
	if n.paused && s != syscall.SIGKILL {
		n.paused = false
		return n.current, n.send(syscall.SIGCONT)
	}
	return n.current, nil
}

// Pause suspends the node's process until Continue.
func (n *Node) Pause() error { return n.setPaused(syscall.SIGSTOP, true) }

// Continue resumes a paused node.
func (n *Node) Continue() error { return n.setPaused(syscall.SIGCONT, false) }

func (n *Node) setPaused(s syscall.Signal, paused bool) error {
	n.takeTurn()
	defer n.endTurn()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.current.running() {
		return fmt.Errorf("%s: %w", n.spec.Name, ErrNotRunning)
	}
	if err := n.send(s); err != nil {
		return err
	}
	n.paused = paused
	return nil
}

// send sends a signal to the running node. The caller must hold mu.
func (n *Node) send(s syscall.Signal) error {
	err := n.current.signal(s)
	if err == nil || errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	return fmt.Errorf("%s: signal %s: %w", n.spec.Name, s, err)
}

// LogTail returns the last lines of the node's output, at most the given number.
func (n *Node) LogTail(lines int) []string {
	const readBack = 64 << 10
	f, err := os.Open(n.spec.LogPath)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return nil
	}
	tail := make([]byte, min(info.Size(), readBack))
	read, err := f.ReadAt(tail, info.Size()-int64(len(tail)))
	if err != nil {
		return nil
	}
	all := strings.Split(strings.TrimRight(string(tail[:read]), "\n"), "\n")
	return all[max(0, len(all)-lines):]
}
