package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/oncelog/oncelog/node/shellwords"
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

// serveArgs returns a node's command line, without the program.
func serveArgs(s spec) []string {
	args := []string{
		"serve", "--name", s.Name, "--data-dir", s.DataDir,
		"--http-addr", s.HTTPAddr, "--raft-addr", s.RaftAddr, "--gossip-addr", s.GossipAddr,
	}
	add := func(flag, value string) {
		if value != "" {
			args = append(args, flag, value)
		}
	}
	add("--config", s.file)
	if s.BootstrapExpect > 0 {
		args = append(args, "--bootstrap-expect", strconv.Itoa(s.BootstrapExpect))
	}
	add("--join", strings.Join(s.Join, ","))
	add("--raft-advertise", s.RaftAdvertise)
	add("--raft-profile", string(s.RaftProfile))
	add("--index", strings.Join(s.Index, ","))
	if s.BackupTo != nil {
		add("--backup-to", s.BackupTo.String())
		add("--backup-every", s.BackupEvery.String())
	}
	add("--cluster-secret-file", s.Security.SecretFile)
	if s.Security.PlainAPI {
		args = append(args, "--api-tls", "off")
	}
	if s.Security.Insecure {
		args = append(args, "--insecure")
	}
	add("--pprof-addr", s.pprof)
	return args
}

func startProcess(s spec) (*nodeRun, error) {
	log, err := openLog(s)
	if err != nil {
		return nil, err
	}
	// The process has its own copy of the file.
	defer func() { _ = log.Close() }()
	cmd := &exec.Cmd{
		Path: s.binary, Args: append([]string{s.binary}, serveArgs(s)...), Env: environment(),
		Stdout: log, Stderr: log, SysProcAttr: processAttributes(),
	}
	run := newNodeRun()
	started := make(chan error, 1)
	go func() {
		// The kernel signals the process (see processAttributes) when the thread that started it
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
func openLog(s spec) (*os.File, error) {
	return os.OpenFile(s.logPath, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
}

// environment returns this process's environment without the variables that configure nodes.
func environment() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "ONCELOG_") })
}

// CommandLine returns a shell command that starts the node's process by hand, from any directory.
// It returns "" for a node in this process.
func (n *Node) CommandLine() string {
	if n.spec.binary == "" {
		return ""
	}
	command := shellwords.Join(append([]string{n.spec.binary}, serveArgs(n.spec)...))
	if here, err := os.Getwd(); err == nil {
		// The program, the configuration file and the files that it names may have paths relative
		// to this directory.
		command = fmt.Sprintf("(cd %s && exec %s)", shellwords.Quote(here), command)
	}
	return command
}
