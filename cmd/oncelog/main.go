// Command oncelog runs a node or a whole cluster on this machine, and is the command-line client.
//
// It writes data to standard output, and progress and other messages to standard error. The exit
// status is 0 for success, 1 for a failure or a failed verification, and 2 for invalid arguments.
// "oncelog serve" exits with 78 if it has a configuration file and its settings are invalid.
//
// The commands are in internal/command, which has a folder for each family.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// These variables describe a program that cluster/deploy/release has built: its version, the
// commit, and the commit's time. Other programs use the build information from Go.
var release, revision, committed string

func main() {
	stamp(release, revision, committed)
	os.Exit(runProcess())
}

// runProcess is [run] with the arguments, the standard streams and the signals of this process.
func runProcess() int {
	ctx, stop := signal.NotifyContext(context.Background(), stopSignals()...)
	// The first signal stops the program in an orderly way. The second one is no longer caught, and
	// ends it immediately.
	context.AfterFunc(ctx, stop)
	return run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
}

// stopSignals returns the signals that stop the program in an orderly way. A terminal that is
// closed sends SIGHUP. If the program was started to ignore SIGHUP, as nohup does, it continues to
// ignore it.
func stopSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}
