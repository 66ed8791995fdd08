package s3

import (
	"context"
	"io"
	"time"

	"github.com/oncelog/oncelog/node/place"
)

// unusable is a bucket without a valid endpoint. Each call fails, so the node reports a problem of its backups.
type unusable struct {
	location string
	err      error
}

func (u unusable) String() string                                        { return u.location }
func (u unusable) Put(context.Context, string, io.Reader, int64) error   { return u.err }
func (u unusable) Get(context.Context, string) (io.ReadCloser, error)    { return nil, u.err }
func (u unusable) Stat(context.Context, string) (place.File, error)      { return place.File{}, u.err }
func (u unusable) List(context.Context, string, func(place.File)) error  { return u.err }
func (u unusable) Delete(context.Context, string) error                  { return u.err }
func (u unusable) AbortUploads(context.Context, string, time.Time) error { return u.err }
