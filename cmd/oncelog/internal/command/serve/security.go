package serve

import (
	"os"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/node/security"
)

// securityOptions are the flags of serve for the secret and TLS.
type securityOptions struct {
	security.Config
	apiTLS string
}

func (o *securityOptions) declare(flags *pflag.FlagSet) {
	flags.StringVar(&o.SecretFile, cli.SecretFlag, "",
		"file with the cluster's secret, the same on all nodes (see \"oncelog secret\")")
	flags.BoolVar(&o.Insecure, "insecure", false, "without a secret, allow addresses that other machines can reach; "+
		"with a secret, also accept nodes and clients without it")
	flags.StringVar(&o.APICertFile, "api-cert-file", "",
		"PEM file with the certificate for the API (default a certificate that the node generates)")
	flags.StringVar(&o.APIKeyFile, "api-key-file", "", "PEM file with the certificate's private key")
	flagtype.ChoiceVar(flags, &o.apiTLS, "api-tls",
		"HTTPS for the API of a cluster with a secret; use off if a proxy handles HTTPS", "on", "off")
}

// scheme returns the scheme of the API's URL.
func (o *securityOptions) scheme() string {
	if o.HasSecret() && !o.PlainAPI {
		return "https"
	}
	return "http"
}

// complete checks the flags. Without a secret, it also checks that other machines can't reach any
// address.
func (o *securityOptions) complete(flags *pflag.FlagSet, addrs ...string) error {
	o.PlainAPI = o.apiTLS == "off"
	if text := os.Getenv(cli.SecretVariable); text != "" && o.SecretFile == "" && !settings.IsTemporary(flags) {
		var err error
		if o.Secrets, err = security.Parse(cli.SecretVariable, text); err != nil {
			return cli.UsageError{Err: err}
		}
	}
	switch {
	case (o.APICertFile == "") != (o.APIKeyFile == ""):
		return cli.Usagef("--api-cert-file and --api-key-file: one needs the other")
	case o.APICertFile != "" && !o.HasSecret():
		return cli.Usagef("--api-cert-file needs --%s: without a secret the API has no HTTPS", cli.SecretFlag)
	case o.APICertFile != "" && o.PlainAPI:
		return cli.Usagef("--api-cert-file with --api-tls off: leave one of them out")
	}
	for _, name := range addrs {
		if err := o.CheckAddr(settings.PlaceOf(flags, name), flags.Lookup(name).Value.String()); err != nil {
			return cli.UsageError{Err: err}
		}
	}
	return nil
}
