package client

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net/http"

	"github.com/oncelog/oncelog"
)

// Backup returns a backup of the whole log, and its size in bytes. Read it before ctx ends, and
// close it. If the backup is cut off, reading it ends with an error.
//
// A node may take any time to prepare the backup of a large log, as long as it stays responsive. Use the
// deadline of ctx to limit that.
func (c *Client) Backup(
	ctx context.Context, consistency oncelog.Consistency,
) (backup io.ReadCloser, size int64, err error) {
	// If a node stops sending, another node can't continue its backup. So the client waits for the
	// node with its full patience, and not only for half of the remaining time.
	r := request{
		method: http.MethodGet, path: "/backup?consistency=" + consistency.String(),
		silence: c.patience, staysWithNode: true,
	}
	err = c.persist(ctx, r, func(b *backoff) error {
		r.waitsSince = b.since
		r.detour = &b.detour
		r.probe = newProbe(consistency)
		res, err := c.send(ctx, r)
		if errors.As(err, new(*transportError)) {
			b.extend(r.probe.alive)
		}
		if err != nil {
			return err
		}
		backup, size, err = measureBackup(ctx, res)
		return err
	})
	return backup, size, err
}

// measureBackup returns the backup in a response, and its size. If it fails, it closes the response's body.
func measureBackup(ctx context.Context, res *http.Response) (io.ReadCloser, int64, error) {
	content := bufio.NewReaderSize(res.Body, maxBackupHead)
	size, err := declaredSize(content)
	if err != nil {
		_ = res.Body.Close()
		return nil, 0, incompleteAnswer(ctx, err)
	}
	size = max(size, res.ContentLength)
	return &sizedBody{Closer: res.Body, content: content, left: size}, size, nil
}

// A backup has two headers: its own, which node/backup describes, and that of the store's snapshot stream.
const (
	// backupMagic is followed by the length of a description, the description, and its checksum.
	backupMagic = "oncebak\x01"
	// The stream's header has the length of everything that follows it.
	streamHeaderBytes, streamLengthOffset = 24, 12

	maxBackupHead = 128 << 10
)

// declaredSize returns the size that a backup's headers declare, without consuming them. Unlike Content-Length,
// no proxy changes them. It returns -1 for a format of a later version.
func declaredSize(backup *bufio.Reader) (int64, error) {
	head, err := backup.Peek(len(backupMagic) + 4)
	if n := min(len(head), len(backupMagic)); !bytes.HasPrefix([]byte(backupMagic), head[:n]) {
		return -1, nil
	}
	if err != nil {
		return 0, err
	}
	stream := len(head) + int(binary.BigEndian.Uint32(head[len(backupMagic):])) + 4
	if head, err = backup.Peek(stream + streamHeaderBytes); err != nil {
		return 0, err
	}
	return int64(len(head)) + int64(binary.BigEndian.Uint64(head[stream+streamLengthOffset:])), nil
}

// sizedBody is a body that fails if it ends too early.
type sizedBody struct {
	io.Closer
	content io.Reader
	left    int64
}

func (b *sizedBody) Read(p []byte) (int, error) {
	n, err := b.content.Read(p)
	b.left -= int64(n)
	if errors.Is(err, io.EOF) && b.left > 0 {
		return n, errCutOff
	}
	return n, err
}
