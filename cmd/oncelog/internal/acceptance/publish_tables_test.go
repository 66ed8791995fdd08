package acceptance

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/node/security"
)

// Whoever writes a table chooses its headings, and people paste the advice into a shell.
func TestAdviceQuotesTheNamesOfColumns(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	l := loader{t, url, "usage"}
	advice := regexp.MustCompile(`(?s)add (--numbers .*) --decimal.* add (--timestamp-from .*)\nto accept`)
	for _, name := range []string{"amount", "Net\namount", "~", "a\tb"} {
		said := l.refuses(`id,"`+name+`","`+name+"/day\"\n"+`r1,"1,50",2026-11-03`+"\n", "--event-id-from id")
		flags := advice.FindStringSubmatch(said)
		require.NotNil(t, flags, said)
		words, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '%s|' "+flags[1]+" "+flags[2]).CombinedOutput()
		require.NoError(t, err, "%s", words)
		require.Equal(t, "--numbers|"+name+"|--timestamp-from|"+name+"/day|", string(words))
	}
}

func TestTabsWithoutQuoting(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	const byID = "--event-id-from id"
	l := loader{t, url, "inches"}
	const inches = "id\tname\n1\t\"red\n2\tsocks\n3\t27\"\n"
	require.Regexp(t, "line 2: .*--quotes none", l.refuses(inches, byID))
	require.Regexp(t, `(?s)"name":"\\"red".*"name":"socks".*"name":"27\\""`, l.loads(inches, byID+" --quotes none"))

	l.topic = "contexts"
	const contexts = "id\tcontext\n1\t{\"a\":\"b\"}\n"
	require.Contains(t, l.refuses(contexts, byID), "--quotes none")
	require.Contains(t, l.loads(contexts, byID+" --quotes none"), `"context":"{\"a\":\"b\"}"`)
	require.Contains(t, l.file(`{"id":1}`, byID+" --quotes none").err, "leave out --quotes")
	require.Equal(t, cli.ExitUsage, l.file(contexts, "--lines --source web1 --quotes none").status)

	l.topic = "quoted"
	require.Contains(t, l.loads("id\tname\n1\t\"red\nsocks\"\n", byID), `"name":"red\nsocks"`)
}

func TestAWrongEncodingMergesNoCustomers(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	const wrong = "--event-id-from id --encoding iso-8859-8"
	for topic, file := range map[string]string{
		"table":  "id,customer\n1,M\xfcller\n",
		"header": "id,M\xfcller\n1,a\n",
		"json":   "{\"id\":1,\"customer\":\"M\xfcller\"}\n",
	} {
		l := loader{t, url, topic}
		said := l.refuses(file, wrong)
		require.Contains(t, said, "--encoding")
		require.NotContains(t, said, "--keep-going")
		require.Contains(t, l.loads(file, "--event-id-from id --encoding windows-1252"), "Müller")
	}
	// These files really contain the character, and a log's lines must keep their ids.
	const replaced = "id,customer\n1,M\ufffdller\n"
	loader{t, url, "utf-8"}.loads(replaced, "--event-id-from id --encoding utf-8")
	loader{t, url, "marked"}.loads("\ufeff"+replaced, wrong)
	loader{t, url, "log"}.loads("M\xfcller\n", "--lines --source web1 --encoding iso-8859-8")
}

func TestZeroBytesBetweenJSONValues(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	events := loader{t, url, "archive"}.loads("\x00\x00{\"id\":1}\n\x00\x00\x00{\"id\":2}\x00\n\x00{\"id\":3}\n", "--event-id-from id")
	require.Equal(t, 3, strings.Count(events, "\n"))
	for _, file := range []string{"{\"id\":\x001}\n", "\x00\x00\x00\x00", "\x00{\x00}", "{\"id\":1}\n\x00\x00"} {
		loader{t, url, "broken"}.refuses(file, "--event-id-from id")
	}
}

func TestAChangedHeaderStoresNoRowAgain(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	l := loader{t, url, "usage"}
	const flags = "--rows --numbers usd"
	l.loads("call,customer,usd\na,acme,1\nb,bolt,\n", flags)
	good(t, "", "publish", "--topic", "usage", "--targets", url, `{"note":"not a row"}`)
	l.loads(`{"id":"849383a224d7478d8516b2f47e075bfb"}`+"\n", "--event-id-from id")
	before := l.loads("call,customer,usd\na,acme,1\nb,bolt,\nc,acme,\n", flags)

	for _, changed := range []string{"customer,call,usd\nacme,a,1\n", "call,customer,usd,tax\na,acme,1,0\n", "call,usd\na,1\n"} {
		for _, r := range []result{l.file(changed, flags), l.pipe(changed, flags+" --any-order")} {
			require.Equal(t, cli.ExitFailed, r.status, changed)
			require.Regexp(t, "nothing was published:\n.*call, customer.*--source.*\n.*--as-is", r.err)
		}
	}
	require.Equal(t, before, l.events())

	l.loads("day,eur\nmonday,1\n", "--rows --source bank")
	require.Regexp(t, "(?s)warning: .*header.*stored 1,", l.file("call,usd\na,1\n", flags+" --as-is").err)
	l.loads("call,usd\na,1\nb,2\n", flags)
}

func TestAHeaderIsNotComparedWithoutTheRightToRead(t *testing.T) {
	dir := t.TempDir()
	secret, token := filepath.Join(dir, "cluster.secret"), filepath.Join(dir, "shop.token")
	_, err := security.Create(secret)
	require.NoError(t, err)
	t.Setenv(cli.SecretFileVariable, secret)
	node := startCommand(t, append(serveArgs(filepath.Join(dir, "n1")), "--cluster-secret-file", secret)...)
	url := node.err.Find(t, `n1 serves (https?://[0-9.:]+);`)
	good(t, "", "token", "create", "shop", "--can", "publish", "--out", token, "--targets", url)

	r := loader{t, url, "usage"}.file("call,usd\na,1\n", "--rows --token-file "+token)
	require.Equal(t, cli.ExitGood, r.status, r.err)
	require.Regexp(t, "(?s)warning: the header can't be compared.*stored 1,", r.err)
}
