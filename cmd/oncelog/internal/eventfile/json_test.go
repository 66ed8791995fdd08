package eventfile

import (
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestKeepGoingInJSON(t *testing.T) {
	t.Parallel()
	cases := map[string][]string{
		"[" + first + ",\n{},\n" + third + "]":            {"skipped line 2: id is missing", first, third},
		"started\n" + first:                               {"skipped line 1: not JSON", first},
		"[INFO] started\n" + first:                        {"skipped line 1: not JSON", first},
		first + "\n{\"id\":\n" + third:                    {first, "skipped line 2: not JSON: the line ends within an event", third},
		first + "\n{\"id\":\n":                            {first, "skipped line 2: the input ends within an event"},
		"{\n\n\n" + third + "\n":                          {"skipped line 1: not JSON: the line ends", third},
		first + "\x00\n\x00\x00\n\x00" + third + "\n\x00": {first, third, "skipped line 4: the input ends with zero bytes"},
		"{x\n\x00\x00" + third:                            {"skipped line 1: not JSON", third},
		// An object within a broken event must never become an event.
		"{\n  \"id\": x,\n  \"lines\": [\n    {\"id\": 9}\n  ]\n}\n" + third: {"skipped line 2: not JSON", third},
		"{\"id\": x, \"line\":\n  {\"id\": 9}\n \n}\n" + third:               {"skipped line 1: not JSON", "skipped line 2: it's indented", "skipped line 4: not JSON", third},
		"[\n" + first + ",\n{x},\n" + third + "\n]":                          {"stopped line 3: not JSON"},
	}
	for line, says := range map[string]string{
		`{"of":"b"}`:         "id is missing",
		"{\"id\":\"\xff\"}":  "is not UTF-8",
		"\xff":               "not JSON",
		"\x00x":              "not JSON",
		`{"id":"2`:           "not JSON: the line ends within an event",
		`{"id":"2",`:         "not JSON: the line ends within an event",
		`{"id":"2"`:          "not JSON: the line ends within an event",
		`{"id":`:             "not JSON: the line ends within an event",
		`{"id":[`:            "not JSON: the line ends within an event",
		`{"id":"2{"id":"9"}`: "not JSON",
		`[{"id":"9"},{x}]`:   "not JSON",
		"2026-03-01 started": "not an event",
		"[17:05] started":    "not an event",
		"]":                  "not JSON",
	} {
		for _, ending := range []string{"\n", "\r\n", "\r"} {
			cases[strings.Join([]string{first, line, third, "{}"}, ending)] = []string{first, "skipped line 2: " + says, third, "skipped line 4: id is missing"}
		}
	}
	requireOutcomes(t, cases)
}

func TestKeepGoingAfterALongLine(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	long := io.LimitReader(&repeated{`{"id":"`, strings.Repeat("x", 1<<20)}, oncelog.MaxBodyBytes*3/2)
	require.Equal(t, []string{"skipped line 1: " + errLongEvent.Error(), third}, outcomes(io.MultiReader(long, strings.NewReader("\n"+third))))
}

// depthMeter records the deepest stack of any call to Read.
type depthMeter struct {
	io.Reader
	deepest int
}

// Read implements [io.Reader].
func (m *depthMeter) Read(p []byte) (int, error) {
	m.deepest = max(m.deepest, runtime.Callers(0, make([]uintptr, 1000)))
	return m.Reader.Read(p)
}

func TestEmptyArraysNeedNoMemory(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const lines = 1_100_000
	source := &depthMeter{Reader: strings.NewReader(strings.Repeat("[]\n", lines) + first)}
	b := NewBatches(source, Options{Payloads: byID()})
	v, err := b.value()
	require.NoError(t, err)
	require.Equal(t, []int{lines + 1}, v.Lines)
	require.Less(t, source.deepest, 50)
	require.Less(t, cap(b.input.(*jsonReader).text.held), 1<<20)
}

// FuzzKeepGoing checks that any input ends, and that its events don't depend on how it arrives.
func FuzzKeepGoing(f *testing.F) {
	for _, seed := range []string{first + "\n{\"id\":\n[" + second + "]\r\n x\n", "id;of\r1;\"a\r\"\r2", "\xff\xfe{\x00\x00\xd8", "x\n{\n}\n\ufeff" + third} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		payloads := func(source io.Reader) (all []string) {
			for _, outcome := range outcomes(source) {
				if strings.HasPrefix(outcome, "{") {
					all = append(all, outcome)
				}
			}
			return all
		}
		require.Equal(t, payloads(strings.NewReader(text)), payloads(iotest.OneByteReader(strings.NewReader(text))))
	})
}
