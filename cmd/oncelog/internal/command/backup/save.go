package backup

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// saveBackup writes a backup to a new file. The timeout only limits the node's silence: the
// backup may take any time, as long as the node prepares it or sends data.
func saveBackup(
	ctx context.Context, c *console.Console, log *client.Client, consistency, path string,
) (backup.Info, int64, error) {
	content, size, err := beginBackup(ctx, c, log, cli.ConsistencyOf(consistency))
	if err != nil {
		return backup.Info{}, 0, err
	}
	defer func() { _ = content.Close() }()
	return backup.Save(showVerifying(ctx, c), path, withProgress(c, content, size))
}

// beginBackup requests a backup. After an erasure, nodes send none until they have purged their
// stores. That can take longer than the client retries, so beginBackup continues while it lasts.
func beginBackup(
	ctx context.Context, c *console.Console, log *client.Client, consistency oncelog.Consistency,
) (io.ReadCloser, int64, error) {
	for purged := false; ; {
		content, size, err := log.Backup(ctx, consistency)
		isLate := errors.Is(err, oncelog.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)
		if !isLate || purged || consistency == oncelog.Stale {
			return content, size, err
		}
		erasures, unknown := log.Erasures(ctx)
		if unknown != nil || len(erasures.Recent) == 0 {
			return nil, 0, err
		}
		// The purge may have ended since the last attempt, so there is one more even then.
		purging := slices.DeleteFunc(erasures.Pending, func(name string) bool { return slices.Contains(erasures.Absent, name) })
		purged = len(purging) == 0
		cli.SayPending(c, purging, "are still purging erased events, which delays the backup")
	}
}

// progressReader reports how much of a backup has arrived, and when its verification begins.
type progressReader struct {
	io.Reader
	console    *console.Console
	size, read int64
	told       time.Time
}

func withProgress(c *console.Console, content io.Reader, size int64) io.Reader {
	c.Say("receiving %s", console.Mebibytes(size))
	return &progressReader{Reader: content, console: c, size: size, told: time.Now()}
}

func (p *progressReader) Read(b []byte) (int, error) {
	n, err := p.Reader.Read(b)
	p.read += int64(n)
	switch {
	case errors.Is(err, io.EOF):
		p.console.Say("received everything; verifying it")
	case time.Since(p.told) >= cli.ProgressInterval:
		p.told = time.Now()
		p.console.Say("received %s of %s", console.Mebibytes(p.read), console.Mebibytes(p.size))
	}
	return n, err
}

// showVerifying returns a context that makes a backup's verification print its progress.
func showVerifying(ctx context.Context, c *console.Console) context.Context {
	return store.OnProgress(ctx, cli.ReportLongSteps(c))
}
