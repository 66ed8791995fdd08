package settings

import (
	"errors"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/node/place/s3"
)

// RoleVar declares --aws-role.
func RoleVar(flags *pflag.FlagSet, o *s3.Options) {
	flags.BoolVar(&o.UseRole, "aws-role", false, "get the keys for S3 from the machine's or the pod's role")
}

// IsRemote reports whether a location is a URL, or begins with one of rclone's remotes.
func IsRemote(location string) bool {
	first, _, _ := strings.Cut(location, "/")
	return strings.Contains(first, ":")
}

// OpenPlace returns the bucket or the directory at a location, without touching it.
func OpenPlace(location string, o s3.Options) (place.Place, error) {
	if strings.HasPrefix(location, s3.Scheme) {
		return s3.Open(location, o)
	}
	if IsRemote(location) {
		return nil, errors.New("must be s3://BUCKET/PREFIX or a directory; " +
			"for another service with the API of S3, also set AWS_ENDPOINT_URL")
	}
	dir, err := filepath.Abs(location)
	return place.Directory(dir), err
}
