package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/oncelog/oncelog/node/place"
)

const (
	// partBytes is the smallest part of a multipart upload. One part is in memory at a time.
	partBytes = 8 << 20
	// maxParts is S3's limit.
	maxParts = 10_000
)

// bucket implements [place.Place].
type bucket struct {
	client       *minio.Core
	name, prefix string
}

func (b *bucket) String() string { return strings.TrimSuffix(Scheme+b.name+"/"+b.prefix, "/") }

func (b *bucket) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if size <= partBytes { // the client can only retry what it can read again
		whole := make([]byte, size)
		if _, err := io.ReadFull(content, whole); err != nil {
			return err
		}
		content = bytes.NewReader(whole)
	}
	_, err := b.client.Client.PutObject(ctx, b.name, b.prefix+name, content, size, minio.PutObjectOptions{
		PartSize: uint64(max(partBytes, size/maxParts+1)),
		// The server verifies this checksum. The ETag won't do, because it isn't an MD5 under KMS.
		SendContentMd5: true,
		// Without TLS, the client would sign the body in chunks, which not all services can read.
		DisableContentSha256: true,
	})
	return explain(err)
}

func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	content, _, _, err := b.client.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	return content, explain(err)
}

func (b *bucket) Stat(ctx context.Context, name string) (place.File, error) {
	object, err := b.client.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
	return place.File{Name: name, Size: object.Size, Stored: object.LastModified}, explain(err)
}

func (b *bucket) List(ctx context.Context, folder string, visit func(place.File)) error {
	below := minio.ListObjectsOptions{Prefix: b.prefixOf(folder), Recursive: true}
	for object := range b.client.ListObjectsIter(ctx, b.name, below) {
		if object.Err != nil {
			return explain(object.Err)
		}
		visit(place.File{Name: strings.TrimPrefix(object.Key, b.prefix), Size: object.Size, Stored: object.LastModified})
	}
	return context.Cause(ctx) // a canceled listing ends without an error
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	return explain(b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{}))
}

// AbortUploads only looks at the first page of uploads. Later calls get to the others.
func (b *bucket) AbortUploads(ctx context.Context, folder string, before time.Time) error {
	page, err := b.client.ListMultipartUploads(ctx, b.name, b.prefixOf(folder), "", "", "", 1000)
	if minio.ToErrorResponse(err).Code == minio.NoSuchUpload { // how some servers say that there are none
		return nil
	}
	if err != nil {
		return explain(err)
	}
	for _, upload := range page.Uploads {
		if !upload.Initiated.Before(before) {
			continue
		}
		if err := b.client.AbortMultipartUpload(ctx, b.name, upload.Key, upload.UploadID); err != nil {
			return explain(err)
		}
	}
	return nil
}

func (b *bucket) prefixOf(folder string) string {
	if folder == "" {
		return b.prefix
	}
	return b.prefix + folder + "/"
}

// explain adds the remedy to an error. It leaves out the server's own message, which may quote a key.
func explain(err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("%w; check the network and AWS_ENDPOINT_URL", failed.Err)
	}
	response, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		return err
	}
	remedy := ""
	switch {
	case response.Code == minio.NoSuchKey:
		return fs.ErrNotExist
	case response.Code == minio.NoSuchBucket:
		remedy = "; create the bucket, or correct its name"
	case response.Code == "RequestTimeTooSkewed":
		remedy = "; correct this machine's clock"
	case response.Code == minio.AuthorizationHeaderMalformed, response.StatusCode == http.StatusMovedPermanently:
		remedy = "; set AWS_REGION to the bucket's region"
	case response.StatusCode == http.StatusForbidden, response.StatusCode == http.StatusUnauthorized:
		remedy = "; check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and their permissions"
	}
	// Without a code from the server, the library uses the whole status line.
	code := strings.TrimPrefix(response.Code, fmt.Sprint(response.StatusCode, " "))
	return fmt.Errorf("S3 responds with %d (%s)%s", response.StatusCode, code, remedy)
}
