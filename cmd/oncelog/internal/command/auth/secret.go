package auth

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/internal/textfile"
	"github.com/oncelog/oncelog/node/security"
)

const (
	secretFile = "cluster.secret"
	// maxSecretBytes leaves plenty of room for comments.
	maxSecretBytes = 1 << 20
)

// NewSecretCommand returns the command "oncelog secret".
func NewSecretCommand(c *console.Console) *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:   "secret",
		Short: "Create, change and use the secret of a cluster",
		Long: `Create, change and use the secret that protects a cluster.

The secret is a file that must be the same on all nodes. Nodes with a secret
encrypt their traffic and reject nodes that don't have it. Anyone who has the
file has full access to the cluster.`,
		Example: `  oncelog secret new cluster.secret
  oncelog serve --cluster-secret-file cluster.secret
  ONCELOG_CLUSTER_SECRET_FILE=cluster.secret oncelog status`,
	}, newSecretNew(c), newSecretNext(c), newSecretCA(c), newSecretToken(c))
}

// secretFileOf returns the file from the arguments, the variable or the default.
func secretFileOf(args []string) string {
	if len(args) > 0 {
		return args[0]
	}
	return cmp.Or(os.Getenv(cli.SecretFileVariable), secretFile)
}

// secretsOf returns the secrets in that file. Without an argument, it prefers the secrets that
// client commands use.
func secretsOf(c *console.Console, args []string) (security.Secrets, error) {
	if len(args) > 0 && args[0] == "-" {
		text, err := textfile.ReadAll(c.In, maxSecretBytes)
		if err != nil {
			return nil, err
		}
		return security.Parse("standard input", string(text))
	}
	if len(args) == 0 {
		if secrets, err := new(cli.Identity).Secrets(); err != nil || len(secrets) > 0 {
			return secrets, err
		}
	}
	file := secretFileOf(args)
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) && !security.IsCredential(file) {
		return nil, fmt.Errorf("there is no file %s: give the file with the cluster's secret as an argument, or in %s",
			file, cli.SecretFileVariable)
	}
	return security.Read(file)
}

// outVar declares the flag for the file that receives a token.
func outVar(flags *pflag.FlagSet, path *string) {
	flags.StringVar(path, "out", "", "write the token to this new file, readable only by you, instead of printing it")
}

// saveToken writes a token to a new file that nobody else can read, and never overwrites a file. It
// creates the file before it calls token: a token whose text is lost would be useless.
func saveToken(path string, token func() (string, error)) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return cli.Usagef("--out %s: exists, and is not overwritten; remove it or choose another name", path)
	}
	if err != nil {
		return cli.Usagef("--out: %w", err)
	}
	text, err := token()
	if err == nil {
		_, err = f.WriteString(text + "\n")
	}
	err = errors.Join(err, f.Close())
	if err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

func newSecretNew(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "new [FILE]",
		Short: "Create a secret",
		Long: `Create a secret in a new file.

By default, FILE is $` + cli.SecretFileVariable + ` or cluster.secret. An
existing file is never overwritten. With -, the command prints the secret.`,
		Args: cli.MaxArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			file := secretFileOf(args)
			if file == "-" {
				c.Print("%s", security.New().Text())
				return nil
			}
			s, err := security.Create(file)
			if err != nil {
				return err
			}
			c.Say("%s has a new secret, %s: copy it to each node, and start them with --%s %s",
				file, s.ID(), cli.SecretFlag, file)
			return nil
		},
	}
}

func newSecretNext(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "next [FILE]",
		Short: "Take the next of three steps to change the secret",
		Long: `Take the next of three steps to change the secret of a running cluster.

After the first step, the nodes also accept the new secret. After the second,
they use it. After the third, they reject the old secret.

After each step, copy the file to all nodes, which read it within 5 seconds.
Take the next step when "oncelog status" shows the same secrets for all nodes.`,
		Args: cli.MaxArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			file := secretFileOf(args)
			if file == "-" {
				return cli.Usagef("secret next changes a file in place: give its name instead of -")
			}
			secrets, err := security.Next(file)
			if err != nil {
				return err
			}
			ids := secrets.IDs()
			if len(ids) == 1 {
				c.Say("%s has only the new secret, %s: copy it to each node to complete the change", file, ids[0])
				return nil
			}
			c.Say("%s uses %s and accepts %s too: copy it to each node; "+
				`when "oncelog status" shows "%s" for all of them, run this again`,
				file, ids[0], ids[1], strings.Join(ids, " "))
			return nil
		},
	}
}

func newSecretCA(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "ca [FILE]",
		Short: "Print the cluster's certificate, which clients need",
		Long: `Print the cluster's certificate, which clients need to verify the nodes.

The certificate is public. Use it only for clients of this cluster, such as curl
with --cacert. Don't import it into a browser or operating system: anyone who
has the secret could then impersonate any website.`,
		Example: `  oncelog secret ca cluster.secret >ca.crt`,
		Args:    cli.MaxArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			secrets, err := secretsOf(c, args)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(c.Out, "%s", secrets.APIAuthorities())
			return err
		},
	}
}

func newSecretToken(c *console.Console) *cobra.Command {
	var out string
	cmd := &cobra.Command{
		Use:   "token [FILE]",
		Short: "Print the root token, which has full access to the API",
		Long: `Print the root token, which has full access to the API.

Use it for programs that can't read the secret, such as curl. The token is
derived from the secret, and isn't stored anywhere.`,
		Example: `  oncelog secret token cluster.secret --out root.token
  curl --cacert ca.crt -H "Authorization: Bearer $(cat root.token)" https://10.0.0.1:8080/stats`,
		Args: cli.MaxArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			secrets, err := secretsOf(c, args)
			if err != nil {
				return err
			}
			if out != "" && out != "-" {
				return saveToken(out, func() (string, error) { return secrets[0].RootToken(), nil })
			}
			c.Print("%s", secrets[0].RootToken())
			return nil
		},
	}
	outVar(cmd.Flags(), &out)
	return cmd
}
