package launch

import "syscall"

// ProcessAttributes puts a node into its own process group, so that Ctrl-C only reaches this
// process. When this process ends, the kernel sends the node a SIGTERM.
func ProcessAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
}
