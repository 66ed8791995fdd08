package auth

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
)

// NewTokenCommand returns the command "oncelog token".
func NewTokenCommand(c *console.Console) *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:   "token",
		Short: "Create and revoke tokens, which give programs access",
		Long: `Create and revoke tokens, which give programs access to a cluster with a secret.

A token defines what its owner can do, and with which topics. Changes take
effect immediately. If a node hasn't applied a change yet, the command names it.`,
		Example: `  oncelog token create shop --can publish --topic 'order*' --out shop.token
  oncelog token list
  oncelog token revoke 5f0c21aa`,
	}, newTokenCreate(c), newTokenList(c), newTokenRevoke(c))
}

func newTokenCreate(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var can, topics []string
	var s access.Settings
	var expires, out string
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a token",
		Long: `Create a token and print it. The token is only shown once, because the cluster
stores only its hash.

NAME tells people what the token is for. --topic accepts the names of topics,
and prefixes such as 'order*'. The rights admin and define always have all
topics.

The right define is for deployments. It can read all topics, create meters and
consumers, and set schemas, but it can't remove anything.`,
		Example: `  oncelog token create shop --can publish --topic 'order*' --out shop.token
  oncelog token create mailer --can consume --topic order
  oncelog token create reports --can read --expires 2035-06-30T00:00:00Z`,
		Args:    cli.MaxArgs(1),
		PreRunE: cli.RejectEmpty,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.Usagef("the token needs a name, such as that of the program that uses it")
			}
			if len(can) == 0 {
				return cli.Usagef("--can is required: %s", rightNames())
			}
			var err error
			if s.Expires, err = cli.ParseTime("expires", expires, true); err != nil {
				return err
			}
			s.Name = args[0]
			s.Topics = topics
			for _, right := range can {
				s.Can = append(s.Can, access.Right(right))
			}
			return createToken(cmd.Context(), c, q, s, out)
		},
	}
	q.Declare(cmd.Flags())
	flagtype.ListVar(cmd.Flags(), &can, "can", "what the token allows: "+rightNames())
	flagtype.ListVarP(cmd.Flags(), &topics, "topic", "t", "topics that the token can use (default all)")
	cmd.Flags().IntVar(&s.Rate, "rate", 0,
		"how many events the token can publish per second, through each node (default no limit)")
	cmd.Flags().StringVar(&expires, "expires", "",
		"when the token expires, such as 30d or 2035-06-30 (default in one year)")
	outVar(cmd.Flags(), &out)
	cli.CompleteTopics(cmd, &q.Targets)
	return cmd
}

// createToken creates a token, and prints it, or writes it to the file out if that isn't "".
func createToken(ctx context.Context, c *console.Console, q cli.ClientOptions, s access.Settings, out string) (err error) {
	if out == "-" {
		out = "" // standard output
	}
	var created wire.NewToken
	create := func() (string, error) {
		err := q.Run(ctx, func(ctx context.Context, log *client.Client) (err error) {
			created, err = log.CreateToken(ctx, s)
			return err
		})
		return created.Text, err
	}
	if out == "" {
		_, err = create()
	} else {
		err = saveToken(out, create)
	}
	if err != nil {
		return err
	}
	if err := showNewToken(c, q.Output, &created, out); err != nil {
		return err
	}
	// The token exists, so a script must not see a failure.
	_ = q.Run(ctx, func(ctx context.Context, log *client.Client) error {
		all, err := log.Tokens(ctx)
		warnOfNamesakes(c, all, s.Name, created.ID)
		return err
	})
	return nil
}

// warnOfNamesakes tells someone who has repeated the command that the earlier token stays valid.
func warnOfNamesakes(c *console.Console, all []access.Token, name, newID string) {
	others := slices.DeleteFunc(all, func(t access.Token) bool {
		return t.Name != name || t.ID == newID || !t.Expires.After(time.Now())
	})
	if len(others) > 0 {
		c.Say("warning: the name %q now has %s; once no program uses the oldest, run: oncelog token revoke %s",
			name, english.Count(len(others)+1, "valid token"), others[0].ID)
	}
}

func rightNames() string { return strings.Join(cli.NamesOf(access.Rights, rightName), ", ") }

func rightName(r access.Right) string { return string(r) }

// showNewToken prints a token, or the file that contains it if out isn't "".
func showNewToken(c *console.Console, output string, t *wire.NewToken, out string) error {
	switch {
	case output == cli.OutputJSON && out != "":
		return console.WriteJSON(c.Out, map[string]any{"id": t.ID, "file": out, "pending": t.Pending})
	case output == cli.OutputJSON:
		return console.WriteJSON(c.Out, t)
	case out != "":
		c.Say("%s has the token; to revoke it: oncelog token revoke %s", out, t.ID)
	default:
		c.Print("%s", t.Text)
		c.Say("this token is not shown again; to revoke it: oncelog token revoke %s", t.ID)
	}
	cli.SayPending(c, t.Pending, "do not know the token yet")
	return nil
}

func newTokenList(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	return q.Command(&cobra.Command{
		Use:   "list",
		Short: "List the tokens, without their secret text",
		Args:  cli.MaxArgs(0),
	}, func(ctx context.Context, log *client.Client, _ []string) error {
		tokens, err := log.Tokens(ctx)
		if err != nil {
			return err
		}
		if q.Output == cli.OutputJSON {
			return c.PrintJSON(wire.Encode(tokens))
		}
		t := c.NewTable("id", "name", "can", "topics", "events/s", "created", "expires")
		for _, token := range tokens {
			can := strings.Join(cli.NamesOf(token.Can, rightName), " ")
			rate, expires := "any", token.Expires.Format(time.DateOnly)
			if token.Rate > 0 {
				rate = fmt.Sprint(console.Number(token.Rate))
			}
			if !token.Expires.After(time.Now()) {
				expires += " (expired)"
			}
			created := token.Created.Format(time.DateOnly)
			t.AppendRow([]any{token.ID, token.Name, can, strings.Join(token.Topics, " "), rate, created, expires})
		}
		t.Render()
		return nil
	})
}

func newTokenRevoke(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	return q.Command(&cobra.Command{
		Use:   "revoke ID",
		Short: "Revoke a token, and end its requests in progress",
		Args:  cli.MaxArgs(1),
	}, func(ctx context.Context, log *client.Client, args []string) error {
		if len(args) == 0 {
			return cli.Usagef(`give the token's id: "oncelog token list" shows it`)
		}
		pending, err := log.RevokeToken(ctx, args[0])
		if err != nil {
			return err
		}
		if q.Output == cli.OutputJSON {
			return console.WriteJSON(c.Out, &wire.RevokedToken{ID: args[0], Pending: pending})
		}
		c.Print("%s is revoked", args[0])
		cli.SayPending(c, pending, "still accept the token until they learn of this")
		return nil
	})
}
