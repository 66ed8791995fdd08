package command

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/serve"
)

// RunProcess is [Run] with the arguments, the standard streams and the signals of this process.
func RunProcess() int {
	ctx, stop := signal.NotifyContext(context.Background(), stopSignals()...)
	// The first signal stops the program in an orderly way. The second one is no longer caught, and
	// ends it immediately.
	context.AfterFunc(ctx, stop)
	return Run(serve.OwningSignals(ctx), os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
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
