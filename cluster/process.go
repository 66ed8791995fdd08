package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/internal/shellwords"
)

// NewProcesses prepares a cluster whose nodes are processes that run "binary serve". It doesn't
// start them. It returns an [os.PathError] if it can't use the directory, a
// [node.ErrDirectoryInUse] if nodes are running in it, and an [ErrPortInUse] if it can't use a
// port.
func NewProcesses(binary string, o Options) (*Cluster, error) {
	if o.Configure != nil {
		return nil, fmt.Errorf("%w: Configure only works for nodes in this process; use a Config file", ErrOptions)
	}
	return newCluster(o, binary, startProcess)
}

func startProcess(s launch.Spec) (*nodeRun, error) {
	log, err := openLog(s)
	if err != nil {
		return nil, err
	}
	// The process has its own copy of the file.
	defer func() { _ = log.Close() }()
	cmd := &exec.Cmd{
		Path: s.Binary, Args: append([]string{s.Binary}, s.ServeArgs()...), Env: s.ServeEnvironment(),
		Stdout: log, Stderr: log, SysProcAttr: launch.ProcessAttributes(),
	}
	run := newNodeRun()
	started := make(chan error, 1)
	go func() {
		// The kernel signals the process (see launch.ProcessAttributes) when the thread that started it
		// ends.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			run.end(cmd.Wait())
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	run.pid = cmd.Process.Pid
	run.signal = func(s syscall.Signal) error { return cmd.Process.Signal(s) }
	return run, nil
}

// openLog opens the file for a node's output, for appending.
func openLog(s launch.Spec) (*os.File, error) {
	return os.OpenFile(s.LogPath, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
}

// CommandLine returns a shell command that starts the node's process by hand, from any directory.
// It returns "" for a node in this process.
func (n *Node) CommandLine() string {
	if n.spec.Binary == "" {
		return ""
	}
	command := shellwords.Join(append([]string{n.spec.Binary}, n.nextSpec().ServeArgs()...))
	if here, err := os.Getwd(); err == nil {
		// The program, the configuration file and the files that it names may have paths relative
		// to this directory.
		command = fmt.Sprintf("(cd %s && exec %s)", shellwords.Quote(here), command)
	}
	return command
}
