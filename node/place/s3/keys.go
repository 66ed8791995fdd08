package s3

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/oncelog/oncelog/node/internal/resume"
)

// keysError says why there are no keys. It wraps nothing, so that a missing file with keys can't pass for a
// missing backup.
type keysError string

func (e keysError) Error() string { return "there are no keys for S3: " + string(e) }

// keyChain takes the keys from the environment, the profile or the role. Unlike the library's chain, it reports
// why they have failed, and only sends unsigned requests if none of them is set up.
type keyChain struct {
	environment credentials.EnvAWS
	file        credentials.FileAWSCredentials
	// role is nil without [Options.UseRole].
	role credentials.Provider
	// current has provided the last keys. The library's lock guards it.
	current     credentials.Provider
	isAnonymous atomic.Bool
}

func (c *keyChain) IsExpired() bool { return c.current == nil || c.current.IsExpired() }

func (c *keyChain) Retrieve() (credentials.Value, error) { return c.RetrieveWithCredContext(nil) }

func (c *keyChain) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	keys, err := c.find(cc)
	c.isAnonymous.Store(keys.AccessKeyID == "")
	if err != nil && c.current != nil { // what has worked before may work again
		return keys, resume.Outage(err)
	}
	return keys, err
}

func (c *keyChain) find(cc *credentials.CredContext) (credentials.Value, error) {
	keys, _ := c.environment.RetrieveWithCredContext(cc) // never fails
	if (keys.AccessKeyID == "") != (keys.SecretAccessKey == "") {
		return credentials.Value{}, keysError("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	if keys.AccessKeyID != "" {
		c.current = &c.environment
		return keys, nil
	}
	var problems []string
	keys, err := c.fromProfile(cc)
	if err != nil {
		problems = append(problems, err.Error())
	}
	if keys.AccessKeyID != "" {
		c.current = &c.file
		return keys, nil
	}
	if c.role != nil {
		if keys, err = c.role.RetrieveWithCredContext(cc); err == nil {
			c.current = c.role
			return keys, nil
		}
		problems = append(problems, fmt.Sprintf("aws-role: %v; check that this machine or pod has a role", err))
	}
	if len(problems) > 0 {
		return credentials.Value{}, keysError(strings.Join(problems, "; "))
	}
	return credentials.Value{SignerType: credentials.SignatureAnonymous}, nil
}

// fromProfile returns neither keys nor an error if nobody has chosen a profile, and the default one has no keys.
func (c *keyChain) fromProfile(cc *credentials.CredContext) (keys credentials.Value, err error) {
	p, err := readProfile()
	if err != nil {
		return keys, err
	}
	if p.exists {
		keys, err = c.file.RetrieveWithCredContext(cc)
	}
	if err == nil && keys.AccessKeyID == "" && os.Getenv("AWS_PROFILE") != "" {
		err = errors.New("it has no keys in a file that this user can read; check AWS_PROFILE and ~/.aws/credentials")
	}
	if err != nil {
		return keys, fmt.Errorf("the AWS profile %q: %w", p.name, err)
	}
	return keys, nil
}
