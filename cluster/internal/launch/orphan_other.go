//go:build unix && !linux

package launch

import "syscall"

// ProcessAttributes puts a node into its own process group, so that Ctrl-C only reaches this
// process.
func ProcessAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true}
}
