package acceptance

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/node/security"
)

// A program publishes with a token for its topics, until the token is revoked. The node logs who
// created the token, and no part of its text.
func TestTokenCommands(t *testing.T) {
	dir := t.TempDir()
	secret, file := filepath.Join(dir, "cluster.secret"), filepath.Join(dir, "shop.token")
	_, err := security.Create(secret)
	require.NoError(t, err)
	t.Setenv(cli.SecretFileVariable, secret)
	node := startCommand(t, append(serveArgs(filepath.Join(dir, "n1")), "--cluster-secret-file", secret, "--log-level", "debug")...)
	target := "--targets=" + node.err.Find(t, `n1 serves (https://[0-9.:]+);`)

	require.Regexp(t, `^id +name +can +topics +events/s +created +expires\n$`, good(t, "", "token", "list", target))
	f := do(t, "", "token", "create", "shop", "--can", "publish", "--topic", "a,order*", "--rate", "1000", target)
	require.Equal(t, cli.ExitGood, f.status, f.err)
	require.Regexp(t, `^oncelog_token_[\w-]{43}\n$`, f.out)
	require.Regexp(t, `this token is not shown again; to revoke it: oncelog token revoke [0-9a-f]{8}\n`, f.err)
	require.NoError(t, os.WriteFile(file, []byte(f.out), 0o600))
	require.Regexp(t, `(?m)^[0-9a-f]{8} +shop +publish +a order\* +1,000 +20\d\d-`, good(t, "", "token", "list", target))

	saved := filepath.Join(dir, "saved.token")
	written := do(t, "", "token", "create", "saved", "--can", "read", "--out", saved, target)
	require.Equal(t, cli.ExitGood, written.status, written.err)
	require.Empty(t, written.out, "nothing is left on the screen")
	require.Regexp(t, `saved.token has the token; to revoke it: oncelog token revoke ([0-9a-f]{8})\n`, written.err)
	info, err := os.Stat(saved)
	require.NoError(t, err)
	require.EqualValues(t, 0o600, info.Mode().Perm())
	good(t, "", "events", target, "--token-file", saved)
	before, err := os.ReadFile(saved)
	require.NoError(t, err)
	again := do(t, "", "token", "create", "again", "--can", "read", "--out", saved, target)
	require.Equal(t, cli.ExitUsage, again.status)
	require.Contains(t, again.err, "exists, and is not overwritten")
	after, err := os.ReadFile(saved)
	require.NoError(t, err)
	require.Equal(t, before, after)
	require.NotContains(t, good(t, "", "token", "list", target), "again", "no token was made")
	none := filepath.Join(dir, "none.token")
	require.Equal(t, cli.ExitFailed, do(t, "", "token", "create", "none", "--can", "read", "--out", none, "--targets", "http://127.0.0.1:1").status)
	require.NoFileExists(t, none)

	event := func(topic string) string {
		return strings.Replace(strings.Split(someEvents, "\n")[1], `"a"`, `"`+topic+`"`, 1)
	}
	good(t, event("order.new"), "publish", target, "--token-file", file)
	refused := do(t, event("payment"), "publish", target, "--token-file", file)
	require.Equal(t, cli.ExitFailed, refused.status)
	require.Contains(t, refused.err, `the token "shop" may not publish to "payment"`)
	refused = do(t, "", "events", target, "--token-file", file)
	require.Equal(t, cli.ExitFailed, refused.status)
	require.Contains(t, refused.err, `the token "shop" may publish, not read`)

	var tokens []struct{ ID, Name string }
	require.NoError(t, json.Unmarshal([]byte(good(t, "", "token", "list", target, "--output", "json")), &tokens))
	shop := tokens[slices.IndexFunc(tokens, func(token struct{ ID, Name string }) bool { return token.Name == "shop" })].ID
	require.Equal(t, shop+" is revoked\n", good(t, "", "token", "revoke", shop, target))
	refused = do(t, event("order.new"), "publish", target, "--token-file", file)
	require.Equal(t, cli.ExitFailed, refused.status)
	require.Contains(t, refused.err, "the token is not known here, or no longer")

	require.NotContains(t, f.err, "warning")
	repeated := do(t, "", "token", "create", "saved", "--can", "read", target)
	require.Equal(t, cli.ExitGood, repeated.status)
	require.Regexp(t, `^oncelog_token_[\w-]{43}\n$`, repeated.out)
	first := tokens[slices.IndexFunc(tokens, func(token struct{ ID, Name string }) bool { return token.Name == "saved" })].ID
	require.Regexp(t, `warning: the name "saved" .*oncelog token revoke `+first, repeated.err)

	var created struct{ ID string }
	require.NoError(t, json.Unmarshal([]byte(good(t, "", "token", "create", "brief", "--can", "read", target, "--json")), &created))
	requireJSON(t, good(t, "", "token", "delete", created.ID, target, "--json"), "token revoke")

	require.Equal(t, cli.ExitGood, node.end())
	said := node.err.String()
	require.Contains(t, said, `msg="token created" component=audit by=root from=127.0.0.1 token=`+shop+" name=shop")
	require.NotContains(t, said, strings.TrimSpace(f.out))
	require.NotContains(t, said, strings.TrimSpace(string(before)))
}
