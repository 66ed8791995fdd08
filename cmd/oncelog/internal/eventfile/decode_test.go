package eventfile

import (
	"archive/tar"
	"fmt"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

// Each of these texts has the signature of a font, a picture, a sound or a document.
func TestTextIsText(t *testing.T) {
	t.Parallel()
	events, err := readAll(`{"topic":"helpdesk","event_id":"HELP-1","timestamp":"2026-03-01","source":"s","payload":{}}`)
	require.NoError(t, err)
	require.Len(t, events, 1)
	cases := map[string][]string{"id,of\n1,\x1b[0m\x00": {`{"id":"1","of":"\u001b[0m\u0000"}`}}
	for _, name := range []string{"BMI", "ID3", "OTTO", "ttcf", "wOFF", "GIF89a", "%PDF-", "%!PS-Adobe-", "RIFF1234WAVE"} {
		cases[name+",id\na,1\n"] = []string{`{"` + name + `":"a","id":"1"}`}
	}
	requireOutcomes(t, cases)
}

func TestWhatIsNotText(t *testing.T) {
	t.Parallel()
	var archive strings.Builder
	const table = "of,id\na,1\n"
	w := tar.NewWriter(&archive)
	require.NoError(t, w.WriteHeader(&tar.Header{Name: "orders.csv", Size: int64(len(table))}))
	_, err := w.Write([]byte(table))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	requireOutcomes(t, map[string][]string{
		gzipped(t, archive.String()):    {"stopped the input is not text but application/octet-stream"},
		"\xff\xfe\x00\x00i\x00\x00\x00": {"stopped the input is UTF-32"},
	})
	_, err = readAll("\x89PNG\r\n\x1a\n\x00\x00\x00\rIHDR")
	require.ErrorContains(t, err, "the input is not text but image/png")
}

func TestUTF16(t *testing.T) {
	t.Parallel()
	in := func(text string) string { return inUTF16(t, unicode.BigEndian, unicode.IgnoreBOM, text) }
	const half = "\xd8\x00"
	requireOutcomes(t, map[string][]string{
		in("\ufeffid,of\n1,\ufffd𝄞"):                     {"{\"id\":\"1\",\"of\":\"\ufffd𝄞\"}"},
		in("\ufeffid,of\n1,a\n2") + half + in(",b\n3,c"): {first, "skipped line 3: id \"2\ufffd\" has a character that was lost", third},
		in("\ufeffid,of\n1,a") + half + in("\n"):         {"{\"id\":\"1\",\"of\":\"a\ufffd\"}"},
	})
}

// Wherever a compressed file is cut off, the error names that cause, and no part of a row is published.
func TestTruncatedFiles(t *testing.T) {
	t.Parallel()
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	require.NoError(t, err)
	table, lines := "id,of\n", ""
	for i := range 50 {
		table += fmt.Sprintf("%d,%d\n", i, i*7919)
		lines += fmt.Sprintf(`{"id":"%d","of":"%d"}`+"\n", i, i*7919)
	}
	want := strings.Fields(lines)
	for _, text := range []string{table, lines} {
		for format, file := range map[string]string{"gzip": gzipped(t, text), "zstd": string(encoder.EncodeAll([]byte(text), nil))} {
			require.Equal(t, want, outcomes(strings.NewReader(file)))
			for size := 4; size < len(file); size++ {
				got := outcomes(strings.NewReader(file[:size]))
				require.NotEmpty(t, got, "%d bytes of %s", size, format)
				last := len(got) - 1
				require.Regexp(t, `^stopped (line \d+: )?the `+format+" data is truncated", got[last], "%d bytes", size)
				require.Equal(t, want[:last], got[:last])
			}
		}
	}
	corrupted := []byte(gzipped(t, table))
	corrupted[len(corrupted)-5]++
	require.Contains(t, outcomes(strings.NewReader(string(corrupted)))[len(want)], "the gzip data can't be read: gzip: invalid checksum")
}

func TestLayersOfCompression(t *testing.T) {
	t.Parallel()
	file := first
	for range 8 {
		file = gzipped(t, file)
	}
	requireOutcomes(t, map[string][]string{file: {first}, gzipped(t, file): {"stopped the input is compressed more than 8 times"}})
}
