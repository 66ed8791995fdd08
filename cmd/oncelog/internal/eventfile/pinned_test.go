package eventfile

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

// describe returns the id and the payload of each event in a file.
func describe(t *testing.T, p Payloads, file string) (events string) {
	t.Helper()
	p.Topic, p.Source = "usage", "shop"
	b := NewBatches(strings.NewReader(file), Options{Payloads: &p})
	for {
		v, err := b.value()
		if err != nil {
			require.ErrorIs(t, err, io.EOF)
			return events
		}
		events += fmt.Sprintf("%s %s\n", v.Events[0].EventID, v.Events[0].Payload)
	}
}

// Release 0.13.0 has read these events. Never change the expected file: if this test fails, an upgrade makes a repeated
// import store events again, or report conflicts.
func TestIDsAndPayloadsNeverChange(t *testing.T) {
	t.Parallel()
	// $ ends a line, and ~ is a line break within quotes.
	const table = `id,"long~name",note$1,Müller 𝄞,"a~b"$$2,"say ""hi""~~bye~",$3,"","~"$3,"","~"$`
	endings := []string{"\n", "\r\n", "\r", "\r\r\n"}
	var got strings.Builder
	for _, c := range []struct {
		flags string
		p     Payloads
	}{
		{"--rows", Payloads{Rows: true}},
		{"--rows --any-order", Payloads{Rows: true, AnyOrder: true}},
		{"--event-id-from id", Payloads{IDs: fieldsOf("id")}},
		{"--event-id-from id --trim", Payloads{IDs: fieldsOf("id"), Trim: true}},
		{"--lines", Payloads{Lines: true}},
	} {
		for _, ending := range endings {
			for _, quoted := range endings {
				file := strings.NewReplacer("$", ending, "~", quoted).Replace(table)
				events := describe(t, c.p, file)
				require.Equal(t, events, describe(t, c.p, byteOrderMark+file))
				require.Equal(t, events, describe(t, c.p, inUTF16(t, unicode.LittleEndian, unicode.UseBOM, file)))
				require.Equal(t, events, describe(t, c.p, inUTF16(t, unicode.BigEndian, unicode.UseBOM, file)))
				fmt.Fprintf(&got, "%s, %q after lines, %q within quotes\n%s", c.flags, ending, quoted, events)
			}
		}
	}
	for _, log := range []string{
		"caf\xe9\nnext\n", "\ufeff\ufefftwo marks\nnext\n", "joined\n\ufefffiles\n", "\x00\x00\x00truncated\nzero\x00byte\n",
		"\x00\x00\ufefftruncated\n",
	} {
		fmt.Fprintf(&got, "--lines, %q\n%s", log, describe(t, Payloads{Lines: true}, log))
	}
	want, err := os.ReadFile("testdata/events-0.13.0.txt")
	require.NoError(t, err)
	require.Equal(t, string(want), got.String())
}
