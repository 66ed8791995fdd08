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
// AWS_ENDPOINT_URL another service than Amazon's. AWS_CA_BUNDLE or SSL_CERT_FILE names a private certificate
// authority. Without these variables, the profile's endpoint_url and ca_bundle apply. If that endpoint_url is
// invalid, Open succeeds, and each call of the place fails.
func Open(location string, o Options) (place.Place, error) {
	name, prefix, err := parseLocation(location)
	if err != nil {
		return nil, err
	}
	b := &bucket{name: name, prefix: prefix}
	if o.UseRole {
		b.keys.role = &credentials.IAM{}
	}
	err = b.connect()
	// The profile is shared with other programs, so its endpoint must not keep a node from starting. Ignoring the
	// endpoint would send the backups to Amazon instead.
	if err != nil && endpointVariable() == "" {
		return unusable{b.String(), err}, nil
	}
	if err != nil {
		return nil, err
	}
	return b, nil
}

// connect creates the client. It sends no request.
func (b *bucket) connect() error {
	settings, _ := readProfile() // a broken profile is reported if the keys must come from it
	endpoint, region, err := chooseEndpoint(settings)
	if err != nil {
		return err
	}
	transport, err := newTransport(cmp.Or(os.Getenv("AWS_CA_BUNDLE"), settings.caBundle))
	if err != nil {
		return err
	}
	b.client, err = minio.NewCore(endpoint.Host, &minio.Options{
		Creds: credentials.New(&b.keys), Secure: endpoint.Scheme == "https", Region: region, Transport: transport,
		// More attempts would only delay the report of a failure. The next round tries again.
		MaxRetries: 4,
	})
	if err != nil {
		return fmt.Errorf("the S3 endpoint in AWS_ENDPOINT_URL or in the profile's endpoint_url: %w", err)
	}
	// By default, the library uses Amazon's dual-stack hosts, which bypass VPC endpoints.
	b.client.SetS3EnableDualstack(strings.Contains(endpoint.Host, ".dualstack.") ||
		strings.EqualFold(os.Getenv("AWS_USE_DUALSTACK_ENDPOINT"), "true"))
	return nil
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

func endpointVariable() string {
	return cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
}

func chooseEndpoint(p profile) (u *url.URL, region string, err error) {
	source := "AWS_ENDPOINT_URL"
	text := endpointVariable()
	region = cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	if text == "" && p.endpoint != "" {
		source = "the AWS profile's endpoint_url"
		text = p.endpoint
		// At Amazon, the library finds the bucket's region, which may differ from the profile's.
		region = cmp.Or(region, p.region)
	}
	u, err = url.Parse(cmp.Or(text, "https://s3.amazonaws.com"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.User != nil || strings.Trim(u.Path, "/") != "" {
		return nil, "", fmt.Errorf("%s must be like https://HOST or http://HOST:PORT, without a path or a key", source)
	}
	return u, region, nil
}
