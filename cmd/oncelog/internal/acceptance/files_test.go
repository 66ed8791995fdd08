package acceptance

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/node/security"
)

func encoded(t *testing.T, e encoding.Encoding, text string) string {
	t.Helper()
	text, err := e.NewEncoder().String(text)
	require.NoError(t, err)
	return text
}

func gzipped(t *testing.T, text string) string {
	t.Helper()
	var b strings.Builder
	w := gzip.NewWriter(&b)
	_, err := io.WriteString(w, text)
	require.NoError(t, errors.Join(err, w.Close()))
	return b.String()
}

// savedForms returns a text as editors, shells and other programs save it.
func savedForms(t *testing.T, text string) map[string]string {
	t.Helper()
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	return map[string]string{
		"CRLF":                crlf,
		"CR":                  strings.ReplaceAll(text, "\n", "\r"),
		"doubled CR":          strings.ReplaceAll(text, "\n", "\r\r\n"),
		"no last line ending": strings.TrimSuffix(text, "\n"),
		"blank lines":         "\n" + text + " \n\n",
		"byte order mark":     "\ufeff" + crlf,
		"UTF-16":              encoded(t, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), crlf),
		"UTF-16, big endian":  encoded(t, unicode.UTF16(unicode.BigEndian, unicode.UseBOM), text),
		"gzip":                gzipped(t, text),
	}
}

// doWithFile runs a command line in which FILE stands for a file with this content. It returns the status
// and both outputs as one text.
func doWithFile(t *testing.T, line, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file")
	saveFinished(t, file, content)
	r := do(t, "", strings.Fields(strings.ReplaceAll(line, "FILE", file))...)
	return strings.ReplaceAll(fmt.Sprintf("status %d\n%s%s", r.status, r.out, r.err), file, "FILE")
}

// mirror is a server that rejects each request with its Authorization header as the reason.
func mirror(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(http.StatusBadRequest)
	_, _ = fmt.Fprintf(w, `{"status":400,"code":"bad_request","detail":%q}`, r.Header.Get("Authorization"))
}

// Each command that reads a file gets the same result from each form of that file, or names the cause.
func TestFilesAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	server := httptest.NewServer(http.HandlerFunc(mirror))
	t.Cleanup(server.Close)
	secret := security.New()
	// A duplicate without a conflict proves that a payload is the same as the first time.
	publish, stats := "publish FILE --json --targets "+url, "stats --targets "+server.URL
	const unchanged = "stored 0, duplicates 2, conflicts 0"
	for name, c := range map[string]struct {
		line, clean, says string
		mistakes          map[string]string
	}{
		"events": {publish, clitest.OneEvent + "\n" + strings.Replace(clitest.OneEvent, `"1"`, `"ü"`, 1) + "\n", unchanged, nil},
		"table": {
			publish + " -t table --event-id-from id --numbers n --decimal comma", "id;n\nü;1.200\n2;0,10\n", unchanged,
			map[string]string{"id;n\n\xfc;1\n": "is not UTF-8", "id;n\n2;0.10\n": "only a number with --decimal point"},
		},
		"log": {
			publish + " -t log --lines --source web1 --timestamp-from at", "ü\n{\"at\":\"2026-03-01\"}\n", unchanged,
			map[string]string{`{"time":"2026-03-01"}`: "nothing was published"},
		},
		"schema": {
			"schema set other FILE --targets " + url, "{\n\"größe\": 1\n}\n", `warning: schema "/größe"`,
			map[string]string{"{\n// usage\n}": "line 2, column 1: JSON has no comments", "type: object": "YAML"},
		},
		"settings": {
			"config print --config FILE", "# one node\nname = \"größe\"\n", "größe",
			map[string]string{"name: n1\n": `write name = "n1"`, "name = \"gr\xf6\xdfe\"\n": "FILE:1: "},
		},
		"secret": {
			"secret token FILE", "# the cluster's\n" + secret.Text() + "\n", secret.RootToken(),
			map[string]string{`"` + secret.Text() + `"`: "FILE:1: isn't a secret", "": "FILE is empty"},
		},
		"token": {stats + " --token-file FILE", "# for the shop\nabc=\n", "Bearer abc=", map[string]string{
			"Bearer abc": "FILE:1: the line must contain only the token", `"abc"`: "without quotes", "T=abc": "TOKEN=",
			"abc\nabd\n":  "FILE:2: the file must contain only one token",
			secret.Text(): "the cluster's secret, not a token",
		}},
		"certificate": {
			stats + " --ca-file FILE", string(security.Secrets{secret}.APIAuthorities()), "status 1",
			map[string]string{secret.Text(): "no certificate in PEM", "": "no certificate in PEM"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			doWithFile(t, c.line, c.clean)
			want := doWithFile(t, c.line, c.clean)
			require.Contains(t, want, c.says)
			for form, content := range savedForms(t, c.clean) {
				got := doWithFile(t, c.line, content)
				if form == "no last line ending" && (name == "log" || name == "table") {
					warning := regexp.MustCompile(`warning: line \d has no line break.*\n`)
					assert.Regexp(t, warning, got)
					got = warning.ReplaceAllString(got, "")
				}
				assert.Equal(t, withoutWaits(want), withoutWaits(got), form)
			}
			wide := encoded(t, utf32.UTF32(utf32.LittleEndian, utf32.UseBOM), c.clean)
			assert.Contains(t, doWithFile(t, c.line, wide), "is UTF-32; save it as UTF-8")
			unmarked := encoded(t, unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), c.clean)
			assert.Contains(t, doWithFile(t, c.line, unmarked), "UTF-16 without a byte order mark")
			if strings.HasPrefix(c.line, "publish") {
				assert.Equal(t, withoutWaits(want), withoutWaits(doWithFile(t, c.line+" --encoding utf-16le", unmarked)))
			}
			assert.Contains(t, doWithFile(t, c.line, gzipped(t, c.clean)[:12]), "the gzip data is truncated")
			for content, says := range c.mistakes {
				got := doWithFile(t, c.line, content)
				assert.Contains(t, got, says)
				assert.NotContains(t, got, secret.Text())
			}
		})
	}
}

// withoutWaits removes what publish says if a busy node is slow to respond.
func withoutWaits(output string) (rest string) {
	for line := range strings.Lines(output) {
		if !strings.Contains(line, "waiting") && line != "the nodes respond again\n" {
			rest += line
		}
	}
	return rest
}

func TestADashIsNeverAFile(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	good(t, someEvents, "publish", "--targets", url)
	saved := do(t, "", "backup", "save", "-", "--targets", url)
	require.Equal(t, cli.ExitGood, saved.status, saved.err)
	require.Contains(t, saved.err, good(t, saved.out, "backup", "inspect", "-"), "the summary")
	require.Contains(t, good(t, saved.out, "backup", "restore", "-", "--data-dir", t.TempDir()), "the 3 events")
	for content, says := range map[string]string{
		gzipped(t, saved.out): "compressed with gzip", "\ufeff" + saved.out: "converted it to text",
		"": "it ends within",
	} {
		require.Contains(t, do(t, content, "backup", "inspect", "-").err, says)
	}

	secret := good(t, "", "secret", "new", "-")
	secrets, err := security.Parse("output", secret)
	require.NoError(t, err)
	require.Equal(t, secrets[0].RootToken()+"\n", good(t, secret, "secret", "token", "-", "--out", "-"))
	require.Contains(t, do(t, secret, "secret", "next", "-").err, "give its name instead of -")
	require.Contains(t, do(t, "", "config", "print", "--config", "-").err, "for standard input, write /dev/stdin")
	require.NoFileExists(t, "-")
}

func TestATableMeetsASchema(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	const schema = `{"properties":{"tokens":{"type":"integer"},"price":{"type":"number"}}}`
	good(t, schema, "schema", "set", "usage", "-", "--targets", url)
	publish := "publish FILE -t usage --event-id-from id --targets " + url
	const table = "id;tokens;price\nr1;1.200;0,10\n"
	said := doWithFile(t, publish, table)
	require.Contains(t, said, `line 2: tokens "1.200" counts as 1.2 in totals`)
	said = doWithFile(t, publish+" --as-is", table)
	require.Contains(t, said, "/payload/tokens: must be an integer; a table's cells are strings, "+
		"unless you add --numbers price,tokens")
	require.NotContains(t, doWithFile(t, publish, `{"id":"r1","tokens":"1"}`), "--numbers")
	require.Contains(t, doWithFile(t, publish+" --numbers price,tokens --decimal comma", table), "stored 1")
	require.Contains(t, good(t, "", "events", "--json", "--targets", url), `{"id":"r1","tokens":1200,"price":0.10}`)

	require.Contains(t, doWithFile(t, publish+" --decimal comma", table), "--decimal needs --numbers")
	require.Contains(t, doWithFile(t, publish+" --numbers price --lines", table), "are for a table")
}
