package s3

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/s3test"
	"github.com/oncelog/oncelog/node/place"
)

func startBucket(t *testing.T) (*s3test.Server, *bucket) {
	server := s3test.Start(t)
	server.Setenv(t)
	return server, openBucket(t)
}

func openBucket(t testing.TB) *bucket {
	p, err := Open(s3test.Location+"/", Options{})
	require.NoError(t, err)
	require.Equal(t, s3test.Location, p.String())
	return p.(*bucket)
}

func TestABucketAndADirectoryBehaveAlike(t *testing.T) {
	_, b := startBucket(t)
	requirePlace(t, b)
	requirePlace(t, place.Directory(t.TempDir()))
}

func requirePlace(t *testing.T, p place.Place) {
	ctx := t.Context()
	list := func(folder string) (names []string) {
		require.NoError(t, p.List(ctx, folder, func(f place.File) { names = append(names, f.Name) }))
		return names
	}
	require.Empty(t, list("a"))
	require.NoError(t, p.AbortUploads(ctx, "a", time.Now()))
	for name, size := range map[string]int64{"a/b/empty": 0, "a/small": 5, "ab/parts": partBytes + 5} {
		content := bytes.Repeat([]byte("abc"), int(size))[:size]
		require.NoError(t, p.Put(ctx, name, bytes.NewBuffer(content), size))
		require.Error(t, p.Put(ctx, name+"-cut-off", bytes.NewBuffer(content), size+1))
		f, err := p.Stat(ctx, name)
		require.NoError(t, err)
		require.Equal(t, size, f.Size)
		require.WithinDuration(t, time.Now(), f.Stored, time.Hour)
		r, err := p.Get(ctx, name)
		require.NoError(t, err)
		got, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, r.Close())
		require.True(t, bytes.Equal(content, got))
	}
	require.ElementsMatch(t, []string{"a/b/empty", "a/small"}, list("a"))
	require.Len(t, list(""), 3)
	require.NoError(t, p.Delete(ctx, "a/small"))
	require.NoError(t, p.Delete(ctx, "a/small"))
	_, err := p.Stat(ctx, "a/small")
	require.ErrorIs(t, err, fs.ErrNotExist)
	_, err = p.Get(ctx, "a/small")
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestOnlyAbandonedUploadsInTheFolderAreAborted(t *testing.T) {
	_, b := startBucket(t)
	dir := t.TempDir()
	for _, folder := range []string{"ours", "theirs"} {
		_, err := b.client.NewMultipartUpload(t.Context(), b.name, b.prefix+folder+"/file", minio.PutObjectOptions{})
		require.NoError(t, err)
		require.NoError(t, os.Mkdir(filepath.Join(dir, folder), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, folder, "file.upload"), nil, 0o600))
	}
	for i, before := range []time.Time{time.Now().Add(-time.Hour), time.Now().Add(time.Hour)} {
		require.NoError(t, b.AbortUploads(t.Context(), "ours", before))
		page, err := b.client.ListMultipartUploads(t.Context(), b.name, "", "", "", "", 10)
		require.NoError(t, err)
		require.Len(t, page.Uploads, 2-i)

		require.NoError(t, place.Directory(dir).AbortUploads(t.Context(), "ours", before))
		left, err := filepath.Glob(filepath.Join(dir, "*", "*"))
		require.NoError(t, err)
		require.Len(t, left, 2-i)
	}
}

func TestAMissingPlaceIsNotAnEmptyOne(t *testing.T) {
	_, b := startBucket(t)
	b.name = "missing"
	dir := filepath.Join(t.TempDir(), "missing")
	for _, p := range []place.Place{b, place.Directory(dir)} {
		require.ErrorContains(t, p.List(t.Context(), "a", func(place.File) {}), "create")
		require.ErrorContains(t, p.Put(t.Context(), "a/b", strings.NewReader(""), 0), "create")
	}
	require.NoDirExists(t, dir)
}

func TestErrorsNameTheRemedyButNoKey(t *testing.T) {
	server, b := startBucket(t)
	server.Break(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		_, _ = fmt.Fprintf(w, "<Error><Code>AccessDenied</Code><Message>%s</Message></Error>", r.Header.Get("Authorization"))
	})
	require.EqualError(t, b.Put(t.Context(), "a", strings.NewReader(""), 0),
		"S3 responds with 403 (AccessDenied); check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and their permissions")

	for _, location := range []string{"s3://", "s3://id:secret@bucket", "s3://bucket?key=secret", "s3://host:9000/bucket"} {
		_, err := Open(location, Options{})
		require.ErrorContains(t, err, "AWS_")
		require.NotContains(t, err.Error(), "secret")
	}
	for _, endpoint := range []string{"127.0.0.1:9000", "https://id:secret@127.0.0.1", "https://127.0.0.1/bucket"} {
		t.Setenv("AWS_ENDPOINT_URL", endpoint)
		_, err := Open(s3test.Location, Options{})
		require.ErrorContains(t, err, "AWS_ENDPOINT_URL")
		require.NotContains(t, err.Error(), "secret")
	}
}
