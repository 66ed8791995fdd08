package rclone

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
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
}

func (c call) output(ctx context.Context, args ...string) ([]byte, error) {
	var out bytes.Buffer
	c.stdout = &out
	err := c.run(ctx, args...)
	return out.Bytes(), err
}

func (c call) run(ctx context.Context, args ...string) error {
	if len(c.only) > 0 {
		args = slices.Concat(args[:1], []string{"--no-traverse", "--files-from-raw=-"}, args[1:])
	}
	var said strings.Builder
	cmd := exec.CommandContext(ctx, "rclone", args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), interfering.MatchString)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(strings.Join(c.only, "\n")), c.stdout, &said
	// After SIGTERM, rclone can still clean up an incomplete upload.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 10 * time.Second
	err := cmd.Run()
	if err == nil {
		return nil
	}
	if errors.Is(err, exec.ErrNotFound) {
		return errors.New("rclone isn't in $PATH; install it from your distribution or from https://rclone.org")
	}
	err = fmt.Errorf("rclone: %w: %s", err, lastMessage(said.String()))
	if strings.Contains(said.String(), "section in config file") {
		err = fmt.Errorf(`%w; check the remote's name with "rclone listremotes", as this user`, err)
	}
	return err
}

// messageStart matches the time that begins a message, or the priority that replaces it under systemd.
var messageStart = regexp.MustCompile(`(?m)^(\d{4}/\d\d/\d\d \d\d:\d\d:\d\d |<\d>)`)

// lastMessage returns rclone's last message in one line. The errors of S3 have several.
func lastMessage(said string) string {
	messages := messageStart.Split(said, -1)
	return strings.Join(strings.Fields(messages[len(messages)-1]), " ")
}
