package acceptance

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// commandsWith returns the commands below cmd that have a flag, without the word "oncelog".
func commandsWith(cmd *cobra.Command, flag string) (names []string) {
	if cmd.Flags().Lookup(flag) != nil && !cmd.Hidden {
		names = append(names, strings.TrimPrefix(cmd.CommandPath(), "oncelog "))
	}
	for _, child := range cmd.Commands() {
		names = append(names, commandsWith(child, flag)...)
	}
	return names
}

// requireJSON checks that a text consists of one or more JSON documents.
func requireJSON(t *testing.T, text, command string) {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(text))
	for documents := 0; ; documents++ {
		var document any
		err := d.Decode(&document)
		if errors.Is(err, io.EOF) && documents > 0 {
			return
		}
		require.NoError(t, err, "%s printed %q", command, text)
		_, isNumber := document.(float64)
		require.False(t, isNumber, "%s printed %q", command, text)
	}
}

// Every command that has --output prints only JSON with --output json.
func TestEveryCommandPrintsJSON(t *testing.T) {
	t.Parallel()
	url, log := startNode(t)
	target, dir := "--targets="+url, t.TempDir()
	good(t, someEvents, "publish", target)
	_, err := log.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{MaxAttempts: 1})
	require.NoError(t, err)
	failing := startCommand(t, "consume", "mailer", target, "--", "false")
	await(t, cli.ExitGood, `"dead":3`, "consumers", "--json", target)
	failing.end()
	anything := filepath.Join(dir, "schema.json")
	require.NoError(t, os.WriteFile(anything, []byte("{}"), 0o600))
	good(t, "", strings.Fields("meter create funds --topic spent,refund --sum usd --by customer --grants bought "+target)...)
	good(t, "", "publish", "--topic", "spent", `{"customer":"acme","usd":1}`, target)

	// These commands need several nodes, a stopped one, a secret, rclone or a database, so their own tests decode their JSON.
	checked := []string{
		"bench", "demo", "leave", "token create", "token list", "token revoke",
		"backup replay", "backup restore", "relay status",
	}
	for _, tc := range [][2]string{
		{"version", ""},
		{"doctor", "--data-dir " + filepath.Join(dir, "new") + " --http-addr 127.0.0.1:0 --raft-addr 127.0.0.1:0 --gossip-addr 127.0.0.1:0 " + target},
		{"publish", "--topic a {} " + target},
		{"events", target},
		{"get", "1 " + target},
		{"export", "--dir " + filepath.Join(dir, "lake") + " " + target},
		{"export erase", filepath.Join(dir, "lake") + " 1 --yes"},
		{"export repair", filepath.Join(dir, "lake")},
		{"aggregate", "--sum n " + target},
		{"meter create", "m --topic a --by source --window year " + target},
		{"meter keep", "m 100y " + target},
		{"meter", target},
		{"meter show", "m " + target},
		{"hold", `--topic a --event-id h --holder me --limit m=9 {"source":"x"} ` + target},
		{"release", "--topic a --event-id h --holder me " + target},
		{"meter forget", "m --where source=x --yes " + target},
		{"meter remove", "m " + target},
		{"topics", target},
		{"stats", target},
		{"status", target},
		{"unfence", target},
		{"dismiss", target},
		{"consumers", target},
		{"consumers show", "mailer " + target},
		{"consumers dead", "mailer " + target},
		{"consumers dead remove", "mailer 1 2 " + target},
		{"consumers dead retry", "mailer 3 " + target},
		{"consumers pause", "mailer " + target},
		{"consumers resume", "mailer " + target},
		{"consumers seek", "mailer 0 " + target},
		{"consumers remove", "mailer --yes " + target},
		{"retention set", "a --max-age 9999d " + target},
		{"retention", target},
		{"retention confirm", target},
		{"retention remove", "a " + target},
		{"schema set", "a " + anything + " " + target},
		{"schema", target},
		{"schema show", "a " + target},
		{"schema remove", "a " + target},
		{"apply", saveDefinitions(t, "[consumer.defined]") + " " + target},
		{"erase", "1 --yes --wait " + target},
		{"erasures", target},
		{"audit", target},
		{"backup save", filepath.Join(dir, "backup") + " " + target},
		{"backup inspect", filepath.Join(dir, "backup")},
		{"backup nightly", "--dir " + filepath.Join(dir, "nightly") + " " + target},
		{"verify", target},
		{"load", "--events 10 " + target},
		{"sample", "--days 1 " + target},
		{"meter history", "funds --where customer=acme " + target},
		{"meter statement", "funds " + target},
		{"meter thresholds", "funds --notices billing --balance 2 " + target},
		{"meter change", "funds --protect " + target},
		{"refund", "--topic spent --where customer=acme --yes " + target},
	} {
		requireJSON(t, good(t, "", strings.Fields(tc[0]+" --output json "+tc[1])...), tc[0])
		checked = append(checked, tc[0])
	}
	for _, args := range [][]string{{"tail"}, {"consume", "printer"}} {
		endless := startCommand(t, append(args, "--output", "json", target)...)
		endless.out.Find(t, `\n`)
		endless.end()
		requireJSON(t, endless.out.String(), args[0])
		checked = append(checked, args[0])
	}
	require.ElementsMatch(t, commandsWith(command.NewRoot(&console.Console{}), "output"), checked, "add each new command to this test")
}

// No command prints the password of a target, whatever is wrong with it.
func TestNoCommandPrintsAPassword(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	// A connection's port has no listener, and nobody else can take it during the test.
	url, _ := startNode(t)
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	nobody := conn.LocalAddr().String()
	arguments := map[string]string{
		"publish": "--topic a --event-id 1 {}", "get": "1", "consume": "mailer", "token create": "x --can read", "token revoke": "1",
		"backup save": filepath.Join(t.TempDir(), "backup"), "leave": "n9", "retention set": "--max-age 1d",
		"consumers show": "c", "consumers seek": "c 0", "consumers remove": "c", "consumers dead": "c", "consumers dead remove": "c 1",
		"consumers dead retry": "c 1", "consumers pause": "c", "consumers resume": "c",
		"erase": "1 --yes", "export": "--dir " + t.TempDir(), "schema show": "a", "schema remove": "a",
		"backup nightly": "--dir " + t.TempDir() + " --timeout 50ms",
		"doctor":         "--data-dir " + t.TempDir() + " --http-addr 127.0.0.1:0 --raft-addr 127.0.0.1:0 --gossip-addr 127.0.0.1:0",
	}
	requireHidden := func(args ...string) string {
		f := do(t, "", args...)
		require.NotContains(t, f.out+f.err, "s3cret", "%v", args)
		return f.out + f.err
	}
	for _, command := range commandsWith(command.NewRoot(&console.Console{}), cli.TargetsFlag) {
		for _, target := range []string{
			"http://user:s3cret@" + nobody, "user:s3cret@" + nobody, "http://s3cret@" + nobody, "http://user:s3cret/%@" + nobody,
			"http://user:s3cret,s3cret@" + nobody,
		} {
			require.NotEmpty(t, requireHidden(slices.Concat(strings.Fields(command+" "+arguments[command]), []string{"--targets", target})...))
		}
	}
	secured := strings.Replace(url, "//", "//user:s3cret@", 1)
	require.Contains(t, requireHidden("status", secured), "user:xxxxx@", "a forgotten --targets")
	requireHidden("publish", "--targets", secured, "--topic", "a", "--event-id", "1", `{"n":1}`)
	require.Contains(t, requireHidden("publish", "--targets", secured, "--topic", "a", "--event-id", "1", `{"n":2}`), "user:xxxxx@", "the advice after a conflict")
	requireHidden("verify", "--checks", "--targets", strings.TrimPrefix(secured, "http://"))
}
