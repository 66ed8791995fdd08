package s3

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/oncelog/oncelog/node/internal/resume"
)

const (
	checkEndpoint = "check that AWS_ENDPOINT_URL has the scheme, host and port of the S3 API, without the bucket's name"
	renewSession  = "the session has expired; renew AWS_SESSION_TOKEN and its keys, or use aws-role or permanent keys"
	setRegion     = "set AWS_REGION to the bucket's region"
)

// remedies has the codes that have only one likely cause.
var remedies = map[string]string{
	minio.NoSuchBucket:                 "create the bucket, or correct its name or AWS_ENDPOINT_URL",
	minio.NoSuchUpload:                 "something has aborted the upload; check the bucket's lifecycle rules",
	minio.AuthorizationHeaderMalformed: setRegion,
	minio.InvalidRegion:                setRegion,
	"RequestTimeTooSkewed":             "correct this machine's clock",
	"ExpiredToken":                     renewSession,
	"TokenRefreshRequired":             renewSession,
	"InvalidToken":                     "check that AWS_SESSION_TOKEN belongs to the keys, and hasn't expired",
	"InvalidTokenId":                   "check that AWS_SESSION_TOKEN belongs to the keys, and hasn't expired",
	"InvalidAccessKeyId":               "check AWS_ACCESS_KEY_ID, and that AWS_ENDPOINT_URL is the service that issued it",
	"SignatureDoesNotMatch":            "check AWS_SECRET_ACCESS_KEY, and that no proxy changes the requests",
	"InvalidObjectState":               "the file is in cold storage; retrieve it, and remove the lifecycle rule that moved it there",
}

// explain adds the remedy to an error of the library, and marks an outage.
func (b *bucket) explain(err error) error {
	if err == nil || is[keysError](err) {
		return err
	}
	response, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		return explainConnection(err, b.client.EndpointURL().Host)
	}
	if response.Code == minio.NoSuchKey {
		return fs.ErrNotExist
	}
	// Without a code from the server, the library uses the whole status line.
	code := strings.TrimPrefix(response.Code, fmt.Sprint(response.StatusCode, " "))
	if isOutage(response) {
		return resume.Outage(responseError{status: response.StatusCode, code: code})
	}
	return responseError{status: response.StatusCode, code: code, remedy: b.remedyFor(response)}
}

func isOutage(r minio.ErrorResponse) bool {
	switch r.Code {
	case "RequestTimeout", "IncompleteBody", "InternalError", "SlowDown": // these may come with 400, or even 200
		return true
	}
	switch r.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	}
	return r.StatusCode >= http.StatusInternalServerError
}

func (b *bucket) remedyFor(r minio.ErrorResponse) string {
	isDenied := r.StatusCode == http.StatusForbidden || r.StatusCode == http.StatusUnauthorized
	switch {
	case remedies[r.Code] != "":
		return remedies[r.Code]
	case strings.HasPrefix(r.Code, "KMS."), strings.Contains(r.Message, "kms:"):
		return "check that the bucket's KMS key is enabled, and allow kms:GenerateDataKey and kms:Decrypt"
	case isDenied && b.keys.isAnonymous.Load():
		return "no keys were found; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, AWS_PROFILE, or aws-role"
	case isDenied:
		return "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and their permissions"
	case r.StatusCode == http.StatusMovedPermanently:
		return setRegion
	// Every S3 service sends a code. MinIO's console has one too, and points to the API port.
	case strings.HasPrefix(r.Code, fmt.Sprint(r.StatusCode)), strings.Contains(r.Message, "API port"):
		return checkEndpoint
	}
	return ""
}

func explainConnection(err error, host string) error {
	request, isRequest := errors.AsType[*url.Error](err)
	if isRequest {
		err = request.Err // the URL adds nothing but length
	}
	switch {
	case is[x509.UnknownAuthorityError](err):
		return fmt.Errorf("%s: %w; for a private authority, set AWS_CA_BUNDLE to a readable PEM file", host, err)
	case is[*tls.CertificateVerificationError](err):
		return fmt.Errorf("%s: %w; check the host in AWS_ENDPOINT_URL, and this machine's clock", host, err)
	case errors.Is(err, http.ErrSchemeMismatch), errors.Is(err, errWebPage):
		return fmt.Errorf("%s: %w; %s", host, err, checkEndpoint)
	case errors.Is(err, context.Canceled):
		return err
	case isRequest, is[net.Error](err), errors.Is(err, io.ErrUnexpectedEOF):
		return resume.Outage(fmt.Errorf("%w; check the network and AWS_ENDPOINT_URL", err))
	case is[*xml.SyntaxError](err), is[xml.UnmarshalError](err), errors.Is(err, io.EOF):
		return fmt.Errorf("%s doesn't respond like S3; %s", host, checkEndpoint)
	}
	return err
}

func is[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// responseError leaves out the server's own message, which may quote a key.
type responseError struct {
	status       int
	code, remedy string
}

func (e responseError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("S3 responds with %d (%s); %s", e.status, e.code, e.remedy), "; ")
}

func (e responseError) Is(target error) bool {
	return target == fs.ErrPermission && e.code == minio.AccessDenied
}
