package httpapi

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strconv"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
	"github.com/oncelog/oncelog/httpapi/wire"
)

const (
	mediaBinary = "application/octet-stream"

	codeBackupBusy wire.Code = "backup_busy"
)

// errBackupBusy rejects a second backup, because each backup keeps files that the store no longer
// needs.
var errBackupBusy = notNow(http.StatusServiceUnavailable, codeBackupBusy,
	"this node sends a backup already: wait until that has ended, or ask another node")

// backup handles GET /backup.
func (s *Server) backup(w http.ResponseWriter, r *http.Request) (err error) {
	if _, err := accept(r.Header, mediaBinary); err != nil {
		return err
	}
	c, err := onlyConsistency(r)
	if err != nil {
		return err
	}
	if !s.backups.enter() {
		return errBackupBusy
	}
	defer s.backups.leave()
	content, size, err := s.beginBackup(r, c)
	if err != nil {
		return err
	}
	defer func() {
		if err := content.Close(); err != nil {
			s.cfg.Logger.LogAttrs(r.Context(), slog.LevelWarn, "what a backup needed was not removed",
				slog.Any("error", err))
		}
	}()
	w.Header()["Content-Length"] = []string{strconv.FormatInt(size, 10)}
	out := s.newChunkWriter(w, r, []string{mediaBinary}, nil)
	if r.Method == http.MethodHead {
		out.send()
		return nil
	}
	defer s.cutAtFence(r, c)()
	s.audit(r).Info("backup begun", "bytes", size)
	s.sendAll(r, out, content)
	return nil
}

// beginBackup has no deadline, because the node may first have to purge what retention has removed.
func (s *Server) beginBackup(r *http.Request, c oncelog.Consistency) (io.ReadCloser, int64, error) {
	timeout, err := s.timeout(r.Header)
	if err != nil {
		return nil, 0, err
	}
	ctx, cancel := startWork(r, endless)
	defer cancel()
	defer context.AfterFunc(s.stopping, cancel)()
	ctx, stopProbes := conns.UntilClientLeaves(ctx, r) // an abandoned request must not block the next backup
	defer stopProbes()
	content, size, err := s.log.Backup(ctx, c, timeout)
	return content, size, asUnavailable(err)
}

// sendAll sends everything in content. It closes the connection if the client has disconnected or
// stalled, if the node stops, or after an error. The client notices, because it knows the length.
func (s *Server) sendAll(r *http.Request, out *chunkWriter, content io.Reader) {
	buffer := make([]byte, chunkBytes)
	for s.stopping.Err() == nil {
		n, err := io.ReadFull(content, buffer)
		out.buf = buffer[:n]
		out.send()
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return
		}
		if err != nil {
			s.cfg.Logger.LogAttrs(r.Context(), slog.LevelWarn, "a backup was cut", slog.Any("error", err))
			break
		}
	}
	panic(http.ErrAbortHandler)
}
