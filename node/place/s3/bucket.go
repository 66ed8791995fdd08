package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/oncelog/oncelog/node/internal/resume"
	"github.com/oncelog/oncelog/node/place"
)

// bucket implements [place.Place].
type bucket struct {
	client       *minio.Core
	name, prefix string
	keys         keyChain
}

func (b *bucket) String() string { return strings.TrimSuffix(Scheme+b.name+"/"+b.prefix, "/") }

func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	return b.GetFrom(ctx, name, 0)
}

// GetFrom implements [resume.Getter].
func (b *bucket) GetFrom(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	var o minio.GetObjectOptions
	if offset > 0 {
		o.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	body, _, header, err := b.client.GetObject(ctx, b.name, b.prefix+name, o)
	if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return http.NoBody, nil // the connection broke after the last byte
	}
	if err != nil {
		return nil, b.explain(err)
	}
	content := download{body}
	if header.Get("Content-Range") != "" {
		return content, nil
	}
	// A proxy may ignore the range, and send the whole file.
	if err := resume.Skip(ctx, content, offset); err != nil {
		return nil, errors.Join(err, content.Close())
	}
	return content, nil
}

// download is the body of a response.
type download struct{ io.ReadCloser }

func (d download) Read(p []byte) (int, error) {
	n, err := d.ReadCloser.Read(p)
	if err == nil || errors.Is(err, io.EOF) {
		return n, err
	}
	return n, resume.Outage(fmt.Errorf("the download was interrupted: %w", err))
}

func (b *bucket) Stat(ctx context.Context, name string) (place.File, error) {
	object, err := b.client.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
	// A response to HEAD has no body, so only a GET tells a wrong key from a wrong clock, or a missing file
	// from a missing bucket.
	if status := minio.ToErrorResponse(err).StatusCode; status >= http.StatusBadRequest && status <= http.StatusNotFound {
		var body io.ReadCloser
		body, object, _, err = b.client.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
		if err == nil {
			_ = body.Close()
		}
	}
	return place.File{Name: name, Size: object.Size, Stored: object.LastModified}, b.explain(err)
}

func (b *bucket) List(ctx context.Context, folder string, visit func(place.File)) error {
	below := minio.ListObjectsOptions{Prefix: b.prefixOf(folder), Recursive: true}
	for object := range b.client.ListObjectsIter(ctx, b.name, below) {
		// With the bucket's name in the endpoint, the service takes a listing for the request of a file.
		if minio.ToErrorResponse(object.Err).Code == minio.NoSuchKey {
			return responseError{status: http.StatusNotFound, code: minio.NoSuchKey, remedy: checkEndpoint}
		}
		if object.Err != nil {
			return b.explain(object.Err)
		}
		visit(place.File{Name: strings.TrimPrefix(object.Key, b.prefix), Size: object.Size, Stored: object.LastModified})
	}
	return context.Cause(ctx) // a canceled listing ends without an error
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	return b.explain(b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{}))
}

// AbortUploads only looks at the first page of uploads. Later calls get to the others.
func (b *bucket) AbortUploads(ctx context.Context, folder string, before time.Time) error {
	page, err := b.client.ListMultipartUploads(ctx, b.name, b.prefixOf(folder), "", "", "", 1000)
	if minio.ToErrorResponse(err).Code == minio.NoSuchUpload { // how some servers say that there are none
		return nil
	}
	if err != nil {
		return b.explain(err)
	}
	for _, upload := range page.Uploads {
		if !upload.Initiated.Before(before) {
			continue
		}
		if err := b.client.AbortMultipartUpload(ctx, b.name, upload.Key, upload.UploadID); err != nil {
			return b.explain(err)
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
