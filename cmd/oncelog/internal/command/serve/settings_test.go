package serve

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/inbox"
	"github.com/oncelog/oncelog/node/security"
)

func TestMain(m *testing.M) { clitest.Main(m) }

// optionsFrom returns serve's options for a command line and a configuration file. If file is "",
// there is no file.
func optionsFrom(t *testing.T, file string, args ...string) (Options, error) {
	t.Helper()
	if file != "" {
		path := filepath.Join(t.TempDir(), "oncelog.toml")
		require.NoError(t, os.WriteFile(path, []byte(file), 0o600))
		args = append(args, "--config", path)
	}
	var o Options
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	o.Declare(flags)
	require.NoError(t, flags.Parse(args))
	return o, o.complete(flags)
}

func TestSettingsDefaults(t *testing.T) {
	o, err := optionsFrom(t, "")
	require.NoError(t, err)
	require.Equal(t, "n1", o.node.Name)
	require.Equal(t, filepath.Join("oncelog-data", "n1"), o.node.DataDir)
	require.Equal(t, "127.0.0.1:8080", o.node.HTTPAddr)
	require.Equal(t, "127.0.0.1:7000", o.node.RaftAddr)
	require.Equal(t, "127.0.0.1:7946", o.node.GossipAddr)
	require.Zero(t, o.node.BootstrapExpect, "the node decides: a cluster of one, since there is none to join")
	require.Empty(t, o.node.Join)
	require.Equal(t, "info", o.logLevel)
	require.Equal(t, logText, o.logFormat)
	require.Equal(t, 100_000, o.node.MaxTopics)
}

func TestSettingsPrecedence(t *testing.T) {
	const file = `
name = "file"
http-addr = "127.0.0.1:1"
raft-addr = "127.0.0.1:1"
gossip-addr = "127.0.0.1:1"
bootstrap-expect = 5
join = ["127.0.0.1:11", "127.0.0.1:12"]
log-level = "debug"
api-names = ["log.example", "log"]
`
	t.Setenv("ONCELOG_RAFT_ADDR", "127.0.0.1:2")
	t.Setenv("ONCELOG_GOSSIP_ADDR", "127.0.0.1:2")
	t.Setenv("ONCELOG_BOOTSTRAP_EXPECT", "3")
	t.Setenv("ONCELOG_LOG_LEVEL", "warn")
	t.Setenv("ONCELOG_SERVICE_PORT", "tcp://10.0.0.1:80")
	o, err := optionsFrom(t, file, "--gossip-addr", "127.0.0.1:3", "--log-level", "info")
	require.NoError(t, err)
	require.Equal(t, "file", o.node.Name, "the file beats the default")
	require.Equal(t, filepath.Join("oncelog-data", "file"), o.node.DataDir)
	require.Equal(t, "127.0.0.1:1", o.node.HTTPAddr)
	require.Equal(t, "127.0.0.1:2", o.node.RaftAddr, "the environment beats the file")
	require.Equal(t, 3, o.node.BootstrapExpect)
	require.Equal(t, "127.0.0.1:3", o.node.GossipAddr, "the flag beats all")
	require.Equal(t, "info", o.logLevel, "also where it gives the default")
	require.Equal(t, []string{"127.0.0.1:11", "127.0.0.1:12"}, o.node.Join)
	require.Equal(t, []string{"log.example", "log"}, o.node.APINames)
}

func TestInboxes(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "stripe.key")
	require.NoError(t, os.WriteFile(secret, []byte("whsec_topsecret\n"), 0o604))
	file := fmt.Sprintf("log-level = \"warn\"\n[inbox.stripe]\nscheme = \"stripe\"\nsecret-file = %[1]q\ntopic = \"money\"\n"+
		"[inbox.\"git.hub\"]\nscheme = \"github\"\nsecret-file = %[1]q\ntopic = \"code\"\n", secret)
	o, err := optionsFrom(t, file)
	require.NoError(t, err)
	require.Equal(t, "warn", o.logLevel)
	stripe := inbox.Inbox{Name: "stripe", Scheme: inbox.Stripe, SecretFile: secret, Topic: "money"}
	require.Equal(t, []inbox.Inbox{{Name: "git.hub", Scheme: inbox.GitHub, SecretFile: secret, Topic: "code"}, stripe}, o.node.Inboxes)

	path := filepath.Join(t.TempDir(), "oncelog.toml")
	require.NoError(t, os.WriteFile(path, []byte(file), 0o600))
	var out strings.Builder
	config := NewConfigCommand(console.New(nil, &out, &out))
	config.SetArgs([]string{"print", "--config", path})
	require.NoError(t, config.Execute())
	printed := out.String()
	require.Regexp(t, `inbox.stripe.secret-file +`+secret+` +`+path, printed)
	require.NotContains(t, printed, "topsecret")
	require.Equal(t, FindingWarning, new(doctor).checkInbox(&stripe).Result, "others can read the secret")
	require.NoError(t, os.Chmod(secret, 0o640))
	require.Contains(t, new(doctor).checkInbox(&stripe).Detail, "has fewer than 16 bytes")
	require.NoError(t, os.WriteFile(secret, []byte("whsec_topsecret1\n"), 0o640))
	require.Equal(t, FindingOK, new(doctor).checkInbox(&stripe).Result)

	for text, says := range map[string]string{
		"inbox = 1":                            "oncelog.toml:1: inbox = 1: inbox: must be a table for each inbox, such as [inbox.github]",
		"[inbox]\nscheme = \"stripe\"":         `oncelog.toml:2: scheme = "stripe": inbox.scheme: must be a table: [inbox.scheme]`,
		"[inbox.a]\nsecret = \"topsecret\"":    `oncelog.toml:2: secret = …: inbox.a: unknown setting "secret"; there are scheme, secret-file and topic`,
		"[inbox.a]\nsecret = topsecret":        `oncelog.toml:2: secret = …: a text needs quotes; write secret = …`,
		"inbox.a.topic = \"whsec_topsecret\"":  `oncelog.toml:1: inbox.a.topic = "whsec_ …: inbox.a: scheme ""`,
		"[inbox.a]\ntopic = 1":                 "oncelog.toml:2: topic = 1: inbox.a: topic: must be a string",
		"[inbox.a]\nscheme = \"gitlab\"":       `oncelog.toml:1: [inbox.a]: inbox.a: scheme "gitlab": must be github, stripe or standard`,
		"[inbox.\"a b\"]\nscheme = \"stripe\"": `oncelog.toml:1: [inbox."a b"]: inbox.a b: name "a b": must be`,
		"[inboxes.a]\nscheme = \"stripe\"":     `oncelog.toml:1: [inboxes.a]: unknown setting "inboxes"; the settings are `,
		"a = 1\n[inbox.a]\na = {":              "oncelog.toml:3: a = {: this isn't TOML",
	} {
		_, err := optionsFrom(t, text)
		require.ErrorAs(t, err, new(cli.UsageError), text)
		require.ErrorContains(t, err, says)
		require.NotContains(t, err.Error(), "topsecret")
	}
}

func TestSettingsFromTheEnvironmentOnly(t *testing.T) {
	path := filepath.Join(t.TempDir(), "oncelog.toml")
	require.NoError(t, os.WriteFile(path, []byte(`join = "127.0.0.1:1"`), 0o600))
	t.Setenv("ONCELOG_CONFIG", path)
	t.Setenv("ONCELOG_DATA_DIR", "/somewhere")
	o, err := optionsFrom(t, "")
	require.NoError(t, err)
	require.Equal(t, "/somewhere", o.node.DataDir)
	require.Equal(t, []string{"127.0.0.1:1"}, o.node.Join)
	t.Setenv("ONCELOG_JOIN", "127.0.0.1:2,127.0.0.1:3")
	o, err = optionsFrom(t, "")
	require.NoError(t, err)
	require.Equal(t, []string{"127.0.0.1:2", "127.0.0.1:3"}, o.node.Join)
}

func TestBadSettings(t *testing.T) {
	for name, tc := range map[string]struct {
		variable, value string
		file            string
		says            string
	}{
		"variable":       {"ONCELOG_BOOTSTRAP_EXPECT", "three", "", `ONCELOG_BOOTSTRAP_EXPECT "three": must be a whole number`},
		"without a dash": {"ONCELOG_DATADIR", "/data", "", `ONCELOG_DATADIR isn't a setting; did you mean ONCELOG_DATA_DIR?`},
		"choice":         {"ONCELOG_LOG_FORMAT", "xml", "", `ONCELOG_LOG_FORMAT "xml": must be text or json`},
		"file":           {"", "", `bootstrap-expect = "x"`, `oncelog.toml:1: bootstrap-expect = "x": must be a whole number`},
		"out of range":   {"", "", "\nbootstrap-expect = 9", "oncelog.toml:2: bootstrap-expect 9: must be 1 to 7"},
		"never idle":     {"ONCELOG_IDLE_TIMEOUT", "0", "", `ONCELOG_IDLE_TIMEOUT 0s: must be at least 1s`},
		"negative delay": {"", "", `shutdown-delay = "-1s"`, `oncelog.toml:1: shutdown-delay`},
		"no port":        {"ONCELOG_HTTP_ADDR", "8080", "", `ONCELOG_HTTP_ADDR "8080": must be host:port, such as 127.0.0.1:8080`},
		"open to others": {"", "", `raft-addr = "10.0.0.1:7000"`, "oncelog.toml:1: raft-addr 10.0.0.1:7000 can be reached from other machines"},
		"empty":          {"ONCELOG_JOIN", "", "", `ONCELOG_JOIN "": must not be empty; leave it out for the default`},
		"only commas":    {"ONCELOG_JOIN", " , ", "", `ONCELOG_JOIN " , ": must not be empty; leave it out for the default`},
		"empty in file":  {"", "", `join = ["", " "]`, `oncelog.toml:1: join = ["", " "]: must not be empty`},
		"no host":        {"ONCELOG_API_NAMES", "a,https://b", "", `ONCELOG_API_NAMES "https://b": must be a host name such as log.example.com`},
		"misspelt":       {"", "", "name = \"n1\"\r\n\r\ndata_dir = \"x\" # here\r\n", `oncelog.toml:3: data_dir = "x" # here: unknown setting "data_dir"; did you mean data-dir?`},
		"a letter less":  {"", "", `max-topic = 5`, `oncelog.toml:1: max-topic = 5: unknown setting "max-topic"; did you mean max-topics?`},
		"too long":       {"", "", `http-address = "x"`, `http-addr, `},
		"twice":          {"", "", "name = \"n1\"\nname = \"n2\"", `oncelog.toml:2: name = "n2": key name is already defined; remove one of the two`},
		"nothing near":   {"", "", `colour = "x"`, `unknown setting "colour"; the settings are advertise-host, api-cert-file, `},
		"file in a file": {"", "", `config = "x"`, `unknown setting "config"`},
		"no quotes":      {"", "", "# a node\nname = n1 # the first", `oncelog.toml:2: name = n1 # the first: a text needs quotes; write name = "n1"`},
		"a bucket":       {"", "", `backup-to = s3://my-company-backups/oncelog`, `write backup-to = "s3://my-company-backups/oncelog"`},
		"YAML":           {"", "", `data-dir: /data`, `oncelog.toml:1: data-dir: /data: a text needs quotes; write data-dir = "/data"`},
		"not closed":     {"", "", "name = \"n1\"\njoin = [\"a:1\"", `oncelog.toml:2: join = ["a:1": this isn't TOML`},
	} {
		t.Run(name, func(t *testing.T) {
			if tc.variable != "" {
				t.Setenv(tc.variable, tc.value)
			}
			_, err := optionsFrom(t, tc.file)
			require.ErrorAs(t, err, new(cli.UsageError))
			require.ErrorContains(t, err, tc.says)
		})
	}
}

// Lists ignore empty items and spaces around the items, wherever they come from.
func TestListsAreForgiving(t *testing.T) {
	want := []string{"a:7946", "b:7946"}
	o, err := optionsFrom(t, "", "--join", " a:7946, b:7946,", "--api-names", "one , ,two")
	require.NoError(t, err)
	require.Equal(t, want, o.node.Join)
	require.Equal(t, []string{"one", "two"}, o.node.APINames)
	for _, text := range []string{`join = "a:7946, b:7946,"`, `join = ["a:7946 ", "", "b:7946"]`} {
		o, err = optionsFrom(t, text)
		require.NoError(t, err)
		require.Equal(t, want, o.node.Join)
	}
	t.Setenv("ONCELOG_JOIN", "a:7946, b:7946\n")
	o, err = optionsFrom(t, "")
	require.NoError(t, err)
	require.Equal(t, want, o.node.Join)
	t.Setenv(cli.TargetsVariable, " http://a:8080, http://b:8080,")
	require.Equal(t, []string{"http://a:8080", "http://b:8080"}, cli.Targets{}.URLs())
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	var o2 cli.Targets
	o2.Declare(flags)
	require.NoError(t, flags.Parse([]string{"--targets", "http://a:8080, http://b:8080", "--targets", "http://c:8080 "}))
	require.Equal(t, []string{"http://a:8080", "http://b:8080", "http://c:8080"}, o2.URLs())
}

// asWindowsWrites returns a text in the encodings of editors and shells on Windows.
func asWindowsWrites(text string) map[string][]byte {
	text = strings.ReplaceAll(text, "\n", "\r\n")
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text)) {
		wide = binary.LittleEndian.AppendUint16(wide, unit)
	}
	return map[string][]byte{"UTF-8": []byte("\ufeff" + text), "UTF-16": wide}
}

func TestFilesFromWindows(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	secret := security.New()
	plain := security.Secrets{secret}
	for encoding, text := range asWindowsWrites(secret.Text() + "\n") {
		file := filepath.Join(dir, encoding+".secret")
		require.NoError(t, os.WriteFile(file, text, 0o600))
		secrets, err := security.Read(file)
		require.NoError(t, err, encoding)
		require.Equal(t, plain.IDs(), secrets.IDs())

		for _, config := range asWindowsWrites(fmt.Sprintf("name = \"größe\"\ncluster-secret-file = %q\n", file)) {
			o, err := optionsFrom(t, string(config))
			require.NoError(t, err, encoding)
			require.Equal(t, "größe", o.node.Name)
			require.Equal(t, file, o.node.Security.SecretFile)
		}
	}
	token, authority := asWindowsWrites(secret.RootToken()+"\n"), asWindowsWrites(string(plain.APIAuthorities()))
	for encoding := range token {
		i := cli.Identity{CAFile: filepath.Join(dir, encoding+".crt"), TokenFile: filepath.Join(dir, encoding+".token")}
		require.NoError(t, os.WriteFile(i.CAFile, authority[encoding], 0o600))
		require.NoError(t, os.WriteFile(i.TokenFile, token[encoding], 0o600))
		options, err := i.ClientOptions()
		require.NoError(t, err)
		c, err := client.New([]string{"https://127.0.0.1:1"}, options...)
		require.NoError(t, err, "the certificate of %s is read", encoding)
		c.Close()
	}
}

func TestMemoryFlags(t *testing.T) {
	o, err := optionsFrom(t, "cache-mib = 512\nrow-cache-mib = 400\nkey-cache-mib = 900\n", "--filter-mib", "64", "--memtable-mib", "32")
	require.NoError(t, err)
	require.EqualValues(t, 512<<20, o.node.CacheBytes)
	require.EqualValues(t, 900<<20, o.node.KeyCacheBytes)
	require.EqualValues(t, 64<<20, o.node.FilterBytes)
	require.EqualValues(t, 32<<20, o.node.MemTableBytes)
	require.EqualValues(t, 400<<20, o.node.RowCacheBytes)

	for flag, value := range map[string]string{
		"--cache-mib": "0", "--filter-mib": "65537", "--memtable-mib": "1025",
	} {
		_, err := optionsFrom(t, "", flag, value)
		require.ErrorContains(t, err, flag+" "+value+": must be 1 to ")
	}
	_, err = optionsFrom(t, "", "--row-cache-mib", "-1")
	require.ErrorContains(t, err, "--row-cache-mib -1: must be 0 to ")
}

func TestProfilesAreForThisMachine(t *testing.T) {
	t.Parallel()
	for _, addr := range []string{"127.0.0.1:0", "127.9.9.9:6060", "localhost:6060", "[::1]:6060"} {
		require.NoError(t, checkProfilesAddr("--pprof-addr", addr))
	}
	for _, addr := range []string{":6060", "0.0.0.0:6060", "[::]:6060", "192.168.0.1:6060", "example.com:6060"} {
		require.ErrorContains(t, checkProfilesAddr("--pprof-addr", addr), "must be a loopback address")
	}
}

func TestNoVariableMakesANodeTemporary(t *testing.T) {
	t.Setenv("ONCELOG_TEMPORARY", "true")
	flags := NewCommand(nil).Flags()
	_, err := settings.Apply(flags)
	require.NoError(t, err)
	require.False(t, settings.IsTemporary(flags))
}
