package rclone

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// interfering matches the variables that change what rclone prints, which files it sees, or whether it
// copies them. People set them for their own use of rclone. All others apply, such as keys and bandwidth limits.
var interfering = regexp.MustCompile(`^RCLONE_(` +
	`PROGRESS\w*|STATS\w*|STAT|HEAD|TAIL|OFFSET|COUNT|DISCARD|SEPARATOR|BASE64|LONG|OUTPUT_FILE|` +
	`VERBOSE|QUIET|LOG_\w+|SYSLOG|USE_JSON_LOG|DUMP\w*|` +
	`(EXCLUDE|INCLUDE|FILTER|FILES_FROM)\w*|(MIN|MAX)_(AGE|SIZE|DEPTH)|DIRS_ONLY|RECURSIVE|` +
	`DRY_RUN|INTERACTIVE|IMMUTABLE|IGNORE_(EXISTING|TIMES)|NO_CHECK_DEST|UPDATE|(COMPARE|COPY)_DEST|` +
	`BACKUP_DIR|SUFFIX|ERROR_ON_NO_TRANSFER)=`)

// call is one run of the program.
type call struct {
	// only, unless it's empty, limits rclone to these files. It then doesn't list their directory.
	only   []string
	stdout io.Writer
	// isListing is set if rclone reads a whole directory. It reports no progress while it does that.
	isListing bool
	// patience replaces defaultPatience, unless it's 0.
	patience time.Duration
}

func (c call) output(ctx context.Context, args ...string) ([]byte, error) {
	var out bytes.Buffer
	c.stdout = &out
	err := c.run(ctx, args...)
	return out.Bytes(), err
}

var errStalled = errors.New("rclone has made no progress for too long, and was stopped; " +
	"check the network and the server, or allow more time with RCLONE_TIMEOUT=10m")

func (c call) run(ctx context.Context, args ...string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	patience := cmp.Or(c.patience, defaultPatience())
	said := &watcher{patience: patience, timer: time.AfterFunc(patience, func() { cancel(errStalled) })}
	defer said.timer.Stop()

	flags := slices.Clone(reportFlags)
	if len(c.only) > 0 {
		flags = append(flags, "--no-traverse", "--files-from-raw=-")
	}
	if c.isListing {
		// A large directory takes minutes, so rclone itself must notice a request without a response.
		flags = append(flags, fmt.Sprint("--timeout=", patience))
		said.patience *= 10
	}
	if settings := copySettings(); settings != "" {
		defer func() { _ = os.RemoveAll(filepath.Dir(settings)) }()
		flags = append(flags, "--config="+settings)
	}
	cmd := exec.CommandContext(ctx, "rclone", slices.Concat(args[:1], flags, args[1:])...)
	cmd.Env = slices.DeleteFunc(os.Environ(), interfering.MatchString)
	cmd.Stdin = strings.NewReader(strings.Join(c.only, "\n"))
	cmd.Stdout = c.stdout
	cmd.Stderr = said
	// After SIGTERM, rclone can still clean up an incomplete upload.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 10 * time.Second
	switch err := cmd.Run(); {
	case err == nil:
		return nil
	case errors.Is(err, exec.ErrNotFound):
		return errors.New("rclone isn't in $PATH; install it from your distribution or from https://rclone.org")
	case errors.Is(context.Cause(ctx), errStalled):
		return fmt.Errorf("%w (its last message: %s)", errStalled, cmp.Or(said.lastMessage(), "none"))
	default:
		return withAdvice(fmt.Errorf("rclone: %w: %s", err, said.lastMessage()))
	}
}

// advice has the likely causes that rclone's messages don't name.
var advice = []struct {
	message *regexp.Regexp
	text    string
}{
	{
		regexp.MustCompile(`section in config file`),
		`check the remote's name with "rclone listremotes", as this user`,
	},
	{
		regexp.MustCompile(`immutable file modified|corrupted on transfer`),
		`if this is an S3 bucket with KMS encryption, add "server_side_encryption = aws:kms" to the remote's settings`,
	},
	{
		regexp.MustCompile(`couldn't connect SSH.*(refused|reset|EOF|timeout|broken pipe)`),
		"each file takes several SSH logins, so if the server limits them, exempt this machine",
	},
}

func withAdvice(err error) error {
	for _, a := range advice {
		if a.message.MatchString(err.Error()) {
			return fmt.Errorf("%w; %s", err, a.text)
		}
	}
	return err
}
