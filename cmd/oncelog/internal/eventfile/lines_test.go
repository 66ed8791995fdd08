package eventfile

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// readLog returns the events of a log file, and the numbers of the lines that were skipped.
func readLog(t *testing.T, p Payloads, source io.Reader) (events []oncelog.Event, skipped []int) {
	t.Helper()
	p.Topic, p.Lines = "app", true
	if p.Source == "" {
		p.Source = "web1"
	}
	b := NewBatches(source, Options{Payloads: &p, KeepGoing: true})
	for {
		v, err := b.value()
		if errors.Is(err, io.EOF) {
			return events, skipped
		}
		require.NoError(t, err)
		events = append(events, v.Events...)
		for _, invalid := range v.Skipped {
			skipped = append(skipped, invalid.Line)
		}
	}
}

func idsOfLog(t *testing.T, p Payloads, text string) (ids []string) {
	t.Helper()
	events, _ := readLog(t, p, iotest.OneByteReader(strings.NewReader(text)))
	for _, e := range events {
		ids = append(ids, e.EventID)
	}
	return ids
}

func TestEachLineIsAPayload(t *testing.T) {
	t.Parallel()
	deep := `{"a":` + strings.Repeat("[", 70) + strings.Repeat("]", 70) + "}"
	for line, want := range map[string]string{
		`GET /a?b="c" 200`:        `{"message":"GET /a?b=\"c\" 200"}`,
		"\tat Main.java:7 ":       `{"message":"\tat Main.java:7 "}`,
		"caf\xe9 \x1b[0m":         `{"message":"caf` + "\ufffd" + ` \u001b[0m"}`,
		` {"n": 1.50, "a": "b"}`:  `{"n":1.50,"a":"b"}`,
		`{"a":1,"a":"\ud800"}`:    "{\"a\":\"\ufffd\"}",
		`{"cut":`:                 `{"message":"{\"cut\":"}`,
		`[1,2]`:                   `{"message":"[1,2]"}`,
		"topic,event_id":          `{"message":"topic,event_id"}`,
		"\x00\x00\x00\x00\x00new": `{"message":"new"}`,
		deep:                      `{"message":"{\"a\":` + deep[5:] + `"}`,
	} {
		events, skipped := readLog(t, Payloads{}, strings.NewReader(line+"\n \n"))
		require.Empty(t, skipped, line)
		require.Len(t, events, 1, line)
		require.Equal(t, want, string(events[0].Payload))
	}
}

func TestTheIDsOfLines(t *testing.T) {
	t.Parallel()
	const text = "same\nsame\nother\n"
	ids := idsOfLog(t, Payloads{}, text)
	require.Len(t, slices.Compact(slices.Sorted(slices.Values(ids))), 3, "equal lines are all kept")
	// (printf web1 | openssl dgst -sha256 -binary; printf same) | sha256sum
	require.Equal(t, "467b7101f8ae884828877c9d32cc5a2c", ids[0], "ids must stay the same in later versions")
	require.Equal(t, ids, idsOfLog(t, Payloads{}, text+"more\n")[:3], "a file that has grown")
	for name, copied := range map[string]string{
		"CRLF": strings.ReplaceAll(text, "\n", "\r\n"), "blank lines": "\nsame\n\nsame\nother",
		"gzip": gzipped(t, text), "UTF-16": inUTF16(t, unicode.LittleEndian, unicode.UseBOM, text),
	} {
		require.Equal(t, ids, idsOfLog(t, Payloads{}, copied), name)
	}
	require.NotContains(t, idsOfLog(t, Payloads{Source: "web2"}, text), ids[0], "another source")
	require.NotContains(t, idsOfLog(t, Payloads{}, "first\n"+text), ids[2], "another file")
}

func TestFieldsApplyToTheLinesThatHaveThem(t *testing.T) {
	t.Parallel()
	id, _ := ParseField("id")
	at, _ := ParseField("at")
	fallback := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	own := `{"id":"A","at":"2026-03-01T10:00:00Z"}`
	text := strings.Join([]string{own, "plain", own, "plain", `{"id":null,"at":"soon"}`, "{\"id\":\"\xff\"}", "{\"id\":\"\xfe\"}"}, "\n")
	events, skipped := readLog(t, Payloads{IDs: []Field{id}, Time: []Field{at}, Timestamp: fallback}, strings.NewReader(text))
	require.Empty(t, skipped)
	for i, hash := range idsOfLog(t, Payloads{}, text) {
		if i == 0 || i == 2 {
			require.Equal(t, "A", events[i].EventID)
			require.Equal(t, time.Date(2026, 3, 1, 10, 0, 0, 0, time.UTC), events[i].Timestamp)
			continue
		}
		require.Equal(t, hash, events[i].EventID)
		require.Equal(t, fallback, events[i].Timestamp)
	}
}

func TestLongLinesAreSkipped(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	text := "a\n" + strings.Repeat("x", oncelog.MaxPayloadBytes) + "\nb\n" + strings.Repeat("y", oncelog.MaxBodyBytes+1<<20) + "\nc\n"
	events, skipped := readLog(t, Payloads{}, strings.NewReader(text))
	require.Equal(t, []int{2, 4}, skipped)
	require.Len(t, events, 3)
	require.Equal(t, idsOfLog(t, Payloads{}, "a\nb\nc\n")[2], events[2].EventID)
}
