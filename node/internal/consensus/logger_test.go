package consensus

import (
	"errors"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestAConnectionThatThisNodeHasClosedIsNoError(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	logger := raftLogger(slog.New(slog.NewTextHandler(&out, nil)))
	logger.Error("failed to decode incoming command", "error", &net.OpError{Op: "read", Err: net.ErrClosed})
	logger.Error("failed to heartbeat to", "error", errors.New("msgpack decode error [pos 0]: "+net.ErrClosed.Error()))
	logger.Error("failed to decode incoming command", "error", raft.ErrTransportShutdown)
	require.Empty(t, out.String())
	logger.Error("failed to heartbeat to", "error", syscall.ECONNREFUSED)
	require.Contains(t, out.String(), "level=ERROR")
}

func TestHavingNothingNewToSnapshotIsNoError(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	logger := raftLogger(slog.New(slog.NewTextHandler(&out, nil)))
	logger.Error("failed to take snapshot", "error", raft.ErrNothingNewToSnapshot)
	require.Empty(t, out.String())
	logger.Error("failed to take snapshot", "error", syscall.ENOSPC)
	require.Contains(t, out.String(), "level=ERROR")
}
