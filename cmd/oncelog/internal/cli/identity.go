package cli

import (
	"cmp"
	"crypto/x509"
	"errors"
	"net/http"
	"os"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/textfile"
	"github.com/oncelog/oncelog/node/security"
)

// The environment variables that tell client commands how to verify a cluster and authenticate to
// it.
const (
	SecretFileVariable = EnvPrefix + "CLUSTER_SECRET_FILE"
	CAFileVariable     = EnvPrefix + "CA_FILE"
	TokenFileVariable  = EnvPrefix + "TOKEN_FILE"
	TokenVariable      = EnvPrefix + "TOKEN"
	// SecretVariable has the contents of the secret's file, for platforms that only support variables.
	SecretVariable = EnvPrefix + "CLUSTER_SECRET"
)

// SecretFlag gives a node the file with the cluster's secret.
const SecretFlag = "cluster-secret-file"

// Identity has the credentials that a client command sends to the nodes, and the certificate that
// it expects of them. Both can come from the cluster's secret.
type Identity struct {
	CAFile, TokenFile string
	// SecretFile takes precedence over the variable. Client commands have no flag for it.
	SecretFile string
}

// Declare declares --ca-file and --token-file.
func (i *Identity) Declare(flags *pflag.FlagSet) {
	flags.StringVar(&i.CAFile, "ca-file", "", `file with the cluster's certificate, which "oncelog secret ca" prints `+
		"(default $"+CAFileVariable+", or from the secret in $"+SecretFileVariable+")")
	flags.StringVar(&i.TokenFile, "token-file", "",
		"file with the API token (default $"+TokenFileVariable+", $"+TokenVariable+", or from the secret)")
}

// HasAuthority reports whether the nodes are expected to use HTTPS.
func (i *Identity) HasAuthority() bool {
	secret := cmp.Or(i.SecretFile, os.Getenv(SecretFileVariable), os.Getenv(SecretVariable))
	return cmp.Or(i.CAFile, os.Getenv(CAFileVariable), secret) != ""
}

// ClientOptions returns the options for a client. The client follows changes of the identity's files, so that a command
// can keep running while its token or the cluster's secret is replaced.
func (i *Identity) ClientOptions() ([]client.Option, error) { return i.clientOptions(unwrapped) }

// clientOptions also wraps the client's transport, because a client only takes one [client.WithTransport].
func (i *Identity) clientOptions(wrap func(transport) transport) (options []client.Option, err error) {
	files, err := NewReloader(i.credentials,
		cmp.Or(i.SecretFile, os.Getenv(SecretFileVariable)),
		cmp.Or(i.CAFile, os.Getenv(CAFileVariable)),
		cmp.Or(i.TokenFile, os.Getenv(TokenFileVariable)))
	if err != nil {
		return nil, err
	}
	first := files.Current()
	if first.authority != nil {
		options = append(options, client.WithAuthority(first.authority))
	}
	adapt := func(t *http.Transport) http.RoundTripper {
		if !files.CanChange() {
			return wrap(t)
		}
		return wrap(&renewingTransport{files: files, credentials: first, transport: t})
	}
	return append(options, client.WithTransport(adapt), client.WithToken(first.token)), nil
}

// credentials are what the files and variables of an [Identity] contain at one moment.
type credentials struct {
	token string
	// authority is described at [Identity.Authority].
	authority []byte
}

func (i *Identity) credentials() (*credentials, error) {
	secrets, err := i.Secrets()
	if err != nil {
		return nil, err
	}
	authority, err := i.Authority(secrets)
	if err != nil {
		return nil, err
	}
	token := os.Getenv(TokenVariable)
	if len(secrets) > 0 {
		token = cmp.Or(token, secrets[0].RootToken())
	}
	if file := cmp.Or(i.TokenFile, os.Getenv(TokenFileVariable)); file != "" {
		if security.IsCredential(file) {
			return nil, Usagef("--token-file: needs the name of a file; a token itself belongs in %s", TokenVariable)
		}
		if token, err = textfile.ReadToken(file); err != nil {
			return nil, Usagef("--token-file: %w", err)
		}
		// The secret must never travel to a node, least of all to one that only poses as a node.
		if _, err := security.Parse(file, token); err == nil {
			return nil, Usagef(`--token-file: %s is the cluster's secret, not a token; name it in %s`,
				file, SecretFileVariable)
		}
	}
	return &credentials{token: token, authority: authority}, nil
}

// Authority returns the certificate that identifies the nodes, or nil to trust the same authorities
// as the system.
func (i *Identity) Authority(secrets security.Secrets) ([]byte, error) {
	file := cmp.Or(i.CAFile, os.Getenv(CAFileVariable))
	if file == "" {
		return secrets.APIAuthorities(), nil
	}
	authority, err := textfile.Read(file)
	if err != nil {
		return nil, Usagef("--ca-file: %w", err)
	}
	if !x509.NewCertPool().AppendCertsFromPEM(authority) {
		return nil, Usagef(`--ca-file: %s has no certificate in PEM; "oncelog secret ca" prints the right one`, file)
	}
	return authority, nil
}

// Secrets returns the cluster's secrets, if the command knows them.
func (i *Identity) Secrets() (security.Secrets, error) {
	if file := cmp.Or(i.SecretFile, os.Getenv(SecretFileVariable)); file != "" {
		return security.Read(file)
	}
	if text := os.Getenv(SecretVariable); text != "" {
		return security.Parse(SecretVariable, text)
	}
	return nil, nil
}

// IsOutOfTime reports whether err means that a node's certificate has expired or isn't valid yet,
// according to this machine's clock.
func IsOutOfTime(err error) bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	return ok && invalid.Reason == x509.Expired
}
