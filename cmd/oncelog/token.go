package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func newToken(c *console.Console) *cobra.Command {
	return parent(&cobra.Command{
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
	var q clientOptions
	var can, topics []string
	var s access.Settings
	var expires, out string
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a token",
		Long: `Create a token and print it. The token is only shown once, because the cluster
stores only its hash.

NAME tells people what the token is for. --topic accepts the names of topics,
and prefixes such as 'order*'.`,
		Example: `  oncelog token create shop --can publish --topic 'order*' --out shop.token
  oncelog token create mailer --can consume --topic order
  oncelog token create reports --can read --expires 2027-06-30T00:00:00Z`,
		Args:    maxArgs(1),
		PreRunE: rejectEmpty,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return usage("the token needs a name, such as that of the program that uses it")
			}
			if len(can) == 0 {
				return usage("--can is required: %s", rightNames())
			}
			var err error
			if s.Expires, err = parseTime("expires", expires, true); err != nil {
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
	q.declare(cmd.Flags())
	flagtype.ListVar(cmd.Flags(), &can, "can", "what the token allows: "+rightNames())
	flagtype.ListVarP(cmd.Flags(), &topics, "topic", "t", "topics that the token can use (default all)")
	cmd.Flags().IntVar(&s.Rate, "rate", 0,
		"how many events the token can publish per second, through each node (default no limit)")
	cmd.Flags().StringVar(&expires, "expires", "",
		"when the token expires, such as 30d or 2027-06-30 (default in one year)")
	outVar(cmd.Flags(), &out)
	completeTopics(cmd, &q.targets)
	return cmd
}

// createToken creates a token, and prints it, or writes it to the file out if that isn't "".
func createToken(ctx context.Context, c *console.Console, q clientOptions, s access.Settings, out string) (err error) {
	if out == "-" {
		out = "" // standard output
	}
	var created wire.NewToken
	create := func() (string, error) {
		err := q.run(ctx, func(ctx context.Context, log *client.Client) (err error) {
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
	return showNewToken(c, q.output, &created, out)
}

func rightNames() string { return strings.Join(namesOf(access.Rights, rightName), ", ") }

func rightName(r access.Right) string { return string(r) }

// showNewToken prints a token, or the file that contains it if out isn't "".
func showNewToken(c *console.Console, output string, t *wire.NewToken, out string) error {
	switch {
	case output == outputJSON && out != "":
		return console.WriteJSON(c.Out, map[string]any{"id": t.ID, "file": out, "pending": t.Pending})
	case output == outputJSON:
		return console.WriteJSON(c.Out, t)
	case out != "":
		c.Say("%s has the token; to revoke it: oncelog token revoke %s", out, t.ID)
	default:
		c.Print("%s", t.Text)
		c.Say("this token is not shown again; to revoke it: oncelog token revoke %s", t.ID)
	}
	sayPending(c, t.Pending, "do not know the token yet")
	return nil
}

// sayPending prints the names of the nodes that don't know about a change yet.
func sayPending(c *console.Console, nodes []string, what string) {
	if len(nodes) > 0 {
		c.Say("nodes that %s: %s", what, strings.Join(nodes, ", "))
	}
}

func newTokenList(c *console.Console) *cobra.Command {
	var q clientOptions
	return q.command(&cobra.Command{
		Use:   "list",
		Short: "List the tokens, without their secret text",
		Args:  maxArgs(0),
	}, func(ctx context.Context, log *client.Client, _ []string) error {
		tokens, err := log.Tokens(ctx)
		if err != nil {
			return err
		}
		if q.output == outputJSON {
			return c.PrintJSON(wire.AppendTokens(nil, tokens))
		}
		t := c.NewTable("id", "name", "can", "topics", "events/s", "created", "expires")
		for _, token := range tokens {
			can := strings.Join(namesOf(token.Can, rightName), " ")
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
	var q clientOptions
	return q.command(&cobra.Command{
		Use:   "revoke ID",
		Short: "Revoke a token, and end its requests in progress",
		Args:  maxArgs(1),
	}, func(ctx context.Context, log *client.Client, args []string) error {
		if len(args) == 0 {
			return usage(`give the token's id: "oncelog token list" shows it`)
		}
		pending, err := log.RevokeToken(ctx, args[0])
		if err != nil {
			return err
		}
		if q.output == outputJSON {
			return console.WriteJSON(c.Out, &wire.RevokedToken{ID: args[0], Pending: pending})
		}
		c.Print("%s is revoked", args[0])
		sayPending(c, pending, "still accept the token until they learn of this")
		return nil
	})
}
