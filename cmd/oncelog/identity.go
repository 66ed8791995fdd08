package main

import (
	"cmp"
	"crypto/x509"
	"os"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/textfile"
	"github.com/oncelog/oncelog/loadgen"
	"github.com/oncelog/oncelog/node/security"
)

// The environment variables that tell client commands how to verify a cluster and authenticate to
// it.
const (
	secretFileVariable = envPrefix + "CLUSTER_SECRET_FILE"
	caFileVariable     = envPrefix + "CA_FILE"
	tokenFileVariable  = envPrefix + "TOKEN_FILE"
	tokenVariable      = envPrefix + "TOKEN"
	// secretVariable has the contents of the secret's file, for platforms that only support variables.
	secretVariable = envPrefix + "CLUSTER_SECRET"
)

// secretFlag gives a node the file with the cluster's secret.
const secretFlag = "cluster-secret-file"

// identity has the credentials that a client command sends to the nodes, and the certificate that
// it expects of them. Both can come from the cluster's secret.
type identity struct {
	caFile, tokenFile string
	// secretFile takes precedence over the variable. Client commands have no flag for it.
	secretFile string
}

func (i *identity) declare(flags *pflag.FlagSet) {
	flags.StringVar(&i.caFile, "ca-file", "", `file with the cluster's certificate, which "oncelog secret ca" prints `+
		"(default $"+caFileVariable+", or from the secret in $"+secretFileVariable+")")
	flags.StringVar(&i.tokenFile, "token-file", "",
		"file with the API token (default $"+tokenFileVariable+", $"+tokenVariable+", or from the secret)")
}

// hasAuthority reports whether the nodes are expected to use HTTPS.
func (i *identity) hasAuthority() bool {
	secret := cmp.Or(i.secretFile, os.Getenv(secretFileVariable), os.Getenv(secretVariable))
	return cmp.Or(i.caFile, os.Getenv(caFileVariable), secret) != ""
}

// hasToken reports whether the command sends a token.
func (i *identity) hasToken() bool {
	secret := cmp.Or(i.secretFile, os.Getenv(secretFileVariable), os.Getenv(secretVariable))
	return cmp.Or(i.tokenFile, os.Getenv(tokenFileVariable), os.Getenv(tokenVariable), secret) != ""
}

// options returns the options for a client.
func (i *identity) options() (options []client.Option, err error) {
	secrets, err := i.secrets()
	if err != nil {
		return nil, err
	}
	authority, err := i.authority(secrets)
	if err != nil {
		return nil, err
	}
	token := os.Getenv(tokenVariable)
	if len(secrets) > 0 {
		token = cmp.Or(token, secrets[0].RootToken())
	}
	if file := cmp.Or(i.tokenFile, os.Getenv(tokenFileVariable)); file != "" {
		if security.IsCredential(file) {
			return nil, usage("--token-file: needs the name of a file; a token itself belongs in %s", tokenVariable)
		}
		if token, err = textfile.ReadToken(file); err != nil {
			return nil, usage("--token-file: %w", err)
		}
		// The secret must never travel to a node, least of all to one that only poses as a node.
		if _, err := security.Parse(file, token); err == nil {
			return nil, usage(`--token-file: %s is the cluster's secret, not a token; name it in %s`,
				file, secretFileVariable)
		}
	}
	if authority != nil {
		options = append(options, client.WithAuthority(authority))
	}
	return append(options, client.WithToken(token)), nil
}

// authority returns the certificate that identifies the nodes, or nil to trust the same authorities
// as the system.
func (i *identity) authority(secrets security.Secrets) ([]byte, error) {
	file := cmp.Or(i.caFile, os.Getenv(caFileVariable))
	if file == "" {
		return secrets.APIAuthorities(), nil
	}
	authority, err := textfile.Read(file)
	if err != nil {
		return nil, usage("--ca-file: %w", err)
	}
	if !x509.NewCertPool().AppendCertsFromPEM(authority) {
		return nil, usage(`--ca-file: %s has no certificate in PEM; "oncelog secret ca" prints the right one`, file)
	}
	return authority, nil
}

// secrets returns the cluster's secrets, if the command knows them.
func (i *identity) secrets() (security.Secrets, error) {
	if file := cmp.Or(i.secretFile, os.Getenv(secretFileVariable)); file != "" {
		return security.Read(file)
	}
	if text := os.Getenv(secretVariable); text != "" {
		return security.Parse(secretVariable, text)
	}
	return nil, nil
}

// connect returns clients for a load or a verification. The caller closes them.
func connect(t targets, concurrency int) (*loadgen.Targets, error) {
	identity, err := t.options()
	if err != nil {
		return nil, err
	}
	log, err := loadgen.Connect(t.urls(), concurrency, identity...)
	if err != nil {
		return nil, t.bad(err)
	}
	return log, nil
}
