package serve

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
)

type ownsSignalsKey struct{}

// OwningSignals returns the context for a command that has its process to itself, and so may change how the process
// handles signals. Tests run many commands in one process, whose children would inherit such a change.
func OwningSignals(ctx context.Context) context.Context {
	return context.WithValue(ctx, ownsSignalsKey{}, true)
}

// surviveHangups logs SIGHUP instead of stopping, until the caller calls stop. That is only for a service: there,
// the signal comes from a hook that expects a reload, and its supervisor wouldn't restart a node that stops cleanly.
func surviveHangups(ctx context.Context, logger *slog.Logger) (stop func()) {
	if ctx.Value(ownsSignalsKey{}) == nil || signal.Ignored(syscall.SIGHUP) || hasTerminal() {
		return func() {}
	}
	hangups, ended := make(chan os.Signal, 1), make(chan struct{})
	signal.Ignore(syscall.SIGHUP) // so that it no longer ends the command's context
	signal.Notify(hangups, syscall.SIGHUP)
	go func() {
		defer close(ended)
		for range hangups {
			logger.Info("SIGHUP is ignored; a node reads its secret and its certificate again when their files change")
		}
	}()
	return func() {
		signal.Stop(hangups)
		close(hangups)
		<-ended
	}
}

// hasTerminal reports whether this process has a controlling terminal, wherever its output goes.
func hasTerminal() bool {
	tty, err := os.OpenFile("/dev/tty", os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	_ = tty.Close()
	return true
}

// announceStop logs why ctx ends, which names the signal. The context that it returns ends after that line.
func announceStop(ctx context.Context, logger *slog.Logger) (_ context.Context, stop func() bool) {
	announced, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	return announced, context.AfterFunc(ctx, func() {
		logger.Info("stopping", "reason", context.Cause(ctx).Error())
		cancel(context.Cause(ctx))
	})
}
