package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"io"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/oncelog/oncelog/node/internal/resume"
)

const (
	// partBytes is the smallest part of a multipart upload. One part is in memory at a time.
	partBytes = 8 << 20
	// maxParts is S3's limit.
	maxParts = 10_000

	// partTimeout is how long an attempt at a part may take, in addition to the time for sending it.
	partTimeout = time.Minute
	// completeTimeout is longer, because some services copy all parts before they respond.
	completeTimeout = 5 * time.Minute
	abortTimeout    = 10 * time.Second
)

// Put fails quickly if its first request does, so that the status shows the cause. Once there are parts to lose,
// it waits for the end of an outage.
//
// It doesn't leave the parts to the library, which gives up within seconds, and holds the whole file in memory
// for Google Cloud Storage.
func (b *bucket) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	key := b.prefix + name
	if size <= partBytes {
		return b.putWhole(ctx, key, content, size)
	}
	id, err := b.client.NewMultipartUpload(ctx, b.name, key, minio.PutObjectOptions{})
	if err != nil {
		return b.explain(err)
	}
	u := upload{bucket: b, key: key, id: id, size: size}
	if err := u.send(ctx, content); err != nil {
		u.abort(ctx)
		return err
	}
	return nil
}

func (b *bucket) putWhole(ctx context.Context, key string, content io.Reader, size int64) error {
	whole := make([]byte, size) // the client can only retry what it can read again
	if _, err := io.ReadFull(content, whole); err != nil {
		return err
	}
	// Without TLS, the client would sign the body in chunks, which not all services can read.
	o := minio.PutObjectOptions{DisableContentSha256: true}
	_, err := b.client.PutObject(ctx, b.name, key, bytes.NewReader(whole), size, checksum(whole), "", o)
	return b.explain(err)
}

// checksum returns the Content-MD5 that the server verifies. The ETag won't do, because it isn't an MD5 under KMS.
func checksum(data []byte) string {
	sum := md5.Sum(data)
	return base64.StdEncoding.EncodeToString(sum[:])
}

// upload is a multipart upload in progress.
type upload struct {
	*bucket
	key, id string
	size    int64
	parts   []minio.CompletePart
}

func (u *upload) send(ctx context.Context, content io.Reader) error {
	partSize := max(partBytes, u.size/maxParts+1)
	buffer := make([]byte, partSize)
	for left := u.size; left > 0; left -= partSize {
		part := buffer[:min(left, partSize)]
		if _, err := io.ReadFull(content, part); err != nil {
			return err
		}
		if err := u.addPart(ctx, part); err != nil {
			return err
		}
	}
	return u.retry(ctx, completeTimeout, u.complete)
}

func (u *upload) addPart(ctx context.Context, data []byte) error {
	number := len(u.parts) + 1
	o := minio.PutObjectPartOptions{Md5Base64: checksum(data), DisableContentSha256: true}
	return u.retry(ctx, partTimeout+resume.TimeToSend(len(data)), func(ctx context.Context) error {
		// A Buffer can't seek, so the library adds no attempts of its own, each of which would send the part.
		part, err := u.client.PutObjectPart(ctx, u.name, u.key, u.id, number, bytes.NewBuffer(data), int64(len(data)), o)
		if err != nil {
			return err
		}
		u.parts = append(u.parts, minio.CompletePart{PartNumber: number, ETag: part.ETag})
		return nil
	})
}

func (u *upload) complete(ctx context.Context) error {
	_, err := u.client.CompleteMultipartUpload(ctx, u.name, u.key, u.id, u.parts, minio.PutObjectOptions{})
	if minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
		return err
	}
	// An earlier attempt may have succeeded, and only its response was lost.
	if object, missing := u.client.StatObject(ctx, u.name, u.key, minio.StatObjectOptions{}); missing == nil && object.Size == u.size {
		return nil
	}
	return err
}

// retry gives each attempt its own timeout, so that one dead connection doesn't end the upload.
func (u *upload) retry(ctx context.Context, timeout time.Duration, request func(context.Context) error) error {
	var backoff resume.Backoff
	for {
		resume.KeepAlive(ctx, timeout)
		attempt, cancel := context.WithTimeout(ctx, timeout)
		err := u.explain(request(attempt))
		cancel()
		if err == nil || !backoff.Wait(ctx, err) {
			return err
		}
	}
}

// abort removes the parts, even if the upload was canceled. If that fails, AbortUploads removes them later.
func (u *upload) abort(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	_ = u.client.AbortMultipartUpload(ctx, u.name, u.key, u.id)
}
