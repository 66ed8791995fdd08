// Package s3 keeps backups in Amazon S3, or in a service with the same API, such as R2, B2 or MinIO. A program
// that embeds a node only links an S3 client if it imports this package.
package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/oncelog/oncelog/node/place"
)

// Scheme begins the location of a bucket.
const Scheme = "s3://"

// Options are the settings that don't come from the environment.
type Options struct {
	// UseRole lets the machine's or the pod's role provide the keys, if there are no others. That takes
	// requests to the cloud's metadata service.
	UseRole bool
}

// Open returns the place at a location such as s3://bucket/prefix. It sends no request.
//
// The keys come from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, or else from
// AWS_PROFILE in ~/.aws/credentials or AWS_SHARED_CREDENTIALS_FILE. AWS_REGION sets the region, and
// AWS_ENDPOINT_URL another service than Amazon's. SSL_CERT_FILE names a private certificate authority.
func Open(location string, o Options) (place.Place, error) {
	name, prefix, err := parseLocation(location)
	if err != nil {
		return nil, err
	}
	endpoint, err := readEndpoint()
	if err != nil {
		return nil, err
	}
	providers := []credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}
	if o.UseRole {
		providers = append(providers, &credentials.IAM{})
	}
	client, err := minio.NewCore(endpoint.Host, &minio.Options{
		Creds:  credentials.NewChainCredentials(providers),
		Secure: endpoint.Scheme == "https",
		Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		// More attempts would only delay the report of a failure. The next round tries again.
		MaxRetries: 4,
	})
	if err != nil {
		return nil, fmt.Errorf("the S3 endpoint: %w", err)
	}
	return &bucket{client: client, name: name, prefix: prefix}, nil
}

// parseLocation returns a prefix that is "" or ends with a slash. Its errors don't quote the location, in
// which someone may have put a key.
func parseLocation(location string) (bucket, prefix string, err error) {
	rest, hasScheme := strings.CutPrefix(location, Scheme)
	if !hasScheme || strings.ContainsAny(rest, "@?") {
		return "", "", errors.New("must be s3://BUCKET or s3://BUCKET/PREFIX; keys and options belong in AWS_* variables")
	}
	bucket, path, _ := strings.Cut(rest, "/")
	if s3utils.CheckValidBucketName(bucket) != nil || strings.Contains(bucket, ":") {
		return "", "", errors.New("s3:// must be followed by a bucket's name; a host belongs in AWS_ENDPOINT_URL")
	}
	path = strings.Trim(path, "/")
	if path == "" {
		return bucket, "", nil
	}
	return bucket, path + "/", nil
}

func readEndpoint() (*url.URL, error) {
	text := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com")
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.User != nil || strings.Trim(u.Path, "/") != "" {
		return nil, errors.New("AWS_ENDPOINT_URL must be like https://HOST or http://HOST:PORT, without a path or a key")
	}
	return u, nil
}
