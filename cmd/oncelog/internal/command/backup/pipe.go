package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/backup"
)

// pipeBackup writes a backup to standard output, and its summary to standard error. It writes nothing
// until the whole backup is verified.
func pipeBackup(ctx context.Context, c *console.Console, output string, log *client.Client, consistency string) error {
	if c.Screen != nil {
		return cli.Usagef("a backup isn't text: redirect standard output, or give the name of a file instead of -")
	}
	var (
		info backup.Info
		size int64
		f    *os.File
	)
	err := withTemporaryFile(func(path string) (err error) {
		info, size, err = saveBackup(ctx, c, log, consistency, path)
		if err != nil {
			return err
		}
		f, err = os.Open(path)
		return err
	})
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if err := copyUntil(ctx, c.Out, f); err != nil {
		return err
	}
	return showBackup(&console.Console{Out: c.Err, Err: c.Err}, output, info, size)
}

// openBackup opens and verifies the backup in a file, in a pipe, or on standard input for "-".
func openBackup(ctx context.Context, c *console.Console, path string) (f *backup.File, err error) {
	ctx = showVerifying(ctx, c)
	source := c.In
	if path != "-" {
		switch info, err := os.Stat(path); {
		case errors.Is(err, fs.ErrNotExist) && strings.HasPrefix(strings.ToLower(path), "s3:"):
			return nil, errors.New(`backup: there is no such file; write a bucket as s3://BUCKET/PREFIX, ` +
				`and give it to "oncelog backup restore" with --from`)
		case errors.Is(err, fs.ErrNotExist):
			return nil, fmt.Errorf("backup: %w%s", err, backupsIn(filepath.Dir(path)))
		case err == nil && info.IsDir():
			return nil, fmt.Errorf("backup: %s is a directory, so name a file in it%s", path, backupsIn(path))
		case err != nil || info.Mode()&os.ModeNamedPipe == 0:
			return backup.Open(ctx, path)
		}
		pipe, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer func() { _ = pipe.Close() }()
		source = pipe
	} else if _, ok := c.Keyboard(ctx); ok {
		return nil, cli.Usagef("a backup can't be typed: redirect standard input, or give the name of a file instead of -")
	}
	err = withTemporaryFile(func(path string) error {
		copied, err := os.Create(path)
		if err != nil {
			return err
		}
		if err := errors.Join(copyUntil(ctx, copied, source), copied.Close()); err != nil {
			return fmt.Errorf("copy the backup to $TMPDIR: %w", err)
		}
		f, err = backup.Open(ctx, path)
		return err
	})
	return f, err
}

// backupsIn returns the end of an error message that lists a directory's last backups, or "". In a
// container without a shell, there is no other way to see them.
func backupsIn(dir string) string {
	names, _ := fs.Glob(os.DirFS(dir), "*.backup") // the pattern is valid
	return listBackups(dir, names)
}

func listBackups(dir string, names []string) string {
	const most = 10
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("\nbackups in %s:\n  %s", dir, strings.Join(names[max(0, len(names)-most):], "\n  "))
}

// withTemporaryFile calls use with the path for a file that only this user can reach. A backup needs one,
// because its verification jumps back and forth. The file has all events in plain text, so it's removed as
// soon as use returns. If use has opened it, it stays readable until it's closed.
func withTemporaryFile(use func(path string) error) error {
	return withTemporaryDir(func(dir string) error { return use(filepath.Join(dir, "piped.backup")) })
}

// withTemporaryDir does the same with an empty directory.
func withTemporaryDir(use func(dir string) error) error {
	dir, err := os.MkdirTemp("", "oncelog-")
	if err != nil {
		return fmt.Errorf("%w; name a directory with room for the backup in TMPDIR", err)
	}
	return errors.Join(use(dir), os.RemoveAll(dir))
}

// copyUntil is [io.Copy], but returns when ctx ends, even if the other end of a pipe is stuck.
func copyUntil(ctx context.Context, dst io.Writer, src io.Reader) error {
	copied := make(chan error, 1)
	go func() {
		_, err := io.Copy(dst, src)
		copied <- err
	}()
	select {
	case err := <-copied:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
