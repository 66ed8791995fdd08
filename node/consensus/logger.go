package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"

	"github.com/hashicorp/go-hclog"
)

// raftLogger returns the hclog.Logger that Raft requires. It writes to a slog.Logger.
func raftLogger(to *slog.Logger) hclog.Logger {
	// A sink gets the messages of all levels, so the logger's own output is off, and slog does the
	// filtering.
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Off})
	logger.RegisterSink(slogSink{to})
	return logger
}

// slogSink forwards messages from an hclog.InterceptLogger to a slog.Logger.
type slogSink struct{ logger *slog.Logger }

// Accept implements hclog.SinkAdapter.
func (s slogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	for i, a := range args {
		// An hclog.Format is a format string with its arguments, which slog would print as a list.
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			args[i] = fmt.Sprintf(f[0].(string), f[1:]...)
		}
		// A stopping node closes its Raft port before Raft.
		if err, ok := a.(error); ok && msg == "failed to accept connection" && errors.Is(err, net.ErrClosed) {
			level = hclog.Debug
		}
	}
	if name != "" {
		args = append(args, "part", name)
	}
	// Both packages order their levels as debug, info, warn, error. slog uses steps of 4.
	to := slog.LevelInfo + 4*slog.Level(level-hclog.Info)
	s.logger.Log(context.Background(), to, msg, args...) //nolint:sloglint // The message is Raft's.
}
