package eventfile

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

const tableWithoutIDs = `customer,note,usd
Müller,"a,b;c",0.10
Müller,"a,b;c",0.10
acme,"say ""hi""
bye",3
`

// readChained returns the ids and the payloads of a table without ids.
func readChained(p Payloads, text string) (ids, payloads []string, err error) {
	p.Topic, p.Source, p.Rows = "usage", "machine", true
	b := NewBatches(strings.NewReader(text), Options{Payloads: &p, AsIs: true})
	for {
		v, err := b.value()
		if errors.Is(err, io.EOF) {
			return ids, payloads, nil
		}
		if err != nil {
			return ids, payloads, err
		}
		ids, payloads = append(ids, v.Events[0].EventID), append(payloads, string(v.Events[0].Payload))
	}
}

func chainedIDs(t *testing.T, p Payloads, text string) []string {
	t.Helper()
	ids, _, err := readChained(p, text)
	require.NoError(t, err)
	return ids
}

// If this test fails, an upgrade stores people's tables again. The ids were computed from rowChain's description.
func TestTheIDsOfRowsNeverChange(t *testing.T) {
	t.Parallel()
	require.Equal(t, []string{
		"c52fa4836e970e3222efdf8b2fa358ea", "8551cbf5dd1b421ec0a703e343575d7e", "4185c583d3fbc960c5ed79b444aa8b6f",
	}, chainedIDs(t, Payloads{}, tableWithoutIDs))
	require.Equal(t, []string{
		"692961e1f0f1a71422f276623c0d1b08", "a2c51ed9632cc2b78cf6c67533dfcac5", "4447dddda4b55f07f9faddead0f82399",
	}, chainedIDs(t, Payloads{Seed: "shop"}, tableWithoutIDs))
	require.Equal(t, []string{
		"c52fa4836e970e3222efdf8b2fa358ea", "8551cbf5dd1b421ec0a703e343575d7e", "41728159ed5802f28389d9491ba67127",
	}, chainedIDs(t, Payloads{AnyOrder: true}, tableWithoutIDs))
}

func TestRowsDoNotDependOnHowTheirTableWasSaved(t *testing.T) {
	t.Parallel()
	wantIDs, wantPayloads, err := readChained(Payloads{}, tableWithoutIDs)
	require.NoError(t, err)
	encodings := map[string]func(string) string{
		"UTF-8":    func(text string) string { return text },
		"BOM":      func(text string) string { return byteOrderMark + text },
		"UTF-16LE": func(text string) string { return inUTF16(t, unicode.LittleEndian, unicode.UseBOM, text) },
		"UTF-16BE": func(text string) string { return inUTF16(t, unicode.BigEndian, unicode.UseBOM, text) },
	}
	layouts := []string{
		tableWithoutIDs,
		strings.TrimSuffix(tableWithoutIDs, "\n"),
		strings.NewReplacer("customer", `"customer"`, "Müller", `"Müller"`, "0.10\n", "\"0.10\"\n").Replace(tableWithoutIDs),
		strings.NewReplacer("usd\n", "usd,\n,,,\n", "0.10\n", "0.10,\n\n", "3\n", "3,\n").Replace(tableWithoutIDs),
		strings.Replace(tableWithoutIDs, "acme", "customer,note,usd\nacme", 1),
	}
	for _, layout := range layouts {
		for _, separator := range usualSeparators {
			for _, ending := range []string{"\n", "\r\n", "\r"} {
				text := strings.NewReplacer("a,b", "a,b", ",", separator, "\n", ending).Replace(layout)
				for encoding, encode := range encodings {
					ids, payloads, err := readChained(Payloads{}, encode(text))
					require.NoError(t, err, "%s: %q", encoding, text)
					require.Equal(t, wantIDs, ids, "%s: %q", encoding, text)
					require.Equal(t, wantPayloads, payloads, "%s: %q", encoding, text)
				}
			}
		}
	}
}

func TestWhatChangesTheIDsOfRows(t *testing.T) {
	t.Parallel()
	const table = "a,n\nx, 1\nx,12\ny,3\n"
	want := chainedIDs(t, Payloads{}, table)
	assert.Equal(t, want, chainedIDs(t, Payloads{}, table+"y,3\n")[:3], "appended rows")
	assert.Equal(t, want, chainedIDs(t, Payloads{Trim: true}, table), "a flag must not store rows again")
	assert.Equal(t, want, chainedIDs(t, Payloads{Numbers: fieldsOf("N")}, "Usage in March\n"+table))

	edited := chainedIDs(t, Payloads{}, "a,n\nx, 1\nx1,2\ny,3\n")
	assert.Equal(t, want[0], edited[0])
	assert.NotContains(t, want, edited[1], "a cell's boundaries count")
	assert.NotContains(t, want, edited[2])
	assert.NotContains(t, want, chainedIDs(t, Payloads{}, "b"+table)[0], "another header")
}

func TestATableWithoutIDsNeedsAClearHeader(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"Usage in March\na;n\nx;1":       "line 1: there is only one column",
		"Usage in March,,\na,n,m\nx,1,2": "line 1: there is only one column",
		"acme,0.10\nacme,3":              `line 1: "0.10" looks like a value`,
		"acme,2026-11-02\n":              `"2026-11-02" looks like a value`,
		"Price, EUR;customer\n1,50;acme": `"EUR;customer" could be one column or several`,
		"a,a\nx,y":                       `two columns with the name "a"`,
		"a,n\nx,1\nn,a\n":                "line 3: another table begins here",
		`{"a": 1}`:                       "the input is JSON",
	} {
		_, _, err := readChained(Payloads{}, text)
		require.ErrorContains(t, err, want, text)
	}
	_, payloads, err := readChained(Payloads{Numbers: fieldsOf("Price, EUR"), Decimal: DecimalComma}, "Price, EUR;2026\n1,50;x")
	require.NoError(t, err)
	require.Equal(t, []string{`{"Price, EUR":1.50,"2026":"x"}`}, payloads)
}

func TestJoinedDownloadsThatOverlapAreDoubtful(t *testing.T) {
	t.Parallel()
	const header = "call,usd\n"
	for text, want := range map[string]string{
		"a,1\nb,2\n" + header + "c,3\nb,2\na,1\n":     "line 6: the row repeats one",
		"a,1\n" + header + "b,2\n" + header + "a,1\n": "line 6: the row repeats one",
		"a,1\na,1\n" + header + "b,2\nb,2\n":          "",
	} {
		p := Payloads{Rows: true, AnyOrder: true}
		require.Equal(t, chainedIDs(t, p, header+strings.ReplaceAll(text, header, "")), chainedIDs(t, p, header+text),
			"a header changes no id")
		said := checked(p, header+text)
		if want == "" {
			require.Empty(t, said)
			continue
		}
		require.Regexp(t, "^"+want+".*load each download on its own\n.*--as-is$", said)
	}
}
