package definitions

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

// lines lets a test write a file on one line.
func lines(text string) []byte { return []byte(strings.ReplaceAll(text, " | ", "\n")) }

func TestAMistakeGetsItsLineAndARemedy(t *testing.T) {
	t.Parallel()
	const meter = "[meter.m] | topic = 'a' | "
	for _, c := range [][2]string{
		{meter + "summ = 'n'", `3: meter m: unknown key "summ"; did you mean sum?`},
		{meter + "also_sum = ['n']", `3: meter m: unknown key "also_sum"; did you mean also-sum?`},
		{meter + "sum = ['a', 'b']", `3: meter m: sum must be a single text`},
		{meter + "by = 'a, b'", `3: meter m: by must be a list, such as ["a", "b"]`},
		{meter + "window = day", `3: a text needs quotes; write window = "day"`},
		{meter + "window = 'daily'", `3: meter m: window must be minute, hour, day`},
		{meter + "zone = 'Mars'", `3: meter m: zone "Mars"`},
		{meter + "keep = '2h'", `3: meter m: keep "2h": it counts from the end of a window`},
		{meter + "max = ['a', 'a']", `3: meter m: max has the field "a" twice`},
		{meter + "sum = 'n' | alias = 'cost'", `4: meter m: alias must be the meter's field, =`},
		{meter + "sum = 'n' | alias = 'usd=cost'", `4: meter m: alias "usd=cost": usd isn't the meter's sum`},
		{meter + "protect = 'yes'", `3: meter m: protect must be true or false`},
		{meter + "topic = 'b'", `3: key topic is already defined; remove one`},
		{meter + "[meter.m]", `3: table m already exists; remove one`},
		{meter + "# \xe4", `3: this line isn't valid UTF-8; save`},
		{meter + "sum\u00a0= 'n'", `3: this line has a no-break space`},
		{meter + "[meter.m.threshold]", `3: meter m: unknown key "threshold"; did you mean thresholds?`},
		{meter + "[meter.m.thresholds]", `3: thresholds m: notices is required`},
		{meter + "[meter.m.thresholds] | notices = 'n' | total = ['5k']", `5: thresholds m: total has "5k"; write a number`},
		{meter + "[meter.m.thresholds] | total = 1234567890.123456789", `4: thresholds m: total must be in quotes`},
		{meter + "[meter.m.thresholds] | total = 1 | off = true", `5: thresholds m: off removes`},
		{meter + "[meter.n.thresholds] | off = true", `3: meter n: the file only has its thresholds; correct the name`},
		{" | [meter.m]", `2: meter m: topic must name at least one topic`},
		{"[meter] | m = {topic = 'a', x = 1}", `2: meter m: unknown key "x"; use one of topic, where`},
		{"[meters.m]", `1: unknown table "meters"; did you mean meter?`},
		{"[[meter]] | name = 'm'", `1: give each one a table with its name`},
		{"meter: | - a", `1: this isn't TOML`},
		{"[token.ci]", `1: a file can't define tokens; run`},
		{"[retention.logs.*]", `1: this isn't TOML; write [retention."logs.*"]`},
		{"[retention.a.b] | forever = true", `1: retention a: unknown table "b"; a name with dots needs quotes, as in [retention."a.b"]`},
		{"[retention] | max-age = '1d'", `2: this needs a table with a name, as in [retention.NAME], or [retention."*"]`},
		{"[retention.''] | max-age = '1d'", `1: this needs a table with a name`},
		{"[retention.a]", `1: retention a: must have max-age, max-events, max-bytes or forever`},
		{"[retention.a] | max-age = 30", `2: retention a: max-age must be at least 1s, in whole seconds, such as`},
		{"[retention.a] | max-events = 1.000", `2: retention a: max-events must be a whole number`},
		{"[retention.a] | max-bytes = 1.000", `2: retention a: max-bytes must be a number of bytes`},
		{"[retention.a] | max-age = '2d' | keep-keys = '1d'", `3: retention a: keep-keys must be at least max-age`},
		{"[consumer.c] | delay = '400d'", `2: consumer c: delay must be 0 to 31536000`},
		{"[consumer.c] | lease = '2h'", `2: consumer c: lease must be 1s to 1h`},
		{"[consumer.c] | topic = []", `2: consumer c: topic must have 1 to 100 topics`},
		{"[consumer.c] | to = 'https://u:hunter2@localhost'", `2: consumer c: "to" is a setting of each worker; pass --to`},
		{"[consumer.c] | secret = 'hunter2'", `2: consumer c: unknown key "secret"`},
		{"[schema.a]", `1: schema a: needs either file`},
		{`[schema.a] | file = "x\y.json"`, `2: invalid escape character U+0079 'y'; put a text with backslashes in 'single quotes'`},
		{"[schema.a] | file = 'none.json'", `2: schema a: open none.json: no such file or directory; give a path`},
		{`[schema.a] | json = '{"type": 1}'`, `2: schema a: json is not a valid schema: /type`},
		{"[schema.a] | json = ''' | true | ''' | [consumer.c] | lanes = 0 | [schema.b]", "6: consumer c: lanes must be a whole number of 1 or more\nf:7: "},
	} {
		t.Run(c[0], func(t *testing.T) {
			_, err := parse("f", lines(c[0]))
			require.ErrorContains(t, err, "f:"+c[1])
			require.NotContains(t, err.Error(), "hunter2")
		})
	}
}

func TestFilesWorkAsEditorsSaveThem(t *testing.T) {
	t.Parallel()
	const document = "{\n\"title\": \"größe\"\n}"
	for _, encode := range []func(string) (string, error){
		unicode.UTF8.NewEncoder().String, unicode.UTF8BOM.NewEncoder().String,
		unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String,
		unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String,
	} {
		for _, ending := range []string{"\n", "\r\n", "\r", "\r\r\n"} {
			dir := t.TempDir()
			save := func(name, text string) string {
				text, err := encode(strings.ReplaceAll(text, "\n", ending))
				require.NoError(t, err)
				require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
				return filepath.Join(dir, name)
			}
			save("a.json", document+"\n")
			f, err := Read(save("d.toml", "[schema.a]\nfile = 'a.json'\n\n[schema.b]\njson = '''\n"+document+"'''"))
			require.NoError(t, err)
			require.Equal(t, 4, f.schemas[1].place.line)
			require.JSONEq(t, document, string(f.schemas[0].want.Document))
			require.Equal(t, f.schemas[0].want.Document, f.schemas[1].want.Document)
		}
	}
}

func TestAnErrorRepeatsNoWebhookURL(t *testing.T) {
	t.Parallel()
	_, err := parse("d.toml", []byte("[consumer.a]\nto = http://a/SECRET\n"))
	require.ErrorContains(t, err, "d.toml:2")
	require.NotContains(t, err.Error(), "SECRET")
}
