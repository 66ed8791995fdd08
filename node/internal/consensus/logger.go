package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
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
		if err, ok := a.(error); ok && isHarmless(err) {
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

// isHarmless reports whether an error that Raft logs needs nobody's attention.
func isHarmless(err error) bool {
	// A node that has applied nothing since its start already has its store on disk.
	return errors.Is(err, raft.ErrNothingNewToSnapshot) || isOwnClose(err)
}

// isOwnClose reports whether err only means that this node has closed a port or a connection, as it does
// when it stops.
func isOwnClose(err error) bool {
	// Raft's codec keeps only the text of an error.
	return errors.Is(err, raft.ErrTransportShutdown) || strings.Contains(err.Error(), net.ErrClosed.Error())
}
